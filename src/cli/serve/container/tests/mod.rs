//! The conventions are those of the scripts in the Apache, Confluent, Bitnami and wurstmeister
//! images.

#![allow(clippy::disallowed_methods, reason = "tests use real files")]

mod init_scripts;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use highwater_config::{Layers, PropertiesFile, Sources, load, parse_properties, unescape_value};
use highwater_env::Disk;
use proptest::prelude::*;
use tempfile::TempDir;

use super::links::Links;
use super::paths::{self, below, choose_config, choose_data_dir};
use super::security::{self, Expectations};
use super::topics;
use super::variables::Variables;

fn variables(pairs: &[(&str, &str)]) -> Variables {
    Variables::new(pairs.iter().map(|&(name, text)| (name.into(), text.into())).collect())
}

fn root_with(files: &[(&str, &str)]) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = below(root.path(), path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    root
}

fn mount_table(points: &[&str]) -> String {
    let points = ["/", "/tmp", "/data"].iter().chain(points);
    points.map(|point| format!("/dev/sda1 {point} ext4 rw,relatime 0 0\n")).collect()
}

#[test]
fn data_goes_to_the_volume_that_is_mounted_for_kafka() {
    let root = root_with(&[]);
    for (point, expected) in [
        ("/bitnami/kafka/config", "/data"),
        ("/var/lib/kafka/data", "/var/lib/kafka/data"),
        ("/var/lib/kafka", "/var/lib/kafka/data"),
        ("/bitnami", "/bitnami/kafka/data"),
        ("/bitnami/kafka", "/bitnami/kafka/data"),
        ("/tmp/kraft-combined-logs", "/tmp/kraft-combined-logs"),
        ("/kafka", "/kafka/kafka-logs"),
    ] {
        let choice = choose_data_dir(&Disk, root.path(), &mount_table(&[point])).unwrap();
        assert_eq!((choice.path, choice.warning), (expected, None), "{point}");
    }
}

#[test]
fn existing_data_is_never_abandoned_for_an_empty_volume() {
    let mounts = mount_table(&["/var/lib/kafka/data"]);
    let own = ("/data/meta.properties", "");
    let choice = choose_data_dir(&Disk, root_with(&[own]).path(), &mounts).unwrap();
    assert_eq!(choice.path, "/data");
    assert!(choice.warning.unwrap().contains("not in the mounted /var/lib/kafka/data"));

    let both = root_with(&[own, ("/var/lib/kafka/data/meta.properties", "")]);
    let refused = choose_data_dir(&Disk, both.path(), &mounts).unwrap_err().to_string();
    assert!(refused.contains("set KAFKA_LOG_DIRS"), "{refused}");
}

