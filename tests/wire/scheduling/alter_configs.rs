//! The non-incremental AlterConfigs, which unsets every config that it leaves out.

use kafka_protocol::messages::{AlterConfigsRequest, alter_configs_request as request};

use super::*;

const RETENTION: (&str, &str) = ("retention.ms", "2592000000");

/// Returns the error code.
fn replace(fixture: &Fixture, topic: &str, configs: &[(&str, &str)]) -> i16 {
    const TOPIC: i8 = 2;
    let configs = configs.iter().map(|(key, value)| {
        request::AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
    });
    let resource = request::AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(topic))
        .with_configs(configs.collect());
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    fixture.connect().call(2, &request).unwrap().responses[0].error_code
}

#[test]
fn it_cannot_leave_out_a_config_that_pending_records_depend_on() {
    const TARGET: (&str, &str) = ("highwater.delivery.target.topic", "orders");
    const DELAY: (&str, &str) = ("highwater.delivery.delay.ms", "60000");
    let fixture = Fixture::with_timers();
    fixture.create("later", &[DELAY]);
    for kept in [&[RETENTION][..], &[SCHEDULE], &[TARGET]] {
        assert_eq!(replace(&fixture, "timers", kept), INVALID_CONFIG, "{kept:?}");
    }
    assert_eq!(replace(&fixture, "later", &[RETENTION]), INVALID_CONFIG);
    assert_eq!(replace(&fixture, "timers", &[RETENTION, SCHEDULE, TARGET]), 0);
    assert_eq!(replace(&fixture, "later", &[RETENTION, DELAY]), 0);
}
