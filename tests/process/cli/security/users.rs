//! `highwater user`, on a running broker and on a data directory.

use highwater::app::EmbeddedBroker;
use highwater::testing::TestBroker;

use super::{AUTHORIZER, Shell};

fn log_in(user: &str, password: &str, mechanism: &str) -> String {
    let flags = format!("--sasl-user {user} --sasl-mechanism SCRAM-SHA-{mechanism}");
    format!("HIGHWATER_SASL_PASSWORD={password} highwater topic list {flags}")
}

#[test]
fn a_user_can_log_in_with_its_current_password_until_it_is_deleted() {
    let broker = TestBroker::builder().user("admin", "admin-secret");
    let broker = broker.set("authorizer.class.name", AUTHORIZER).start().unwrap();
    let shell = Shell::to(&broker);
    let config = broker.command_config().unwrap();
    let user = |rest: &str| format!("highwater user {rest} --command-config {}", config.display());
    let create = user("create bob --iterations 8192 --password-file <(echo one-secret)");
    assert_eq!(shell.succeed(&create), "created user bob\n");
    shell.fail(&create, "user bob exists");
    shell.succeed(&log_in("bob", "one-secret", "256"));
    shell.fail(&log_in("bob", "one-secret", "256").replace("topic", "user"), "acl explain");

    shell.succeed(&format!("HIGHWATER_NEW_PASSWORD=two-secret {}", user("set-password bob")));
    for mechanism in ["256", "512"] {
        shell.fail(&log_in("bob", "one-secret", mechanism), "cannot log in");
        shell.succeed(&log_in("bob", "two-secret", mechanism));
    }
    let listed: serde_json::Value =
        serde_json::from_str(&shell.succeed(&user("list -o json"))).unwrap();
    let expected =
        serde_json::json!({ "user": "bob", "mechanism": "SCRAM-SHA-512", "iterations": 8192 });
    assert_eq!(listed[3], expected);

    shell.succeed(&user("delete bob"));
    shell.fail(&log_in("bob", "two-secret", "512"), "cannot log in");
    shell.fail(&user("delete bob"), "no such user: bob");
    shell.fail(&user("create bob"), "give --password-file");
}

#[test]
fn a_password_file_gives_the_same_password_however_it_was_saved() {
    let broker = TestBroker::builder().user("admin", "admin-secret").start().unwrap();
    let shell = Shell::to(&broker);
    let config = broker.command_config().unwrap();
    let files = [r"\xef\xbb\xbfpw\n", r"pw\n\n", r"pw\r", r"\xff\xfep\x00w\x00\r\x00\n\x00"];
    for (number, bytes) in files.into_iter().enumerate() {
        let options =
            format!("--password-file <(printf '{bytes}') --command-config {}", config.display());
        shell.succeed(&format!("highwater user create user{number} {options}"));
        shell.succeed(&log_in(&format!("user{number}"), "pw", "256"));
    }
}

#[test]
fn users_of_a_new_or_stopped_node_are_changed_offline() {
    let home = Shell::offline();
    let start = || {
        let builder = EmbeddedBroker::builder(home.home.path().join("data"))
            .set("listeners", "SASL_PLAINTEXT://127.0.0.1:0")
            .set("sasl.enabled.mechanisms", "SCRAM-SHA-512");
        let broker = builder.start().unwrap();
        (Shell::at(broker.bootstrap_servers()), broker)
    };
    let user = |password, rest| {
        format!("HIGHWATER_NEW_PASSWORD={password} highwater user {rest} --data-dir data")
    };
    home.succeed(&user("one-secret", "create admin"));
    let (shell, broker) = start();
    let produce = log_in("admin", "one-secret", "512").replace("topic list", "produce orders");
    shell.succeed(&format!("echo kept | {produce}"));
    home.fail(&user("two-secret", "set-password admin"), "lock");
    broker.stop().unwrap();

    home.succeed(&user("two-secret", "set-password admin"));
    assert_eq!(home.succeed(&user("", "list")).matches("admin").count(), 2);
    let (shell, _broker) = start();
    shell.fail(&log_in("admin", "one-secret", "512"), "cannot log in");
    let consume = log_in("admin", "two-secret", "512").replace("topic list", "consume orders");
    assert_eq!(shell.succeed(&consume), "kept\n");
}

#[test]
fn a_node_is_not_opened_without_all_of_its_directories() {
    let shell = Shell::offline();
    let create = "HIGHWATER_NEW_PASSWORD=a-secret highwater user create";
    shell.fail("highwater user list --data-dir one", "is not formatted");
    shell.succeed(&format!("{create} alice --data-dir one,two"));
    shell.fail(
        &format!("{create} bob --data-dir one"),
        "not the directories of the node's last run",
    );
    shell.succeed(&format!("{create} bob --data-dir one,two"));
}

#[test]
fn kafka_configs_sets_credentials_and_hides_the_password_in_its_errors() {
    let broker = TestBroker::builder().user("admin", "admin-secret").start().unwrap();
    let shell = Shell::to(&broker);
    shell.write("admin", &broker.client_settings().to_properties());
    let configs = "kafka-configs --bootstrap-server $BROKER --command-config admin --user bob";
    let add = |value: &str| format!("{configs} --alter --add-config '{value}'");
    shell.succeed(&add("SCRAM-SHA-256=[password=a,b-secret],SCRAM-SHA-512=[password=c-secret]"));
    shell.succeed(&log_in("bob", "a,b-secret", "256"));
    shell.succeed(&format!("{configs} --alter --delete-config SCRAM-SHA-256"));
    let expected =
        "SCRAM credential configs for user-principal 'bob' are SCRAM-SHA-512=iterations=4096\n";
    assert_eq!(shell.succeed(&format!("{configs} --describe")), expected);
    shell.fail(&add("SCRAM-SHA-256=[iterations=1,password=a-secret]"), "UnacceptableCredential");
    shell.fail(&add("SCRAM-SHA-256=[pasword=a-secret]"), "Invalid credential property");
}

#[test]
fn a_deleted_user_loses_its_tokens_on_a_running_and_on_a_stopped_node() {
    let broker = TestBroker::builder().user("admin", "admin-secret");
    let broker = broker.set("delegation.token.secret.key", "secret").start().unwrap();
    let shell = Shell::to(&broker);
    let login = format!("--command-config {}", broker.command_config().unwrap().display());
    for name in ["bob", "eve"] {
        shell.succeed(&format!("HIGHWATER_NEW_PASSWORD=one highwater user create {name} {login}"));
        shell.succeed(&format!("highwater token create --owner User:{name} {login}"));
    }
    let deleted = shell.succeed(&format!("highwater user delete bob {login} 2>&1"));
    assert!(!deleted.contains("still owns"), "{deleted}");
    let listed = shell.succeed(&format!("highwater token list {login}"));
    assert!(listed.contains("eve") && !listed.contains("User:bob"), "{listed}");

    broker.stop().unwrap();
    let directory = broker.data_dir().display();
    Shell::offline().succeed(&format!("highwater user delete eve --data-dir {directory}"));
    broker.restart().unwrap();
    let listed = shell.succeed(&format!("highwater token list {login}"));
    assert!(!listed.contains("User:eve"), "{listed}");
}
