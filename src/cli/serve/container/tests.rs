//! The conventions are those of the scripts in the Apache, Confluent, Bitnami and wurstmeister
//! images.

#![allow(clippy::disallowed_methods, reason = "tests use real files")]

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use highwater_config::{
    BrokerSettings, Layers, PropertiesFile, Sources, load, parse_properties, unescape_value,
};
use highwater_env::Disk;
use proptest::prelude::*;
use tempfile::TempDir;

use super::access_settings::AccessSettings;
use super::init_scripts::InitScripts;
use super::intentions::Intentions;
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
    paths::link_mounted_files(&Disk, root.path(), &variables(&[]));
    for (mounted, copy) in copies {
        assert_eq!(fs::read_to_string(below(root.path(), copy)).unwrap(), mounted);
    }
}

fn run_scripts(root: &TempDir, given: Option<&str>) -> Result<Option<String>, crate::CommandError> {
    let root = root.path();
    let given = given.map(|path| root.join(path));
    InitScripts { files: &Disk, root, variables: &variables(&[]), given_config: given.as_deref() }
        .run_all()
        .map(|mut warnings| warnings.pop())
}

fn run_setup(root: &TempDir) {
    let root = root.path();
    let scripts =
        InitScripts { files: &Disk, root, variables: &variables(&[]), given_config: None };
    assert_eq!(scripts.set_up().unwrap(), None);
}

