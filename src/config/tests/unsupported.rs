//! Every setting is supported, rejected, or named in a warning.

use std::net::IpAddr;

use super::{from_file, load_error, overrides, settings};
use crate::{
    Overrides, Setting, Status, Valid, Value, describe_broker, ineffective_overrides, table,
};

const AUTHORIZER: &str = "\
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=false
super.users=User:admin
";

fn warnings(text: &str) -> Vec<String> {
    from_file(&format!("{text}\nlog.dirs=/data")).unwrap().all_warnings()
}

#[test]
fn an_unknown_authorizer_is_rejected_and_unenforced_acls_turn_any_off() {
    assert!(settings(AUTHORIZER).enforces_acls() && warnings(AUTHORIZER).is_empty());
    assert!(
        settings("authorizer.class.name=kafka.security.authorizer.AclAuthorizer").enforces_acls()
    );
    assert!(
        !settings(&format!("{AUTHORIZER}highwater.allow.unenforced.acls=true")).enforces_acls()
    );
    assert!(warnings("super.users=User:admin").concat().contains("super.users has no effect"));
    let refused = load_error("authorizer.class.name=com.example.Ranger");
    assert!(refused.contains("com.example.Ranger"), "{refused}");
    assert!(refused.starts_with("server.properties line 1: authorizer.class.name: "), "{refused}");
    assert!(refused.contains("highwater.allow.unenforced.acls=true"), "{refused}");
    let warned = warnings(&format!("{AUTHORIZER}highwater.allow.unenforced.acls=true")).concat();
    assert!(warned.contains("authorizer.class.name has no effect: every client may"), "{warned}");
    assert!(!warned.contains("unknown setting"), "{warned}");
    assert_eq!(warnings("authorizer.class.name="), [""; 0]);
}

const RESTRICTING_CLASSES: [&str; 4] = [
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "alter.config.policy.class.name",
    "security.providers",
];

#[test]
fn a_class_that_restricts_clients_stops_the_start_without_a_secured_listener() {
    for key in RESTRICTING_CLASSES.into_iter().chain(["principal.builder.class"]) {
        let refused = load_error(&format!("{AUTHORIZER}{key}=com.example.Own"));
        assert!(refused.contains(&format!("{key}: the Java class com.example.Own")), "{refused}");
    }
}

#[test]
fn settings_of_the_authorizer_are_described_only_where_they_are_set() {
    let none = Overrides::new();
    let is_listed = |text| {
        describe_broker(settings(text).layers(&none, &none)).iter().any(|c| c.name == "super.users")
    };
    assert!(!is_listed("") && is_listed("super.users=User:admin"));
}

#[test]
fn a_node_that_expects_other_nodes_is_refused() {
    for (text, key) in [
        ("node.id=1\ncontroller.quorum.voters=1@a:9093,2@b:9093,3@c:9093", "voters"),
        ("controller.quorum.voters=1@a:9093,2@b:9093", "voters"),
        ("node.id=1\ncontroller.quorum.voters=1@a:9093 2@b:9093", "voters"),
        ("controller.quorum.bootstrap.servers=a:9093;b:9093", "bootstrap.servers"),
        ("node.id=2\ncontroller.quorum.voters=1@a:9093", "voters"),
        ("controller.quorum.bootstrap.servers=a:9093,b:9093", "bootstrap.servers"),
        ("process.roles=broker\ncontroller.quorum.bootstrap.servers=a:9093", "bootstrap.servers"),
        ("node.id=3\nprocess.roles=broker\ncontroller.quorum.voters=1@localhost:9093", "voters"),
    ] {
        let refused = load_error(text);
        assert!(refused.contains(&format!(": controller.quorum.{key}: ")), "{refused}");
        assert!(refused.contains("only node") && refused.contains("--advertise"), "{refused}");
    }
}

#[test]
fn single_node_config_has_no_warnings() {
    for text in [
        "node.id=0\nprocess.roles=controller,broker\ncontroller.quorum.voters=0@kafka:9093",
        "controller.quorum.voters=7@kafka:9093",
        "listeners=PLAINTEXT://kafka:1\ncontroller.quorum.bootstrap.servers=kafka:9093",
        "process.roles=broker",
    ] {
        assert_eq!(warnings(text), [""; 0], "{text}");
    }
}

/// Returns a valid configuration that sets `row` to a non-default value.
fn with_other_value(row: &Setting) -> String {
    let mut candidates = vec!["7".to_owned(), "true".to_owned(), "false".to_owned()];
    if let Valid::OneOf(texts) | Valid::OneOfIgnoringCase(texts) = row.valid {
        candidates.extend(texts.iter().map(|text| (*text).to_owned()));
    }
    if let Some(Value::Number(default)) = row.default_value() {
        candidates.extend([default.saturating_add(1), default - 1].map(|n| n.to_string()));
    }
    candidates.retain(|text| row.parse(text).ok() != row.default_value());
    let file = |text| format!("{}={text}\nhighwater.allow.unenforced.acls=true", row.name);
    candidates.iter().map(file).find(|text| from_file(text).is_ok()).expect(row.name)
}

