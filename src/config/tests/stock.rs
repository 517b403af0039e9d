//! The properties files that ship with Apache Kafka are accepted unchanged. The copies here have
//! the same settings without the comments; `highwater config check --config FILE` checks an
//! original.

use super::from_file;
use crate::Note;

#[test]
fn the_stock_server_properties_start_unchanged() {
    let loaded = from_file(include_str!("stock/server.properties")).unwrap();
    let settings = &loaded.settings;
    let [listener] = &settings.listeners[..] else { panic!("{:?}", settings.listeners) };
    assert_eq!(
        (listener.name.as_str(), listener.host.as_str(), listener.port),
        ("PLAINTEXT", "", 9092)
    );
    assert_eq!((listener.advertised_host.as_str(), listener.advertised_port), ("localhost", 9092));
    assert_eq!(settings.node_id.get(), 1);
    assert_eq!(settings.log_dirs, ["/tmp/kraft-combined-logs"].map(std::path::PathBuf::from));
    assert_eq!(loaded.all_warnings(), [""; 0]);
}

#[test]
fn ignored_keys_are_listed_in_one_note() {
    let loaded = from_file(include_str!("stock/server.properties")).unwrap();
    let lists: Vec<&Vec<String>> = loaded
        .notes
        .iter()
        .filter_map(|note| if let Note::NotHere(keys) = note { Some(keys) } else { None })
        .collect();
    let [keys] = lists[..] else { panic!("{:?}", loaded.notes) };
    for key in ["num.network.threads", "num.io.threads", "controller.quorum.bootstrap.servers"] {
        assert!(keys.iter().any(|listed| listed == key), "{key}: {keys:?}");
    }
}

#[test]
fn the_stock_broker_properties_start_with_a_warning_about_the_controller() {
    let loaded = from_file(include_str!("stock/broker.properties")).unwrap();
    assert_eq!((loaded.settings.node_id.get(), loaded.settings.listeners.len()), (2, 1));
    let warnings = loaded.all_warnings().join("\n");
    assert!(
        warnings.contains("controller.quorum.bootstrap.servers names a controller that is not")
    );
}

#[test]
fn the_combined_node_of_kafka_3_is_accepted() {
    let loaded = from_file(include_str!("stock/server-3.x-kraft.properties")).unwrap();
    let settings = &loaded.settings;
    assert_eq!((settings.node_id.get(), settings.listeners.len()), (1, 1));
    assert_eq!(loaded.all_warnings(), [""; 0]);
}

/// ZooKeeper-only settings are reported as unknown, as in Kafka 4.
#[test]
fn zookeeper_era_file_loads_with_warnings() {
    let loaded = from_file(include_str!("stock/server-3.x-zookeeper.properties")).unwrap();
    let settings = &loaded.settings;
    assert_eq!((settings.node_id.get(), settings.listeners.len()), (0, 1));
    let warnings: Vec<String> =
        loaded.notes.iter().filter(|note| note.is_warning()).map(ToString::to_string).collect();
    assert_eq!(
        warnings,
        [
            "server.properties line 21: unknown setting zookeeper.connect",
            "server.properties line 22: unknown setting zookeeper.connection.timeout.ms",
        ]
    );
}

#[test]
fn controller_only_node_is_rejected() {
    let error = from_file(include_str!("stock/controller.properties")).unwrap_err().to_string();
    let cause = "server.properties line 2: process.roles: controller-only nodes are not supported";
    assert!(error.starts_with(cause) && error.contains("--advertise"), "{error}");
}