#[test]
fn a_missing_function_fails_a_script_that_ignores_errors() {
    let optional = "no-such-program || test \"${KAFKA_CONF_FILE##*/}\" = server.properties";
    let root =
        root_with(&[("/docker-entrypoint-initdb.d/1.sh", optional), ("/bitnami/kafka/a", "")]);
    run_scripts(&root, None).unwrap();

    let script = ". /no/libkafka.sh\nkafka_server_conf_set a b || true\necho done";
    let root = root_with(&[("/docker-entrypoint-initdb.d/1.sh", script)]);
    let failed = run_scripts(&root, None).unwrap_err().to_string();
    assert!(failed.contains("1.sh failed"), "{failed}");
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
fn init_scripts_run_in_order_until_all_have_succeeded() {
    let root = root_with(&[
        ("/docker-entrypoint-initdb.d/2.sh", "cd \"${0%/*}\"; echo 2 >> ran; test -e ok"),
        ("/docker-entrypoint-initdb.d/1.sh", "cd \"${0%/*}\"; echo 1 >> ran"),
        ("/bitnami/kafka/other", ""),
    ]);
    let scripts = root.path().join("docker-entrypoint-initdb.d");
    let failed = run_scripts(&root, None).unwrap_err().to_string();
    assert!(failed.contains("2.sh failed"), "{failed}");
    fs::write(scripts.join("ok"), "").unwrap();
    run_scripts(&root, None).unwrap();
    run_scripts(&root, None).unwrap();
    assert_eq!(fs::read_to_string(scripts.join("ran")).unwrap(), "1\n2\n1\n2\n");
}

const CONF_FILE: &str = "opt/bitnami/kafka/config/server.properties";

/// `script` runs in the root of the container.
fn container_with_script(script: &str) -> TempDir {
    let script = format!("cd \"${{0%/*}}/..\"; {script}");
    root_with(&[
        ("/docker-entrypoint-initdb.d/1.sh", &script),
        (CONF_FILE, ""),
        ("/opt/kafka/config/kraft/server.properties", ""),
        ("/bitnami/kafka/config/server.properties", ""),
        ("/etc/kafka/secrets/jaas.conf", ""),
        ("/tmp/other", ""),
    ])
}

#[test]
fn after_setup_the_file_on_the_command_line_is_tracked() {
    let root = container_with_script("echo node.id=7 >> given");
    let file = root.path().join("given");
    for _start in 0..3 {
        fs::write(&file, "num.partitions=2\n").unwrap();
        run_setup(&root);
        assert_eq!(run_scripts(&root, Some("given")).unwrap(), None);
        assert_eq!(fs::read_to_string(&file).unwrap(), "num.partitions=2\nnode.id=7\n");
    }
}

#[test]
fn an_edit_after_setup_lasts_until_the_container_is_replaced() {
    let root = container_with_script(&format!("echo node.id=7 >> {CONF_FILE}"));
    let file = root.path().join(CONF_FILE);
    run_setup(&root);
    fs::write(&file, "node.id=8\n").unwrap();
    run_scripts(&root, None).unwrap();
    run_setup(&root);
    assert_eq!(run_scripts(&root, None).unwrap(), None);
    assert_eq!(fs::read_to_string(&file).unwrap(), "node.id=8\n");
    fs::write(&file, "").unwrap();
    run_setup(&root);
    assert_eq!(fs::read_to_string(&file).unwrap(), "node.id=7\n");
}

#[test]
fn settings_that_are_gone_together_with_their_script_cause_a_warning() {
    let root = container_with_script(&format!("echo node.id=7 >> {CONF_FILE}"));
    run_scripts(&root, None).unwrap();
    fs::remove_file(root.path().join("docker-entrypoint-initdb.d/1.sh")).unwrap();
    assert_eq!(run_scripts(&root, None).unwrap(), None);
    fs::write(root.path().join(CONF_FILE), "").unwrap();
    assert!(run_scripts(&root, None).unwrap().is_some());
}

#[test]
fn init_scripts_run_again_whenever_their_settings_are_gone() {
    for (file, given) in [
        (CONF_FILE, None),
        ("opt/kafka/config/kraft/server.properties", None),
        ("bitnami/kafka/config/server.properties", None),
        ("etc/kafka/secrets/jaas.conf", None),
        ("given file", Some("given file")),
    ] {
        let root = container_with_script(&format!("echo node.id=7 >> '{file}'"));
        let path = root.path().join(file);
        for (before, after) in [
            ("", "node.id=7\n"),
            ("node.id=7\n", "node.id=7\n"),
            ("node.id=7\nlater=1\n", "node.id=7\nlater=1\n"),
            ("", "node.id=7\n"),
            ("node.id=8\n", "node.id=8\nnode.id=7\n"),
        ] {
            fs::write(&path, before).unwrap();
            assert_eq!(run_scripts(&root, given).unwrap(), None);
            assert_eq!(fs::read_to_string(&path).unwrap(), after, "{file}");
        }
    }
}

/// The checksum is the check value of CRC-32C.
#[test]
fn only_an_intact_marker_or_bitnamis_skips_the_init_scripts() {
    let root = container_with_script("echo -n x >> runs");
    let file = root.path().join(CONF_FILE);
    fs::write(&file, "123456789").unwrap();
    let intact = format!("highwater 1\n9 e3069283 {}", file.display());
    let run_with = |marker: &str| {
        fs::write(root.path().join("bitnami/kafka/.user_scripts_initialized"), marker).unwrap();
        fs::write(root.path().join("runs"), "").unwrap();
        let warning = run_scripts(&root, None).unwrap();
        (fs::read(root.path().join("runs")).unwrap().len(), warning.is_some())
    };
    assert_eq!([&intact, "highwater 1", ""].map(run_with), [(0, false), (0, false), (0, true)]);
    for at in 0..24 {
        let mut damaged = intact.clone();
        damaged.replace_range(at..=at, "7");
        assert_eq!(run_with(&damaged), (1, false), "{damaged}");
    }
}

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Does what a start does up to the check of the access settings. Returns the refusal.
fn refusal(root: &TempDir, given: Option<&str>, pairs: &[(&str, &str)]) -> Option<String> {
    let root = root.path();
    let given = given.map(|path| root.join(path));
    let variables = variables(pairs);
    paths::link_mounted_files(&Disk, root, &variables);
    let scripts =
        InitScripts { files: &Disk, root, variables: &variables, given_config: given.as_deref() };
    if let Err(error) = scripts.run_all() {
        return Some(error.to_string());
    }
    let scripts = scripts.texts_with_inputs().unwrap();
    let chosen = choose_config(&Disk, root, &variables, given).unwrap();
    let file = chosen.map(|path| PropertiesFile { bytes: fs::read(&path).unwrap(), path });
    let sources = Sources { file, variables: variables.into_settings(), ..Sources::default() };
    let settings = load(sources.clone()).unwrap().settings;
    let checked =
        AccessSettings::new(&Disk, root).check(&scripts, sources.file.as_ref(), &settings);
    checked.err().map(|error| error.to_string())
}

#[test]
fn every_start_is_refused_however_the_authorizer_of_a_script_was_lost() {
    let append = format!("echo {AUTHORIZER} >> {CONF_FILE}");
    let append_once = format!("grep -q authorizer {CONF_FILE} || {append}");
    for script in [&append, &append_once] {
        for (given, name, text) in [
            (Some("earlier copy"), "CUSTOM_INIT_SCRIPT", "true"),
            (None, "CUSTOM_INIT_SCRIPT", "echo num.partitions=2 > FILE"),
            (None, "CUSTOM_INIT_SCRIPT", "sed -i s/^auth/#auth/ FILE"),
            (None, "CUSTOM_INIT_SCRIPT", ": > FILE"),
        ] {
            let root = container_with_script(script);
            fs::write(root.path().join("earlier copy"), "num.partitions=2").unwrap();
            let text = text.replace("FILE", root.path().join(CONF_FILE).to_str().unwrap());
            for _start in 0..3 {
                let refusal = refusal(&root, given, &[(name, &text)]).expect(&text);
                assert!(refusal.contains(AUTHORIZER), "{refusal}");
            }
        }
    }
}

#[test]
fn an_access_setting_outlasts_its_script_until_the_record_is_deleted() {
    let root = container_with_script(&format!("echo {AUTHORIZER} >> {CONF_FILE}"));
    assert_eq!(refusal(&root, None, &[]), None);
    fs::remove_file(root.path().join("docker-entrypoint-initdb.d/1.sh")).unwrap();
    fs::write(root.path().join(CONF_FILE), "").unwrap();
    assert!(refusal(&root, None, &[]).is_some());
    let variable = ("KAFKA_AUTHORIZER_CLASS_NAME", AUTHORIZER.split_once('=').unwrap().1);
    assert_eq!(refusal(&root, None, &[variable]), None);
    fs::remove_file(root.path().join("bitnami/kafka/.highwater-access-settings")).unwrap();
    assert_eq!(refusal(&root, None, &[]), None);
}

#[test]
fn a_variable_must_not_override_an_access_setting_of_a_script() {
    let name = "KAFKA_CFG_ALLOW_EVERYONE_IF_NO_ACL_FOUND";
    let root = container_with_script(&format!(
        "echo allow.everyone.if.no.acl.found=false >> {CONF_FILE}; echo node.id=7 >> {CONF_FILE}"
    ));
    assert!(refusal(&root, None, &[(name, "true")]).unwrap().contains(name));
    assert_eq!(refusal(&root, None, &[(name, "false"), ("KAFKA_NODE_ID", "8")]), None);
}

#[test]
fn a_failed_script_still_records_its_access_settings() {
    let root = container_with_script(&format!(
        "test -e ran && exit; touch ran; echo {AUTHORIZER} >> {CONF_FILE}; false"
    ));
    assert!(refusal(&root, None, &[]).unwrap().contains("1.sh failed"));
    fs::write(root.path().join("given"), "num.partitions=2").unwrap();
    assert!(refusal(&root, Some("given"), &[]).unwrap().contains(AUTHORIZER));
}

#[test]
fn sed_on_an_access_setting_must_have_changed_it() {
    let edit = format!(r"sed -i 's/^\(super\.users\)=.*/\1=User:b/' {CONF_FILE}");
    let root = container_with_script(&edit);
    for _start in 0..2 {
        assert!(refusal(&root, None, &[]).unwrap().contains("1.sh names super.users"));
    }
    let root = container_with_script(&edit);
    fs::write(root.path().join(CONF_FILE), "super.users=User:a\n").unwrap();
    assert_eq!(refusal(&root, None, &[]), None);
    let root = container_with_script(&edit.replace(r"super\.users", "advertised.listeners"));
    assert_eq!(refusal(&root, None, &[]), None);
}

#[test]
fn a_script_that_misses_its_access_setting_is_refused_until_a_variable_has_it() {
    const USERS: (&str, &str) = ("KAFKA_SUPER_USERS", "User:b;User:a");
    const SASL: (&str, &str) = ("KAFKA_LISTENERS", "SASL_PLAINTEXT://:9092");
    for (script, variable) in [
        ("echo 'super.users=User:a; User:b' >> missing/file; true", USERS),
        ("echo super.users=$ADMINS >> missing/file; true", USERS),
        ("export KAFKA_CFG_SUPER_USERS='User:a;User:b'", USERS),
        ("edit() { sed -i \"s/^#$1=.*/$1=$2/\" FILE; }; edit super.users 'User:a;User:b'", USERS),
        ("edit() { : FILE; }\nedit listeners SASL_PLAINTEXT://:9092", SASL),
        ("sed -i s/:PLAINTEXT/:SASL_PLAINTEXT/ FILE", SASL),
        ("export KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:9092", SASL),
        ("export KAFKA_CFG_SUPER_USERS=User:carol", ("KAFKA_SUPER_USERS", "User:carol")),
        ("set -a; . docker-entrypoint-initdb.d/conf/kafka.env", USERS),
        ("set -a; cd docker-entrypoint-initdb.d/conf; . *.env", USERS),
        ("set -a; . docker-entrypoint-initdb.d/conf/*", USERS),
    ] {
        let root = container_with_script(&script.replace("FILE", CONF_FILE));
        fs::write(root.path().join(CONF_FILE), "super.users=User:c\nlisteners=PLAINTEXT://:9092\n")
            .unwrap();
        let input = root.path().join("docker-entrypoint-initdb.d/conf/kafka.env");
        fs::create_dir(input.parent().unwrap()).unwrap();
        fs::write(input, "KAFKA_CFG_SUPER_USERS='User:a;User:b'\n").unwrap();
        let mechanism = ("KAFKA_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-256");
        for _start in 0..2 {
            assert!(
                refusal(&root, None, &[]).expect(script).contains("no init script has"),
                "{script}"
            );
            assert_eq!(refusal(&root, None, &[variable, mechanism]), None, "{script}");
        }
    }
}

#[test]
fn a_failed_append_to_the_brokers_file_fails_the_script() {
    for append in ["cat missing >> FILE", "add() { cat missing >> FILE; true; }; add"] {
        let root = container_with_script(&format!("{append}; true").replace("FILE", CONF_FILE));
        assert!(refusal(&root, None, &[]).unwrap().contains("1.sh failed"));
    }
    let root = container_with_script(&format!("false; echo node.id=7 >> {CONF_FILE}"));
    assert_eq!(refusal(&root, None, &[]), None);
}

#[test]
fn a_skipped_script_with_an_access_setting_is_refused() {
    for marker in ["", "highwater 1"] {
        let root = container_with_script(&format!("echo {AUTHORIZER} >> {CONF_FILE}"));
        let path = root.path().join("bitnami/kafka/.user_scripts_initialized");
        fs::write(&path, marker).unwrap();
        assert!(refusal(&root, None, &[]).unwrap().contains("names authorizer.class.name"));
        fs::remove_file(path).unwrap();
        assert_eq!(refusal(&root, None, &[]), None);
    }
}

#[test]
fn comments_messages_and_the_settings_of_other_programs_do_not_decide_access() {
    for script in [
        "\n# echo super.users=User:a >> FILE",
        "echo configuring listeners for $KAFKA_SUPER_USERS; echo node.id=7 >> FILE",
        "echo advertised.listeners=PLAINTEXT://a:1 >> FILE",
        "cat >> etc/kafka/secrets/connect.properties <<END\nssl.client.auth=required\nEND\n: FILE",
        "echo listeners=HTTP://:1 > connect; : FILE",
        "echo ssl.client.auth=true >> etc/kafka/secrets/rest.properties\n: FILE",
        "echo a | sed s/listeners=a/SSL/ > etc/kafka/secrets/registry.properties",
    ] {
        let root = container_with_script(&script.replace("FILE", CONF_FILE));
        assert_eq!(refusal(&root, None, &[]), None, "{script}");
    }
}

#[test]
fn a_script_that_writes_the_images_file_leaves_the_mounted_one_unchanged() {
    const MOUNTED: &str = "bitnami/kafka/config/server.properties";
    for command in [format!("sed s/7/8/ {MOUNTED} >"), "echo node.id=8 >>".to_owned()] {
        let root = container_with_script(&format!("{command} {CONF_FILE}"));
        let read = |path| fs::read_to_string(root.path().join(path)).unwrap();
        fs::write(root.path().join(MOUNTED), "node.id=7\n").unwrap();
        paths::link_mounted_files(&Disk, root.path(), &variables(&[]));
        run_scripts(&root, None).unwrap();
        assert_eq!([MOUNTED, CONF_FILE].map(read), ["node.id=7\n", "node.id=8\n"]);
    }
}

#[test]
fn only_an_intact_record_of_access_settings_is_read() {
    let root = container_with_script("true");
    let with_record = |text: &str| {
        fs::write(root.path().join("bitnami/kafka/.highwater-access-settings"), text).unwrap();
        refusal(&root, None, &[("KAFKA_SUPER_USERS", "User:a")])
    };
    let intact = "highwater 1\n{\"super.users\":\"User:a\"}";
    assert_eq!(with_record(intact), None);
    for len in 0..intact.len() {
        assert!(with_record(&intact[..len]).unwrap().contains("failed to read"));
    }
}

#[test]
fn init_scripts_run_again_when_a_command_replaces_a_file_that_they_name() {
    let elsewhere = tempfile::tempdir().unwrap();
    let file = elsewhere.path().join("my.properties");
    let root = container_with_script(&format!("F='{}'; echo node.id=7 >>$F", file.display()));
    for _start in 0..2 {
        fs::write(&file, "num.partitions=2\n").unwrap();
        run_setup(&root);
        run_scripts(&root, None).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "num.partitions=2\nnode.id=7\n");
    }
}