#[test]
fn every_setting_without_effect_is_warned_about_by_name() {
    let describes_this_node = [
        "controller.quorum.voters",
        "sasl.mechanism.controller.protocol",
        "sasl.mechanism.inter.broker.protocol",
        "security.inter.broker.protocol",
    ];
    let is_accepted = |row: &&Setting| !RESTRICTING_CLASSES.contains(&row.name);
    for row in table::broker_settings().filter(|row| row.status != Status::Acts).filter(is_accepted)
    {
        let text = with_other_value(row);
        let is_named = warnings(&text).concat().contains(&format!("{} has no effect", row.name));
        assert_eq!(is_named, !describes_this_node.contains(&row.name), "{text}");
    }
    for line in [
        "listener.name.plaintext.ssl.client.auth=required",
        "default.replication.factor=3",
        "compression.lz4.level=17",
        "zookeeper.connect=zookeeper:2181",
    ] {
        assert!(warnings(line).concat().contains(line.split('=').next().unwrap()), "{line}");
    }
}

#[test]
fn sasl_settings_that_no_listener_reads_are_named() {
    for (key, is_read) in [
        ("connections.max.reauth.ms", true),
        ("listener.name.sasl_ssl.connections.max.reauth.ms", true),
        ("listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config", true),
        ("listener.name.sasl_ssl.PLAIN.sasl.jaas.config", false),
        ("listener.name.sasl_ssl.sasl.jaas.config", false),
        ("listener.name.sasl_ssl.scram-sha-521.connections.max.reauth.ms", false),
        ("listener.name.sasl_ssl.plain.sasl.server.max.receive.size", false),
        ("listener.name.other.connections.max.reauth.ms", false),
        ("sasl.jaas.config", false),
    ] {
        let warned = warnings(&format!("listeners=SASL_SSL://:1\n{key}=7")).concat();
        assert_eq!(warned.contains(&format!("{key} has no effect")), !is_read, "{key}: {warned}");
    }
    assert!(warnings("sasl.enabled.mechanisms=PLAIN").concat().contains("no listener uses SASL"));
}

#[test]
fn client_auth_that_a_sasl_listener_ignores_is_named() {
    let own = "listener.name.sasl_ssl.ssl.client.auth";
    for (lines, is_named) in [
        ("listeners=SASL_SSL://:1".to_owned(), true),
        ("listeners=SSL://:2,SASL_SSL://:1".to_owned(), true),
        (format!("listeners=SASL_SSL://:1\n{own}=none"), false),
        ("listeners=SSL://:1".to_owned(), false),
    ] {
        let warned = warnings(&format!("{lines}\nssl.client.auth=required")).concat();
        assert_eq!(warned.contains(&format!("set {own}")), is_named, "{lines}: {warned}");
    }
}

#[test]
fn super_users_that_are_not_principals_are_named() {
    for (list, is_named) in [
        ("admin", true),
        ("User:admin, User:ops", true),
        ("User:admin; User:CN=ops,O=Example;", false),
    ] {
        let class = AUTHORIZER.lines().next().unwrap();
        let warned = warnings(&format!("{class}\nsuper.users={list}")).concat();
        assert_eq!(warned.contains("is not one principal"), is_named, "{list}: {warned}");
    }
}

#[test]
fn dynamic_configs_without_effect_are_named() {
    let set = overrides(&[
        ("compression.lz4.level", "17"),
        ("flush.messages", "1"),
        ("flush.ms", "5"),
        ("preallocate", "false"),
        ("remote.storage.enable", "false"),
        ("retention.ms", "5"),
        ("segment.bytes", "many"),
    ]);
    let named = |text: &str| {
        let warnings = ineffective_overrides(&settings(text), &set, table::topic);
        warnings.iter().filter_map(|text| text.split(' ').next()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(named(""), "compression.lz4.level segment.bytes");
    assert_eq!(
        named("highwater.store=file:///store\nhighwater.etcd=http://127.0.0.1:1"),
        "compression.lz4.level flush.ms remote.storage.enable segment.bytes"
    );
}

#[test]
fn values_with_which_a_topic_cannot_be_created_are_refused() {
    for line in [
        "offsets.topic.segment.bytes=100000",
        "transaction.state.log.segment.bytes=100000",
        "offsets.topic.num.partitions=10000",
        "transaction.state.log.num.partitions=10000",
        "log.cleaner.min.compaction.lag.ms=9\nlog.cleaner.max.compaction.lag.ms=5",
    ] {
        let key = line.split('=').next().unwrap();
        assert!(
            load_error(line).starts_with(&format!("server.properties line 1: {key}: ")),
            "{line}"
        );
    }
}

#[test]
fn connection_limits_take_host_names_and_survive_a_bad_stored_entry() {
    const KEY: &str = "max.connections.per.ip.overrides";
    let loopback = IpAddr::from([127, 0, 0, 1]);
    let other = IpAddr::from([10, 0, 0, 1]);
    let started = settings(&format!("{KEY}=localhost:100,[::ffff:10.0.0.1]:5"));
    let limits = &started.max_connections_per_ip_overrides;
    assert_eq!((limits[&loopback], limits[&other]), (100, 5));
    let stored = overrides(&[(KEY, "not a host:1,localhost:7")]);
    let changed = started.with_dynamic(&stored, &Overrides::new());
    assert_eq!(changed.max_connections_per_ip_overrides[&loopback], 7);
}
