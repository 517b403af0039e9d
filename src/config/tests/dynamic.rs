//! The validation of dynamic broker configs.

use super::*;

#[test]
fn read_only_configs_cannot_be_updated_dynamically() {
    let statics = StaticValues::default();
    let verdict = |scope, pairs: &[(&str, &str)]| {
        validate_broker_overrides(&statics, scope, &overrides(pairs)).map_err(|e| e.to_string())
    };
    assert_eq!(verdict(BrokerScope::All, &[("log.retention.ms", "5")]), Ok(()));
    assert_eq!(verdict(BrokerScope::One, &[("plug.in", "x")]), Ok(()));
    let error = verdict(BrokerScope::One, &[("num.partitions", "5")]).unwrap_err();
    assert_eq!(error, "Cannot update these configs dynamically: [num.partitions]");
    let both = verdict(BrokerScope::One, &[("num.partitions", "7"), ("node.id", "5")]);
    assert_eq!(
        both.unwrap_err(),
        "Cannot update these configs dynamically: [node.id, num.partitions]"
    );
    assert!(verdict(BrokerScope::One, &[("listeners", "PLAINTEXT://:1")]).is_ok());
    assert!(verdict(BrokerScope::All, &[("listeners", "PLAINTEXT://:1")]).is_err());
    assert!(verdict(BrokerScope::All, &[("log.retention.ms", "0")]).is_err());
    let per_ip = |text| verdict(BrokerScope::All, &[("max.connections.per.ip.overrides", text)]);
    assert_eq!(per_ip("10.0.0.1:5, [::1]:7"), Ok(()));
    let error = per_ip("10.0.0.1").unwrap_err();
    assert_eq!(
        error,
        "Invalid value for configuration max.connections.per.ip.overrides: `10.0.0.1` is not an address:count or host:count pair, such as 10.0.0.1:100"
    );
    assert!(verdict(BrokerScope::All, &[("message.max.bytes", "-1")]).is_err());
}

#[test]
fn a_setting_of_the_authorizer_is_refused_as_static_for_any_scope() {
    for key in ["super.users", "allow.everyone.if.no.acl.found"] {
        for scope in [BrokerScope::One, BrokerScope::All] {
            let after = overrides(&[(key, "true")]);
            let verdict = validate_broker_overrides(&StaticValues::default(), scope, &after)
                .and_then(|()| reject_restart_only(&Overrides::new(), &after));
            assert_eq!(verdict, Err(InvalidBrokerOverride::NeedsRestart(key.to_owned())));
        }
    }
}

#[test]
fn dynamic_listener_configs_are_rejected() {
    let left_by_kafka = overrides(&[("listeners", "PLAINTEXT://:1"), ("plug.in", "x")]);
    let verdict =
        |after: &Overrides| reject_restart_only(&left_by_kafka, after).map_err(|e| e.to_string());
    let after = |pairs: &[(&str, &str)]| {
        left_by_kafka.clone().into_iter().chain(overrides(pairs)).collect::<Overrides>()
    };
    assert_eq!(
        verdict(&after(&[("max.connections", "7")])),
        Ok(()),
        "an existing value may be kept"
    );
    assert_eq!(verdict(&Overrides::new()), Ok(()), "an existing value may be removed");
    let relogin = after(&[("sasl.kerberos.min.time.before.relogin", "58000")]);
    assert_eq!(verdict(&relogin), Ok(()), "librdkafka's test 0081 sets it");
    let moved = after(&[("listeners", "PLAINTEXT://:2"), ("ssl.keystore.location", "/k")]);
    assert_eq!(
        verdict(&moved).unwrap_err(),
        "These configs cannot be updated dynamically; set them in the static configuration and restart: [listeners, ssl.keystore.location]"
    );
}

