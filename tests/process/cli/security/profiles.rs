//! Profiles and `--command-config` files, and their precedence.

use highwater::testing::TestBroker;

use super::Shell;

#[test]
fn a_flag_takes_precedence_over_a_variable() {
    let secure = TestBroker::builder().tls().user("alice", "alice-secret").topic("secure", 1);
    let secure = secure.start().unwrap();
    let open = TestBroker::builder().topic("open", 1).start().unwrap();
    let shell = Shell::to(&open);
    shell.write(
        ".config/highwater/profiles/prod.properties",
        &secure.client_settings().to_properties(),
    );
    shell.write("open", &open.client_settings().to_properties());
    for (script, topic) in [
        ("highwater topic list", "open"),
        ("highwater topic list --profile prod", "secure"),
        ("HIGHWATER_COMMAND_CONFIG=open highwater topic list --profile prod", "secure"),
        ("HIGHWATER_PROFILE=prod highwater topic list --command-config open", "open"),
        ("HIGHWATER_PROFILE=prod highwater dev --topic own -- highwater topic list", "own"),
    ] {
        assert!(shell.succeed(script).contains(topic), "{script}");
    }
    shell.fail("highwater topic list --profile prod --broker $BROKER", "TLS handshake");
    shell.fail("highwater topic list --profile prod --command-config open", "cannot be combined");
    shell.fail("highwater topic list --profile test", "profiles/test.properties: no such file");
    shell.fail("highwater topic list --profile prod --sasl-user=", "it is empty");
    let printed = shell.succeed("highwater topic list -X ssl.ca.location=ca.pem");
    assert!(printed.contains("no effect: ssl.ca.location"), "{printed}");
    let list = "highwater topic list --profile prod";
    shell.fail(&format!("{list} -X ssl.ca.location=missing.pem"), "missing.pem");
    shell.fail(&format!("{list} -X sasl.username=bob"), "there is no password");
    shell.fail(&format!("{list} -X sasl.password=wrong"), "cannot log in");
    shell.fail("highwater user list --data-dir data --profile prod", "cannot be combined");
    // The profile's password is not sent for another user.
    shell.fail("highwater topic list --profile prod --sasl-user bob", "there is no password");
}

#[test]
fn a_password_can_come_from_a_config_provider_and_is_never_quoted() {
    let broker = TestBroker::builder().user("alice", "alice-secret").start().unwrap();
    let shell = Shell::to(&broker);
    let properties = "security.protocol=sasl_plaintext\nsasl.username=alice\n\
        sasl.password=${env:PASSWORD}\nconfig.providers=env\n\
        config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";
    shell.write("client", properties);
    let list = "highwater topic list --command-config client";
    let printed = shell.succeed(&format!("PASSWORD=alice-secret {list} -X sasl.mechansim=PLAIN"));
    assert!(printed.contains("no effect: sasl.mechansim"), "{printed}");
    shell.fail(list, "cannot resolve ${env:PASSWORD}");
    shell.fail("highwater topic list -X alice-secret", "expected KEY=VALUE");
    shell.write(
        "client",
        "security.protocol=SASL_PLAINTEXT\nsasl.jaas.config=M required password=\"a-secret\n",
    );
    shell.fail(list, "invalid JAAS syntax");
}

#[test]
fn a_file_of_librdkafka_reaches_the_cluster_that_it_names() {
    let broker = TestBroker::builder().user("shop", r"x7\Kq").topic("named", 1).start().unwrap();
    let address = broker.bootstrap_servers();
    let shell = Shell::offline();
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\nsasl.username=shop\n\
        sasl.password=x7\\Kq\n";
    let list = "highwater topic list --command-config kcat.conf";
    shell.write("kcat.conf", &format!("{login}metadata.broker.list={address}"));
    assert!(shell.succeed(list).starts_with("named"));
    shell.fail(&format!("{list} -b $BROKER -X metadata.broker.list={address}"), "disagree");
    shell.write("kcat.conf", &format!("metadata.broker.list={address}\nbootstrap.servers=:0"));
    shell.fail(list, "disagree");
    for (file, cause) in [
        ("spring.kafka.bootstrap-servers=@", "is no client property"),
        ("boostrap.servers=@", "is no client property"),
        ("broker=@", "is no client property"),
        (r#"{"bootstrap.servers": "@"}"#, "is no client property"),
        ("export KAFKA_BROKERS=@", "contains an address"),
        ("ssl.ca.location=C:\\certs\\\nbootstrap.servers=@", "contains an address"),
        ("bootstrap.servers=@\nbootstrap.servers=:0", "line 2"),
    ] {
        shell.write("kcat.conf", &file.replace('@', address));
        shell.fail(list, cause);
    }
    shell.fail("highwater topic list --command-config=", "is empty");
    shell.fail("highwater topic list --profile=", "is empty");
}

#[test]
fn a_wrong_password_of_a_key_store_names_the_backslash() {
    let shell = Shell::offline();
    let store = "security.protocol=SSL\nssl.keystore.location=$STORES/keytool.p12";
    shell.write("client", &format!("{store}\nssl.keystore.password=x7\\Kq"));
    shell.fail("highwater topic list --command-config client", "write a backslash as");
}

#[test]
fn the_authorities_may_be_the_files_of_a_directory() {
    let broker = TestBroker::builder().tls().topic("secure", 1).start().unwrap();
    let shell = Shell::to(&broker);
    let settings = broker.client_settings();
    let authority = &settings.librdkafka()["ssl.ca.location"];
    let list = "highwater topic list -X security.protocol=SSL -X ssl.ca.location=authorities";
    shell.fail(&format!("mkdir authorities; {list}"), "has no PEM certificates");
    assert!(shell.succeed(&format!("cp {authority} authorities; {list}")).starts_with("secure"));
}