#[test]
fn a_directory_of_another_user_is_explained_with_both_ids() {
    let root = root_with(&[]);
    fs::set_permissions(root.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let owner = root.path().metadata().unwrap().uid();
    assert_eq!(paths::ownership_remedy(root.path(), owner), None);
    let remedy = paths::ownership_remedy(root.path(), owner + 1).unwrap();
    assert_eq!(paths::ownership_remedy(&root.path().join("new"), owner + 1).unwrap(), remedy);
    assert!(remedy.contains(&format!("user: \"{owner}\"")), "{remedy}");
    assert!(remedy.contains(&format!("chown -R {}", owner + 1)), "{remedy}");
}

#[test]
fn data_under_the_name_of_a_host_is_named() {
    let root = root_with(&[("/kafka/kafka-logs-3f2a/meta.properties", "")]);
    let choice = choose_data_dir(&Disk, root.path(), &mount_table(&["/kafka"])).unwrap();
    assert!(choice.warning.unwrap().contains("/kafka/kafka-logs-3f2a"));
}

#[test]
fn mounted_files_are_listed_and_appear_where_each_image_copies_them() {
    let copies = [
        ("/mnt/shared/config/jaas.conf", "/opt/kafka/config/jaas.conf"),
        ("/bitnami/kafka/config/certs/a.jks", "/opt/bitnami/kafka/config/certs/a.jks"),
        ("/bitnami/kafka/conf/kafka_jaas.conf", "/opt/bitnami/kafka/config/kafka_jaas.conf"),
    ];
    let of_image = [
        ("/opt/kafka/config/server.properties", ""),
        ("/opt/bitnami/kafka/config/server.properties", ""),
        ("/etc/kafka/docker/run", "#!/bin/bash"),
    ];
    let root = root_with(&[copies.map(|(mounted, _)| (mounted, mounted)), of_image].concat());
    let listed = BTreeSet::from_iter(paths::mounted_files(&Disk, root.path(), &variables(&[])));
    assert_eq!(listed, copies.map(|(mounted, _)| below(root.path(), mounted)).into());
    Links::find(&Disk, root.path(), &variables(&[])).update("");
    for (mounted, copy) in copies {
        assert_eq!(fs::read_to_string(below(root.path(), copy)).unwrap(), mounted);
        fs::remove_file(below(root.path(), mounted)).unwrap();
        Links::find(&Disk, root.path(), &variables(&[])).update("");
        assert!(below(root.path(), copy).symlink_metadata().is_err(), "{copy}");
    }
}

#[test]
fn a_copy_follows_its_mounted_file_and_replaces_no_other_mount() {
    const COPY: &str = "/opt/kafka/config/jaas.conf";
    for (mount_point, is_older, expected) in [
        ("/mnt/shared/config", true, "mounted"),
        ("/mnt/shared/config", false, "edited"),
        ("/opt/kafka/config", true, "edited"),
        (COPY, true, "edited"),
    ] {
        let root = root_with(&[("/mnt/shared/config/jaas.conf", "mounted"), (COPY, "edited")]);
        let copy = below(root.path(), COPY);
        if is_older {
            fs::File::open(&copy).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        }
        Links::find(&Disk, root.path(), &variables(&[])).update(&mount_table(&[mount_point]));
        assert_eq!(fs::read_to_string(copy).unwrap(), expected, "{mount_point}");
    }
}

#[test]
fn a_mounted_file_is_found_at_the_path_of_each_image() {
    let found = |root: &Path, pairs| choose_config(&Disk, root, &variables(pairs), None).unwrap();
    assert_eq!(found(root_with(&[]).path(), &[]), None);
    for (path, pairs) in [
        ("/mnt/shared/config/server.properties", &[][..]),
        ("/bitnami/kafka/config/server.properties", &[]),
        ("/opt/bitnami/kafka/config/server.properties", &[]),
        ("/bitnami/kafka/config/kraft/server.properties", &[]),
        ("/opt/bitnami/kafka/conf/server.properties", &[]),
        ("/etc/kafka/kafka.properties", &[]),
        ("/etc/kafka/docker/server.properties", &[]),
        ("/opt/kafka/config/server.properties", &[]),
        ("/conf/server.properties", &[("KAFKA_MOUNTED_CONF_DIR", "/conf")]),
    ] {
        let root = root_with(&[("/etc/kafka/server.properties", ""), (path, "node.id=2")]);
        assert_eq!(found(root.path(), pairs), Some(below(root.path(), path)));
        let placeholder = Some(below(root.path(), "/etc/kafka/server.properties"));
        let chosen = choose_config(&Disk, root.path(), &variables(pairs), placeholder);
        assert_eq!(chosen.unwrap(), Some(below(root.path(), path)));
    }
    let both =
        [("/mnt/shared/config/server.properties", "a=1"), ("/etc/kafka/kafka.properties", "b=2")];
    let refused = choose_config(&Disk, root_with(&both).path(), &variables(&[]), None).unwrap_err();
    assert!(both.iter().all(|(path, _)| refused.to_string().contains(path)), "{refused}");
}

#[test]
fn the_advertised_host_and_port_of_old_versions_apply() {
    for listeners in ["", "PLAINTEXT://:9092"] {
        let mut variables = variables(&[
            ("KAFKA_ADVERTISED_HOST_NAME", "kafka"),
            ("KAFKA_ADVERTISED_PORT", "29092"),
            ("KAFKA_PORT", "tcp://10.0.0.1:9092"),
            ("KAFKA_LISTENERS", listeners),
        ]);
        variables.translate_advertised_host(&Sources::default());
        let sources = Sources { variables: variables.into_settings(), ..Sources::default() };
        let loaded = load(sources).unwrap();
        let listener = &loaded.settings.listeners[0];
        assert_eq!(
            (&*listener.host, listener.port, &*listener.advertised_host, listener.advertised_port),
            ("", 9092, "kafka", 29092)
        );
        assert_eq!(loaded.all_warnings(), [""; 0]);
    }
}

/// Kafka 2 reads `advertised.host.name` only without `advertised.listeners`.
#[test]
fn the_advertised_listeners_of_a_file_precede_the_advertised_host() {
    let bytes = b"advertised.listeners=PLAINTEXT://in-file:9092".to_vec();
    let file = Some(PropertiesFile { path: "server.properties".into(), bytes });
    let sources = Sources { file, ..Sources::default() };
    for listeners in ["", "PLAINTEXT://:9092"] {
        let mut variables =
            variables(&[("KAFKA_ADVERTISED_HOST_NAME", "kafka"), ("KAFKA_LISTENERS", listeners)]);
        variables.translate_advertised_host(&sources);
        let loaded = load(Sources { variables: variables.into_settings(), ..sources.clone() });
        assert_eq!(loaded.unwrap().settings.listeners[0].advertised_host, "in-file");
    }
}

/// The expected values are those of `java.util.Properties`, but for a plain line break.
#[test]
fn the_escapes_of_a_properties_file_apply_to_settings_only() {
    let resolved = |name, text| {
        let mut variables = variables(&[(name, text)]);
        variables.resolve_escapes().ok().and_then(|()| variables.take(name))
    };
    for (text, expected) in [
        (r"RULE:^CN=(\\w+)$/$1/", Some(r"RULE:^CN=(\w+)$/$1/")),
        ("a;\\\n  b \\ c", Some("a;b  c")),
        ("a\\n\\\nb\nc", Some("a\nb\nc")),
        (r"\u00e", None),
    ] {
        assert_eq!(resolved("KAFKA_CFG_SUPER_USERS", text).as_deref(), expected);
        for name in ["KAFKA_OPTS", "HIGHWATER_ETCD_PASSWORD"] {
            assert_eq!(resolved(name, text).as_deref(), Some(text));
        }
    }
}

fn security_warning(pairs: &[(&str, &str)]) -> Option<String> {
    let flags = vec![("listeners".to_owned(), "PLAINTEXT://:9092".to_owned())];
    let settings = load(Sources { flags, ..Sources::default() }).unwrap().settings;
    Expectations::of(&variables(pairs)).check(&settings).unwrap()
}

#[test]
fn users_or_stores_are_refused_with_the_default_listener() {
    let check = |pairs: &[(&str, &str)]| {
        let image = [("HIGHWATER_DEFAULT_LISTENERS", "PLAINTEXT://:9092")];
        let variables = variables(&[&image, pairs].concat());
        let expectations = Expectations::of(&variables);
        let sources = Sources { variables: variables.into_settings(), ..Sources::default() };
        expectations.check(&load(sources).unwrap().settings)
    };
    assert_eq!(check(&[]).unwrap(), None);
    for secured in [
        ("KAFKA_CLIENT_USERS", "alice"),
        ("KAFKA_SSL_KEYSTORE_LOCATION", "/a.jks"),
        ("HIGHWATER_SCRAM_USERS", "SCRAM-SHA-256=[name=a,password=b]"),
        ("HIGHWATER_DEFAULT_SSL_KEYSTORE_LOCATION", "/mounted.jks"),
    ] {
        let error = check(&[secured]).unwrap_err().to_string();
        assert!(error.contains("set KAFKA_LISTENERS"), "{error}");
        for name in ["KAFKA_LISTENERS", "KAFKA_ADVERTISED_LISTENERS"] {
            assert!(check(&[secured, (name, "PLAINTEXT://kafka:9092")]).unwrap().is_some());
        }
    }
}

/// The values of `keys`, given the files and variables of a container.
fn tls_settings(files: &[(&str, &str)], pairs: &[(&str, &str)], keys: &[&str]) -> Vec<String> {
    let root = root_with(files);
    let mut variables = variables(pairs);
    security::translate_secrets(&Disk, root.path(), &mut variables).unwrap();
    security::translate_bitnami(&Disk, root.path(), &mut variables).unwrap();
    let sources = Sources { variables: variables.into_settings(), ..Sources::default() };
    let statics = load(sources).unwrap().settings.statics;
    let text = |key: &&str| Layers::from_statics(&statics).text(key).unwrap_or_default();
    keys.iter().map(|key| text(key).replace(root.path().to_str().unwrap(), "")).collect()
}

#[test]
fn stores_are_found_as_in_each_image() {
    let keys = ["ssl.keystore.location", "ssl.keystore.password", "ssl.client.auth"];
    let apache =
        [("KAFKA_SSL_KEYSTORE_FILENAME", "a.jks"), ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "creds")];
    assert_eq!(
        tls_settings(&[("/etc/kafka/secrets/creds", "secret\n")], &apache, &keys),
        ["/etc/kafka/secrets/a.jks", "secret", "none"]
    );
    let store = "/opt/bitnami/kafka/config/certs/kafka.keystore.jks";
    assert_eq!(
        tls_settings(&[(store, "")], &[("KAFKA_CERTIFICATE_PASSWORD", "secret")], &keys),
        [store, "secret", "required"]
    );
    let store = "/conf/certs/kafka.keystore.jks";
    assert_eq!(
        tls_settings(&[(store, "")], &[("KAFKA_MOUNTED_CONF_DIR", "/conf")], &keys)[0],
        store
    );
}

