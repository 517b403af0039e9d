//! `highwater mirror copy`.

use std::net::TcpListener;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::BINARY;

#[test]
fn an_interrupted_copy_leaves_its_directory_empty() {
    for signal in [Signal::INT, Signal::TERM] {
        let silent_source = TcpListener::bind("127.0.0.1:0").unwrap();
        let files = TempDir::new().unwrap();
        let [file, directory] = ["source.properties", "copy"].map(|name| files.path().join(name));
        let address = silent_source.local_addr().unwrap();
        std::fs::write(&file, format!("bootstrap.servers={address}")).unwrap();
        let mut command = Command::new(BINARY);
        command.args(["mirror", "copy", "--mirror-config"]).arg(&file);
        let copy =
            command.arg("--data-dir").arg(&directory).stderr(Stdio::piped()).spawn().unwrap();
        let _connection = silent_source.accept().unwrap();
        assert_ne!(std::fs::read_dir(&directory).unwrap().count(), 0);
        kill_process(Pid::from_child(&copy), signal).unwrap();
        let output = copy.wait_with_output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{error}");
        assert!(error.contains("interrupted by SIG"), "{error}");
        assert_eq!(std::fs::read_dir(&directory).unwrap().count(), 0);
    }
}
