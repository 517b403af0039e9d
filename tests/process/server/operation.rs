//! Signals, standard streams, listeners and the log level of the real process.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Stdio};

use super::{DataDirectories, has_clean_shutdown_marker, responds};
use crate::harness::free_address;
use crate::support::process::{Process, binary, command_of, run_command, run_failing};

/// A broker process with standard streams chosen by the test; killed when dropped.
struct Spawned(Child);

impl Drop for Spawned {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Spawned {
    /// Runs `script`, in which `"$@"` is the broker's command line.
    fn by_shell(script: &str, arguments: &[&str], stdout: impl Into<Stdio>) -> Self {
        let mut shell = command_of("sh");
        shell.args(["-c", script, "sh", binary()]).args(arguments);
        Self(shell.stdin(Stdio::piped()).stdout(stdout).spawn().unwrap())
    }

    fn signal(&self, signal: i32) {
        // SAFETY: signals a child that has not been reaped yet.
        assert_eq!(unsafe { libc::kill(self.0.id().cast_signed(), signal) }, 0);
    }

    /// Reads the output up to the startup line. Returns the output and the address in that line.
    fn announced(&mut self) -> (String, SocketAddr) {
        let mut output = String::new();
        let mut reader = BufReader::with_capacity(1, self.0.stdout.as_mut().unwrap());
        loop {
            assert_ne!(reader.read_line(&mut output).unwrap(), 0, "{output}");
            if let Some((_, rest)) = output.split_once(" listening on ") {
                let address = rest.split(',').next().unwrap().parse().unwrap();
                return (output, address);
            }
        }
    }

    /// Shuts the broker down cleanly and returns the rest of its output.
    fn stop(&mut self) -> String {
        self.signal(libc::SIGTERM);
        let mut output = String::new();
        if let Some(stdout) = &mut self.0.stdout {
            stdout.read_to_string(&mut output).unwrap();
        }
        assert_eq!(self.0.wait().unwrap().code(), Some(0), "{output}");
        output
    }
}

const EXEC: &str = r#"exec "$@""#;

fn on<'a>(directory: &'a DataDirectories, address: &'a str) -> [&'a str; 4] {
    ["--listen", address, "--data-dir", directory.path().to_str().unwrap()]
}

#[test]
fn sighup_stops_cleanly() {
    let directory = DataDirectories::one();
    // The test itself may run under nohup.
    let script = r#"exec env --default-signal=HUP "$@""#;
    let mut broker = Spawned::by_shell(script, &on(&directory, "127.0.0.1:0"), Stdio::piped());
    broker.announced();
    broker.signal(libc::SIGHUP);
    assert_eq!(broker.0.wait().unwrap().code(), Some(0));
    assert!(has_clean_shutdown_marker(directory.path()));
}

#[test]
fn sighup_stays_ignored_under_nohup() {
    let directory = DataDirectories::one();
    let script = r#"trap '' HUP; exec "$@""#;
    let mut broker = Spawned::by_shell(script, &on(&directory, "127.0.0.1:0"), Stdio::piped());
    let (_, address) = broker.announced();
    broker.signal(libc::SIGHUP);
    assert!(responds(address));
    assert!(broker.stop().contains("SIGTERM"));
}

#[test]
fn signals_that_arrive_together_count_as_one() {
    let directory = DataDirectories::one();
    let mut process = Process::start(directory.path(), &[]);
    for signal in [libc::SIGSTOP, libc::SIGTERM, libc::SIGINT, libc::SIGCONT, libc::SIGTERM] {
        process.signal(signal);
    }
    assert_eq!(process.wait(), Some(0));
    assert!(has_clean_shutdown_marker(directory.path()));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn a_full_or_blocked_stdout_neither_stops_nor_blocks_the_broker() {
    let (_unread, mut blocked) = std::io::pipe().unwrap();
    rustix::io::ioctl_fionbio(&blocked, true).unwrap();
    while blocked.write(&[b'.'; 4096]).is_ok() {}
    rustix::io::ioctl_fionbio(&blocked, false).unwrap();
    let full = File::options().write(true).open("/dev/full").unwrap();
    for stdout in [Stdio::from(full), Stdio::from(blocked)] {
        let directory = DataDirectories::one();
        let address: SocketAddr = free_address().parse().unwrap();
        let mut broker = Spawned::by_shell(EXEC, &on(&directory, &address.to_string()), stdout);
        while TcpStream::connect(address).is_err() {
            assert_eq!(broker.0.try_wait().unwrap(), None);
        }
        assert!(responds(address));
        broker.stop();
        assert!(has_clean_shutdown_marker(directory.path()));
    }
}

#[test]
fn a_configuration_on_a_pipe_is_read_to_its_end() {
    let directory = DataDirectories::one();
    let arguments = [&on(&directory, "127.0.0.1:0")[..], &["--config", "/dev/stdin"]].concat();
    let mut broker = Spawned::by_shell(EXEC, &arguments, Stdio::piped());
    let comments = "# more than a pipe holds at once\n".repeat(5000);
    let text = format!("{comments}highwater.durability=os\nssl.client.auth=required\n");
    broker.0.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let output = broker.announced().0 + &broker.stop();
    assert!(output.contains("durability os"), "{output}");
    let is_warning = |line: &str| line.contains(" WARN ") && line.contains("ssl.client.auth");
    assert!(output.lines().any(is_warning), "{output}");
    let (code, text) = run_failing(&["config", "check", "--config", "/dev/zero"]);
    assert!(code == Some(2) && text.contains("larger than the limit"), "{text}");
}

#[test]
fn the_wildcard_listener_takes_both_families_and_limits_ipv4_clients_by_their_address() {
    let directory = DataDirectories::one();
    let limit = ["--set", "max.connections.per.ip.overrides=127.0.0.1:0"];
    let arguments = [&on(&directory, ":0")[..], &limit].concat();
    let mut broker = Spawned::by_shell(EXEC, &arguments, Stdio::piped());
    let port = broker.announced().1.port();
    if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
        assert!(responds((Ipv6Addr::LOCALHOST, port).into()));
    }
    let mut barred = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    assert_eq!(barred.read(&mut [0]).unwrap(), 0);
    let output = broker.stop();
    assert!(output.contains("127.0.0.1:") && !output.contains("::ffff"), "{output}");
}

