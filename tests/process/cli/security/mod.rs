//! The client commands against brokers with TLS and SASL.

mod dev;
mod profiles;
mod sasl;
#[cfg(feature = "store")]
mod store;
mod tls;
mod users;

use std::process::{Command, Stdio};

use highwater::testing::TestBroker;
use tempfile::TempDir;

use crate::support::process::{binary, command_of};

/// Stores that openssl and keytool have written; see `generate` there.
const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/tls");

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Runs scripts in a temporary home directory. `$STORES` and `$BROKER` are set.
struct Shell {
    home: TempDir,
    broker: String,
}

impl Shell {
    fn to(broker: &TestBroker) -> Self {
        Self::at(broker.bootstrap_servers())
    }

    /// For commands that need no broker or start their own. Nothing can listen on port 0.
    fn offline() -> Self {
        Self::at("127.0.0.1:0")
    }

    fn at(address: &str) -> Self {
        let home = tempfile::tempdir().unwrap();
        let tools =
            ["kafka-topics", "kafka-configs", "kafka-console-producer", "kafka-console-consumer"];
        for name in ["highwater", "cub"].into_iter().chain(tools) {
            std::os::unix::fs::symlink(binary(), home.path().join(name)).unwrap();
        }
        Self { home, broker: address.to_owned() }
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.home.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text.replace("$STORES", STORES)).unwrap();
    }

    fn command(&self, script: &str) -> Command {
        let home = self.home.path();
        let mut shell = command_of("bash");
        shell.args(["-c", script]).current_dir(home).stdin(Stdio::null());
        shell.env("PATH", format!("{}:{}", home.display(), std::env::var("PATH").unwrap()));
        shell.env("HOME", home).env_remove("XDG_CONFIG_HOME").env("STORES", STORES);
        shell.env("HIGHWATER_BROKER", &self.broker).env("BROKER", &self.broker);
        shell
    }

    /// Returns the exit code, and standard output and standard error as on a terminal.
    fn run(&self, script: &str) -> (i32, String) {
        let output = self.command(&format!("set -e; exec 2>&1; {script}")).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        assert!(!printed.contains("-secret"), "`{script}` printed a password:\n{printed}");
        (output.status.code().unwrap(), printed)
    }

    fn succeed(&self, script: &str) -> String {
        let (code, printed) = self.run(script);
        assert_eq!(code, 0, "`{script}` printed\n{printed}");
        printed
    }

    fn fail(&self, script: &str, expected: &str) {
        let (code, printed) = self.run(script);
        assert!(code != 0 && printed.contains(expected), "`{script}`: {code}\n{printed}");
        assert!(!printed.contains("retrying"), "`{script}` printed\n{printed}");
    }
}
