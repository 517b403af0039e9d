//! Init scripts, and the settings of theirs that decide access.

use std::collections::BTreeMap;
use std::fs;

use highwater_config::{Layers, PropertiesFile, Sources, load};
use highwater_env::Disk;
use proptest::prelude::*;
use tempfile::TempDir;

use super::super::access_settings::AccessSettings;
use super::super::bash::Report;
use super::super::init_scripts::InitScripts;
use super::super::links::Links;
use super::super::paths::choose_config;
use super::super::users::BitnamiUsers;
use super::{root_with, variables};
use crate::serve::container::access_settings::Intentions;

fn run_scripts(
    root: &TempDir,
    given: Option<&str>,
) -> Result<Option<String>, highwater_cli_base::CommandError> {
    let root = root.path();
    let given = given.map(|path| root.join(path));
    let outcome = InitScripts::find(&Disk, root, &variables(&[]), given.as_deref())?.run_all();
    outcome.map(|mut outcome| outcome.warnings.pop())
}

fn run_setup(root: &TempDir) {
    let variables = variables(&[]);
    let scripts = InitScripts::find(&Disk, root.path(), &variables, None).unwrap();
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

/// A marker of format 2. Its script has 32 zero bytes, whose checksum is in RFC 3720, and the other
/// checksum is the check value of CRC-32C.
const MARKER: &str = concat!(
    "highwater 2\n",
    r#"{"runs":{"1.sh":{"script":{"bytes":32,"crc32c":2324772522},"#,
    r#""report":{"exported":[],"commands":""}}},"#,
    r#""changed":{"FILE":{"bytes":9,"crc32c":3808858755}}}"#,
);

#[test]
fn only_an_intact_marker_or_bitnamis_skips_the_init_scripts() {
    let root = container_with_script("");
    let file = root.path().join(CONF_FILE);
    fs::write(&file, "123456789").unwrap();
    fs::write(root.path().join("docker-entrypoint-initdb.d/1.sh"), [0; 32]).unwrap();
    let intact = MARKER.replace("FILE", file.to_str().unwrap());
    // A run replaces the marker, or fails.
    let is_skipped = |marker: &str| {
        let path = root.path().join("bitnami/kafka/.user_scripts_initialized");
        fs::write(&path, marker).unwrap();
        run_scripts(&root, None).is_ok() && fs::read_to_string(path).unwrap() == marker
    };
    assert!(is_skipped(&intact) && is_skipped(""));
    assert!(run_scripts(&root, None).unwrap().unwrap().contains("in another image"));
    assert!(!is_skipped("highwater 1"));
    for at in (0..intact.len()).step_by(5) {
        let mut damaged = intact.clone();
        damaged.replace_range(at..=at, "~");
        assert!(!is_skipped(&damaged), "{damaged}");
    }
}

#[test]
fn a_new_or_edited_script_runs_at_the_next_start() {
    let root = container_with_script("echo -n 1 >> runs");
    let runs_after_start = || {
        run_scripts(&root, None).unwrap();
        fs::read_to_string(root.path().join("runs")).unwrap()
    };
    let second = root.path().join("docker-entrypoint-initdb.d/2.sh");
    assert_eq!([runs_after_start(), runs_after_start()], ["1", "1"]);
    fs::write(&second, "echo -n 2 >> \"${0%/*}/../runs\"").unwrap();
    assert_eq!([runs_after_start(), runs_after_start()], ["112", "112"]);
    fs::write(&second, "echo -n 3 >> \"${0%/*}/../runs\"").unwrap();
    assert_eq!([runs_after_start(), runs_after_start()], ["11213", "11213"]);
    fs::remove_file(second).unwrap();
    assert_eq!(runs_after_start(), "11213");
}

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Does what a start does up to the check of the access settings. Returns the refusal.
fn refusal(root: &TempDir, given: Option<&str>, pairs: &[(&str, &str)]) -> Option<String> {
    let root = root.path();
    let given = given.map(|path| root.join(path));
    let variables = variables(pairs);
    Links::find(&Disk, root, &variables).update("");
    let scripts = InitScripts::find(&Disk, root, &variables, given.as_deref()).unwrap();
    let scripts = match scripts.run_all() {
        Ok(outcome) => outcome.texts,
        Err(error) => return Some(error.to_string()),
    };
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
    for append in [
        "cat missing >> FILE",
        "sed p missing >> FILE",
        "{ cat missing; true; } >> FILE",
        "add() { cat missing >> FILE; true; }; add",
    ] {
        let root = container_with_script(&format!("{append}; true").replace("FILE", CONF_FILE));
        assert!(refusal(&root, None, &[]).unwrap().contains("1.sh failed"));
    }
    let root = container_with_script(&format!("false; echo node.id=7 >> {CONF_FILE}"));
    assert_eq!(refusal(&root, None, &[]), None);
}

#[test]
fn a_skipped_script_with_an_access_setting_is_refused() {
    let root = container_with_script(&format!("echo {AUTHORIZER} >> {CONF_FILE}"));
    let marker = root.path().join("bitnami/kafka/.user_scripts_initialized");
    fs::write(&marker, "").unwrap();
    assert!(refusal(&root, None, &[]).unwrap().contains("names authorizer.class.name"));
    fs::remove_file(marker).unwrap();
    assert_eq!(refusal(&root, None, &[]), None);
}

#[test]
fn a_computed_access_setting_is_refused_until_a_variable_has_it() {
    const EXPORT: &str = "name=KAFKA_CFG_SUPER; export ${name}_USERS=User:a";
    const SED: &str =
        r#"key=super; sed -i "s/^#$key.users=.*/$key.users=User:a/" $KAFKA_CONF_FILE"#;
    for commands in [
        EXPORT.to_owned(),
        format!("{EXPORT}; exit 0"),
        format!("trap true EXIT; {EXPORT}"),
        format!("set -euo pipefail; IFS=:; {SED}"),
        format!("bash -c '{SED}'"),
        "set -a; . \"$KAFKA_VOLUME_DIR/elsewhere\"".to_owned(),
    ] {
        for (script, custom) in [(&*commands, ""), ("true", &*commands)] {
            let root = container_with_script(script);
            let elsewhere = root.path().join("bitnami/kafka/elsewhere");
            fs::write(elsewhere, "KAFKA_SUPER_USERS=User:a").unwrap();
            let refusal_with = |users| {
                refusal(
                    &root,
                    None,
                    &[("CUSTOM_INIT_SCRIPT", custom), ("KAFKA_SUPER_USERS", users)],
                )
            };
            for _start in 0..2 {
                assert!(refusal_with("User:b").expect(&commands).contains("names super.users"));
                assert_eq!(refusal_with("User:a"), None, "{commands}");
            }
        }
    }
}

const MOUNTED_JAAS: &str = "bitnami/kafka/config/kafka_jaas.conf";

#[test]
fn the_broker_reads_a_mounted_jaas_file_as_a_script_has_edited_it_or_its_copy() {
    const COPY: &str = "opt/bitnami/kafka/config/kafka_jaas.conf";
    for (script, mounted) in [
        (format!("sed s/old/new/ {MOUNTED_JAAS} > {COPY}"), "// old"),
        (format!("sed -i s/old/new/ {COPY}"), "// old"),
        (format!("sed -i s/old/new/ {MOUNTED_JAAS}"), "// new"),
    ] {
        let root = container_with_script(&script);
        let read = |path: &str| fs::read_to_string(root.path().join(path)).unwrap();
        fs::write(root.path().join(MOUNTED_JAAS), "// old").unwrap();
        for _start in 0..2 {
            assert_eq!(refusal(&root, None, &[]), None);
            let mut variables = variables(&[]);
            BitnamiUsers::take_from(&Disk, root.path(), &mut variables).unwrap();
            let sources = Sources { variables: variables.into_settings(), ..Sources::default() };
            let statics = load(sources).unwrap().settings.statics;
            let file = Layers::from_statics(&statics).text("highwater.jaas.file").unwrap();
            assert_eq!([&file, COPY, MOUNTED_JAAS].map(read), ["// new", "// new", mounted]);
        }
    }
}

#[test]
fn a_script_does_not_write_to_a_mounted_subdirectory_through_its_copy() {
    let root = container_with_script("cd $KAFKA_CONF_DIR/certs; echo new > a; echo new > b");
    let mounted = root.path().join("bitnami/kafka/config/certs");
    fs::create_dir(&mounted).unwrap();
    fs::write(mounted.join("a"), "old").unwrap();
    assert_eq!(refusal(&root, None, &[]), None);
    assert_eq!(fs::read_to_string(mounted.join("a")).unwrap(), "old");
    assert!(!mounted.join("b").exists());
}

/// Nothing is linked here, as in a read-only container.
#[test]
fn a_script_that_names_a_missing_copy_is_refused() {
    let root = container_with_script("sed -i s/a/b/ $KAFKA_CONF_DIR/kafka_jaas.conf; true");
    fs::write(root.path().join(MOUNTED_JAAS), "// a").unwrap();
    assert!(run_scripts(&root, None).unwrap_err().to_string().contains("mount a tmpfs"));
}

#[test]
fn a_failed_change_of_users_or_of_a_file_fails_a_script_unless_it_expects_that() {
    // `sed` cannot replace a directory, and has another status for a missing file.
    for command in ["cp $(type -P false) kafka-configs; ./kafka-configs", "sed -i s/a/b/ tmp"] {
        let root = container_with_script(&format!("{command}; true"));
        assert!(refusal(&root, None, &[]).unwrap().contains("1.sh failed"));
        let root = container_with_script(&format!("{command} || true; sed -i p missing; true"));
        assert_eq!(refusal(&root, None, &[]), None);
    }
}

#[test]
fn acls_can_be_added_only_in_the_background() {
    for (end, is_refused) in [("2>&1 | cat", true), ("&& true || true", true), ("&", false)] {
        let root = container_with_script(&format!(": kafka-acls.sh --add {end}"));
        assert_eq!(refusal(&root, None, &[]).is_some(), is_refused, "{end}");
    }
}

#[test]
fn an_edited_copy_goes_with_its_mounted_file() {
    let root = container_with_script("sed -i s/a/b/ $KAFKA_CONF_DIR/kafka_jaas.conf; true");
    let copy = root.path().join("opt/bitnami/kafka/config/kafka_jaas.conf");
    fs::write(root.path().join(MOUNTED_JAAS), "// a").unwrap();
    assert_eq!((refusal(&root, None, &[]), copy.exists()), (None, true));
    fs::remove_file(root.path().join(MOUNTED_JAAS)).unwrap();
    assert_eq!((refusal(&root, None, &[]), copy.exists()), (None, false));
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
        Links::find(&Disk, root.path(), &variables(&[])).update("");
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
            assert!(run_scripts(&root, None).unwrap().unwrap().contains("set KAFKA_CFG_NODE_ID"));
        }
    }
}

proptest! {
    #[test]
    fn a_key_is_found_among_any_other_text(before in r"[a=.$/é ]{0,9}", after in r"\PC{0,9}") {
        let intentions = Intentions::of(&format!("{before} super.users={after}"));
        prop_assert!(intentions.settings.contains_key("super.users"));
    }

    #[test]
    fn a_report_has_each_new_variable_once(noise in r"(sed |[a=\x00\né\\])*") {
        let entries = format!("{noise}\0KAFKA_A=1\0KAFKA_B=2\0PATH=/\0KAFKA_A=1\0");
        let inherited = BTreeMap::from([("KAFKA_B".to_owned(), "2".to_owned())]);
        prop_assert_eq!(Report::parse(entries.as_bytes(), &inherited).exported, ["KAFKA_A"]);
    }
}