#[test]
fn an_edit_by_custom_commands_does_not_run_the_init_scripts_again() {
    let root = container_with_script(&format!("echo node.id=7 >> {CONF_FILE}"));
    let file = root.path().join(CONF_FILE);
    let commands = format!("sed -i s/=7/=8/ '{}'", file.display());
    for _start in 0..2 {
        assert_eq!(refusal(&root, None, &[("CUSTOM_INIT_SCRIPT", &commands)]), None);
        assert_eq!(fs::read_to_string(&file).unwrap(), "node.id=8\n");
    }
}

#[test]
fn an_export_causes_a_warning_at_every_start() {
    for script in ["export KAFKA_CFG_NODE_ID=7", "set -a; KAFKA_CFG_NODE_ID=7"] {
        let root = container_with_script(script);
        for _start in 0..2 {
            assert!(run_scripts(&root, None).unwrap().unwrap().contains("exports"));
        }
    }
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
    Expectations::of(&variables(pairs)).check(&BrokerSettings::default()).unwrap()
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
    fn a_key_is_found_among_any_other_text(before in r"[a=.$/é ]{0,9}", after in r"\PC{0,9}") {
        let intentions = Intentions::of(&format!("{before} super.users={after}"));
        prop_assert!(intentions.settings.contains_key("super.users"));
    }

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