fn string(text: &str) -> Vec<u8> {
    [&u16::try_from(text.len()).unwrap().to_be_bytes(), text.as_bytes()].concat()
}

/// Sends a request about the loggers of broker 1; returns the response from its error code on.
fn about_loggers(address: SocketAddr, key: u8, version: u8, rest: &[u8]) -> Vec<u8> {
    let header = [0, key, 0, version, 0, 0, 0, 7, 0xff, 0xff];
    let body = [&header[..], &[0, 0, 0, 1, 8], &string("1"), rest].concat();
    let mut stream = TcpStream::connect(address).unwrap();
    let length = u32::try_from(body.len()).unwrap().to_be_bytes();
    stream.write_all(&[&length[..], &body].concat()).unwrap();
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    response.split_off(12)
}

#[test]
fn the_root_log_level_changes_while_the_broker_runs() {
    const INVALID_CONFIG: u8 = 40;
    const INVALID_REQUEST: u8 = 42;
    let directory = DataDirectories::one();
    let mut broker = Spawned::by_shell(EXEC, &on(&directory, "127.0.0.1:0"), Stdio::piped());
    let (_, address) = broker.announced();
    let alter = |logger: &str, operation: u8, level: &str, validate_only: u8| {
        let config = [string(logger), vec![operation], string(level), vec![validate_only]];
        about_loggers(address, 44, 0, &[&[0, 0, 0, 1], &config.concat()[..]].concat())[1]
    };
    let has_level = |level: &str| {
        // Not read-only, and of the source DYNAMIC_BROKER_LOGGER_CONFIG.
        let entry = [string("root"), string(level), vec![0, 6]].concat();
        let described = about_loggers(address, 32, 1, &[0xff, 0xff, 0xff, 0xff, 0]);
        described.windows(entry.len()).any(|window| window == entry)
    };
    assert_eq!(alter("root", 0, "LOUD", 0), INVALID_CONFIG);
    assert_eq!(alter("kafka.none", 0, "DEBUG", 0), INVALID_CONFIG);
    assert_eq!(alter("root", 1, "", 0), INVALID_REQUEST);
    assert_eq!(alter("root", 0, "DEBUG", 1), 0);
    assert!(has_level("INFO"));
    assert_eq!(alter("root", 0, "DEBUG", 0), 0);
    assert!(has_level("DEBUG"));
    assert!(broker.stop().contains(" DEBUG "));
}

#[test]
fn each_administrative_change_is_in_the_audit_log_with_its_principal() {
    let directory = DataDirectories::one();
    let mut broker = Spawned::by_shell(EXEC, &on(&directory, "127.0.0.1:0"), Stdio::piped());
    let address = broker.announced().1.to_string();
    let changes = [
        ("topic create orders", "created a topic", "orders"),
        ("topic alter orders --set retention.ms=987654321", "changed configs", "Topic:orders"),
        (
            "group reset-offsets billing --topic orders --to-latest --execute",
            "set offsets",
            "billing",
        ),
        ("group delete billing", "deleted a group", "billing"),
        ("queue reset jobs --topic orders --to-latest --execute", "reset offsets", "jobs"),
        ("topic delete orders", "deleted a topic", "orders"),
    ];
    for (command, ..) in changes {
        let words: Vec<_> = command.split(' ').chain(["-b", &address]).collect();
        run_command(&words, "");
    }
    let log = broker.stop();
    let lines: Vec<_> = log.lines().filter(|line| line.contains("highwater::audit")).collect();
    assert_eq!(lines.len(), changes.len(), "{log}");
    for (line, (_, action, resource)) in lines.iter().zip(changes) {
        let fields = format!("principal=\"User:ANONYMOUS\" host=127.0.0.1 resource={resource:?}");
        assert!(line.contains(action) && line.contains(&fields), "{line}");
    }
    assert!(lines[1].contains("retention.ms") && !log.contains("987654321"), "{log}");
}