#[test]
fn security_variables_are_named_without_their_values() {
    for (name, text) in [
        ("KAFKA_SSL_KEYSTORE_FILENAME", "secret"),
        ("KAFKA_CFG_SASL_ENABLED_MECHANISMS", "secret"),
        ("KAFKA_CLIENT_PASSWORDS", "secret"),
        ("KAFKA_TLS_TYPE", "secret"),
        ("KAFKA_SECURITY_INTER_BROKER_PROTOCOL", "SASL_SSL"),
        ("KAFKA_OPTS", "-Djava.security.auth.login.config=secret"),
    ] {
        let warning = security_warning(&[(name, text)]).unwrap();
        assert!(warning.contains(name) && !warning.contains("secret"), "{warning}");
    }
    let unused_entry = ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:PLAINTEXT,SSL:SSL");
    assert_eq!(security_warning(&[unused_entry, ("DB_PASSWORD", "x")]), None);
}

fn topics_of(list: &str, separator: &str) -> Result<Vec<String>, String> {
    let pairs = [("KAFKA_CREATE_TOPICS", list), ("KAFKA_CREATE_TOPICS_SEPARATOR", separator)];
    let topics = topics::take_from(&mut variables(&pairs)).map_err(|error| error.to_string())?;
    let shown = topics.into_iter().map(|topic| {
        let values: Vec<_> = topic.configs.into_iter().filter_map(|(_, value)| value).collect();
        let values = values.join(" ");
        format!("{} {} {} {values}", topic.name, topic.partitions, topic.replication_factor)
    });
    Ok(shown.collect())
}

