//! Notifications to systemd, whose socket the tests provide.

use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;

use super::{has_clean_shutdown_marker, responds};
use crate::support::process::{Process, binary, command_of, run_command, run_failing_with};

/// Makes the broker notify every 10 ms.
const WATCHDOG: (&str, &str) = ("WATCHDOG_USEC", "40000");

struct Manager {
    socket: UnixDatagram,
    path: String,
    directory: TempDir,
}

impl Manager {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = format!("{}/notify", directory.path().display());
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Self { socket, path, directory }
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    fn start(&self, variables: &[(&str, &str)]) -> Process {
        let common = [("NOTIFY_SOCKET", &*self.path), ("RUST_LOG", "error")];
        Process::start(&self.data(), &[&common, variables].concat())
    }

    /// The assignments of the next notification.
    fn receive(&self) -> std::io::Result<Vec<String>> {
        let mut datagram = [0; 4096];
        let length = self.socket.recv(&mut datagram)?;
        Ok(str::from_utf8(&datagram[..length]).unwrap().lines().map(str::to_owned).collect())
    }

    /// All assignments up to the end of the first notification that contains `wanted`.
    fn receive_until(&self, wanted: &str) -> Vec<String> {
        let mut assignments = Vec::new();
        while !has(&assignments, wanted) {
            assignments.extend(self.receive().expect("the broker notifies"));
        }
        assignments
    }
}

fn has(assignments: &[String], prefix: &str) -> bool {
    assignments.iter().any(|assignment| assignment.starts_with(prefix))
}

#[test]
fn startup_readiness_and_shutdown_are_reported_in_order() {
    let manager = Manager::new();
    let mut broker = manager.start(&[]);
    let startup = manager.receive_until("READY=1");
    assert_eq!(startup[0], "STATUS=starting");
    assert_eq!(startup[startup.len() - 2..], ["STATUS=serving", "READY=1"]);
    assert!(responds(broker.address()));

    broker.signal(libc::SIGTERM);
    assert_eq!(broker.wait(), Some(0));
    let shutdown = manager.receive_until("STOPPING=1");
    assert!(has(&shutdown, "STATUS=stopping") && !has(&shutdown, "READY"), "{shutdown:?}");
    assert!(!has(&[startup, shutdown].concat(), "WATCHDOG"), "no watchdog was requested");
}

#[test]
fn the_watchdog_is_fed_repeatedly() {
    let manager = Manager::new();
    let _broker = manager.start(&[WATCHDOG]);
    manager.receive_until("READY=1");
    for _ in 0..5 {
        let assignments = manager.receive_until("WATCHDOG=1");
        assert!(!has(&assignments, "EXTEND_TIMEOUT_USEC") && !has(&assignments, "READY"));
    }
}

#[test]
fn a_long_startup_keeps_extending_the_timeout() {
    let manager = Manager::new();
    std::fs::create_dir(manager.data()).unwrap();
    // Opening a FIFO blocks, like a read from a very slow disk.
    let fifo = command_of("mkfifo").arg(manager.data().join("meta.properties")).status();
    assert!(fifo.unwrap().success());
    let mut command = command_of(binary());
    command.args(["--listen", "127.0.0.1:0", "--data-dir"]).arg(manager.data());
    let mut broker = command.envs([("NOTIFY_SOCKET", &*manager.path), WATCHDOG]).spawn().unwrap();
    let notifications: Result<Vec<_>, _> = (0..20).map(|_| manager.receive()).collect();
    broker.kill().unwrap();
    broker.wait().unwrap();
    for assignments in notifications.unwrap() {
        assert!(has(&assignments, "EXTEND_TIMEOUT_USEC=") && !has(&assignments, "READY"));
    }
}

#[test]
fn a_failed_startup_is_never_ready() {
    let manager = Manager::new();
    let arguments = ["--listen", "127.0.0.1:0", "--data-dir", "/dev/null/data"];
    assert_eq!(run_failing_with(&arguments, &[("NOTIFY_SOCKET", &manager.path)]).0, Some(1));
    manager.socket.set_nonblocking(true).unwrap();
    let assignments: Vec<_> = std::iter::from_fn(|| manager.receive().ok()).flatten().collect();
    assert!(has(&assignments, "STATUS=starting") && !has(&assignments, "READY"));
}

#[test]
fn the_status_names_an_offline_partition() {
    let manager = Manager::new();
    let mut broker = Process::start(&manager.data(), &[]);
    run_command(&["produce", "t", "--broker", &broker.address().to_string()], "x\n");
    broker.signal(libc::SIGTERM);
    assert_eq!(broker.wait(), Some(0));
    std::fs::remove_dir_all(manager.data().join("t-0")).unwrap();

    let _broker = manager.start(&[("RUST_LOG", "off")]);
    let startup = manager.receive_until("READY=1");
    assert!(has(&startup, "STATUS=degraded: t-0 is offline"), "{startup:?}");
}

#[test]
fn a_full_or_missing_socket_neither_stops_nor_blocks_the_broker() {
    let manager = Manager::new();
    let filler = UnixDatagram::unbound().unwrap();
    filler.set_nonblocking(true).unwrap();
    while filler.send_to(b"", &manager.path).is_ok() {}
    for socket in [&*manager.path, "/dev/null/notify"] {
        let mut broker = manager.start(&[("NOTIFY_SOCKET", socket), WATCHDOG]);
        assert!(responds(broker.address()));
        broker.signal(libc::SIGTERM);
        assert_eq!(broker.wait(), Some(0));
        assert!(has_clean_shutdown_marker(&manager.data()));
    }
}

#[test]
#[cfg(target_os = "linux")]
fn the_socket_may_be_in_the_abstract_namespace() {
    use std::os::linux::net::SocketAddrExt;
    let mut manager = Manager::new();
    let address = std::os::unix::net::SocketAddr::from_abstract_name(&manager.path).unwrap();
    manager.socket = UnixDatagram::bind_addr(&address).unwrap();
    manager.socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    manager.path.insert(0, '@');
    let _broker = manager.start(&[]);
    while !manager.receive().unwrap().contains(&"READY=1".to_owned()) {}
}