#[test]
fn changes_are_validated_against_the_effective_config() {
    // The messages are those of Kafka 4.4.
    let statics = StaticValues::default();
    let present = overrides(&[("log.cleaner.threads", "4")]);
    let none = Overrides::new();
    let current = Layers { broker: &present, cluster: &none, statics: &statics };
    let verdict = |pairs: &[(&str, &str)]| {
        validate_changes(current, &present, &overrides(pairs)).map_err(|error| error.to_string())
    };
    let invalid = |reason: &str| {
        Err(format!(
            "Invalid value org.apache.kafka.common.config.ConfigException: {reason} for configuration Invalid dynamic configuration"
        ))
    };
    for accepted in ["2", "4", "8"] {
        assert_eq!(verdict(&[("log.cleaner.threads", accepted)]), Ok(()));
    }
    assert_eq!(
        verdict(&[("log.cleaner.threads", "9")]),
        invalid("Log cleaner threads cannot be increased to more than double the current value 4")
    );
    assert_eq!(
        verdict(&[("log.cleaner.threads", "1")]),
        invalid("Log cleaner threads cannot be reduced to less than half the current value 4")
    );
    assert!(verdict(&[("log.cleaner.threads", "0")]).is_err());
    assert_eq!(verdict(&[("max.connection.creation.rate", "10")]), Ok(()));
    assert_eq!(
        verdict(&[("max.connection.creation.rate", "0")]),
        invalid("Invalid max.connection.creation.rate 0")
    );
    for key in ["max.connections", "listener.name.plaintext.max.connections"] {
        assert_eq!(verdict(&[(key, "1")]), Ok(()));
        assert_eq!(verdict(&[(key, "0")]), invalid("Invalid max.connections 0"));
    }
    assert_eq!(verdict(&[("plug.in.max.connections", "0")]), Ok(()));
    let of_listener = "listener.name.plaintext.max.connection.creation.rate";
    assert_eq!(verdict(&[(of_listener, "7")]), Ok(()));
    assert!(verdict(&[(of_listener, "x")]).is_err());
}

#[test]
fn values_that_conflict_with_the_effective_settings_are_rejected() {
    let statics = StaticValues::default();
    let current = Layers::from_statics(&statics);
    // Kafka 4.4 accepts the first value of each and rejects the second.
    for (key, valid, invalid) in [
        ("group.consumer.assignment.interval.ms", "1", "2147483647"),
        ("group.share.assignment.interval.ms", "1", "2147483647"),
        ("group.streams.assignment.interval.ms", "1", "2147483647"),
        ("log.cleaner.dedupe.buffer.size", "2147483647", "1"),
        ("log.local.retention.ms", "1", "-1"),
        ("log.local.retention.ms", "-2", "2147483647"),
        ("log.remote.copy.lag.ms", "1", "2147483647"),
        ("log.roll.jitter.ms", "0", "-1"),
        ("log.roll.ms", "1", "0"),
        ("max.connections.per.ip", "1", "0"),
    ] {
        for scope in [BrokerScope::One, BrokerScope::All] {
            let verdict =
                |value| validate_effective_settings(current, scope, &overrides(&[(key, value)]));
            assert_eq!(verdict(valid), Ok(()), "{key}");
            assert!(verdict(invalid).is_err(), "{key}");
        }
    }
}

#[test]
fn only_a_change_that_causes_a_conflict_is_rejected() {
    let statics = StaticValues::default();
    let broker = overrides(&[("max.connections.per.ip", "0"), ("log.roll.ms", "0")]);
    let cluster = overrides(&[("max.connections.per.ip.overrides", "127.0.0.1:5")]);
    let current = Layers { broker: &broker, cluster: &cluster, statics: &statics };
    assert_eq!(validate_effective_settings(current, BrokerScope::All, &cluster), Ok(()));
    let error = validate_effective_settings(current, BrokerScope::All, &Overrides::new());
    assert!(error.unwrap_err().to_string().contains("max.connections.per.ip can be zero only"));
}