#[test]
fn topic_lists_are_parsed() {
    assert_eq!(
        topics_of("Topic1:1:3, Topic2:4:1:compact,plain,", "").unwrap(),
        ["Topic1 1 3 ", "Topic2 4 1 compact", "plain -1 -1 "]
    );
    assert_eq!(
        topics_of("a:1:1:compact,delete\nb:2:1\n", "$'\n'").unwrap(),
        ["a 1 1 compact,delete", "b 2 1 "]
    );
    assert_eq!(
        topics_of("a:1:1:compact --config=retention.ms=7 --config segment.ms=9,a:2", "").unwrap(),
        ["a 1 1 compact 7 9"]
    );
    for list in ["a:1:1:compact --config", "a:0", "a:-1", "a:x", "a:1:99999", "a:1:1:compact:more"]
    {
        assert!(topics_of(list, "").unwrap_err().contains(list));
    }
}

proptest! {
    #[test]
    fn a_value_on_one_line_is_unescaped_as_in_a_file(text in r"a[\\unt0 é=#]{0,12}") {
        let in_file = parse_properties(format!("key={text}").as_bytes()).ok();
        prop_assert_eq!(unescape_value(&text), in_file.map(|mut entries| entries.remove(0).value));
    }

    #[test]
    fn any_topic_list_gives_topics_or_a_printable_error(list in "[a1:, \n\u{1b}é-]{0,24}") {
        match topics_of(&list, "") {
            Ok(topics) => prop_assert!(topics.len() <= list.split(',').count()),
            Err(error) => prop_assert!(!error.contains(char::is_control)),
        }
    }
}
