//! The server process: startup, shutdown, startup errors and crashes.

mod monitoring;
mod operation;
mod systemd;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use highwater_app as app;
use highwater_app::StartArgs;
use highwater_config::{BrokerSettings, Sources, load};
use highwater_env::Env;

use crate::support::data_directories::DataDirectories;
use crate::support::process;
use crate::support::process::{Process, run_command, run_failing};

const CLEAN_SHUTDOWN_MARKER: &str = ".kafka_cleanshutdown";

/// ApiVersions v0 with correlation id 7.
const API_VERSIONS_REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff];

fn responds(address: SocketAddr) -> bool {
    gets_response(&mut TcpStream::connect(address).expect("the listener accepts"))
}

/// Sends ApiVersions and reads the whole response.
fn gets_response(stream: &mut TcpStream) -> bool {
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    stream.write_all(&API_VERSIONS_REQUEST).unwrap();
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).unwrap();
    response.starts_with(&[0, 0, 0, 7, 0, 0])
}

fn has_clean_shutdown_marker(directory: &Path) -> bool {
    directory.join(CLEAN_SHUTDOWN_MARKER).exists()
}

/// Starts a broker in this process.
async fn start(directory: &DataDirectories, http: &str) -> app::Running {
    let flag = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    let flags = vec![
        flag("listeners", "PLAINTEXT://127.0.0.1:0"),
        flag("log.dirs", directory.path().to_str().unwrap()),
        flag("highwater.http.listen", http),
    ];
    let settings = load(Sources { flags, ..Sources::default() }).unwrap().settings;
    app::start(StartArgs { env: Env::system(), settings }).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_starts_serves_and_stops_inside_a_process() {
    let directory = DataDirectories::one();
    for _ in 0..2 {
        let running = start(&directory, "").await;
        let [address] = running.addresses()[..] else { panic!("{:?}", running.addresses()) };
        assert_ne!(address.port(), 0);
        assert!(tokio::task::spawn_blocking(move || responds(address)).await.unwrap());
        assert!(
            !has_clean_shutdown_marker(directory.path()),
            "a running broker has no clean shutdown marker"
        );
        running.stop().await.unwrap();
        assert!(has_clean_shutdown_marker(directory.path()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_http_port_serves_probes_and_metrics() {
    let directory = DataDirectories::one();
    let running = start(&directory, "127.0.0.1:0").await;
    let kafka = running.addresses()[0];
    let http = running.http_address().unwrap();
    let responses = tokio::task::spawn_blocking(move || {
        assert!(responds(kafka));
        ["/healthz", "/readyz", "/metrics", "/nothing"].map(|path| get(http, path))
    });
    let [health, ready, metrics, nothing] = responses.await.unwrap();
    assert!(
        health.starts_with("HTTP/1.1 200 OK\r\n") && health.ends_with("\r\n\r\nok\n"),
        "{health}"
    );
    assert!(ready.starts_with("HTTP/1.1 200 OK\r\n"), "{ready}");
    assert!(metrics.contains("content-type: text/plain; version=0.0.4"), "{metrics}");
    assert!(
        metrics.contains("\nhighwater_requests_total{api=\"ApiVersions\",version="),
        "{metrics}"
    );
    assert!(metrics.contains("\nkafka_brokers 1\n"), "{metrics}");
    assert!(nothing.starts_with("HTTP/1.1 404 Not Found\r\n"), "{nothing}");
    running.stop().await.unwrap();
}

pub(crate) fn get(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn the_startup_line_reports_address_directory_and_durability() {
    let directory = DataDirectories::one();
    let process = Process::start(directory.path(), &[]);
    let line = process.first_line();
    let expected = format!(
        "highwater {} listening on {}, data in {}, durability fsync, ready in ",
        env!("CARGO_PKG_VERSION"),
        process.address(),
        directory.path().display()
    );
    assert!(line.starts_with(&expected) && line.ends_with(" ms"), "{line}");
}

#[test]
fn sigterm_exits_with_0_and_writes_the_clean_shutdown_marker() {
    let directory = DataDirectories::one();
    let mut process = Process::start(directory.path(), &[]);
    assert!(responds(process.address()));
    process.signal(libc::SIGTERM);
    assert_eq!(process.wait(), Some(0));
    assert!(has_clean_shutdown_marker(directory.path()));
}

#[test]
fn a_second_signal_abandons_the_clean_shutdown() {
    let directory = DataDirectories::one();
    let mut process = Process::start(directory.path(), &[]);
    // A response that has begun, and is not read to its end, delays the shutdown.
    let mut stream = TcpStream::connect(process.address()).unwrap();
    stream.write_all(&request_beyond_socket_buffers()).unwrap();
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    assert!(u32::from_be_bytes(length) > 12_000_000);
    process.signal(libc::SIGTERM);
    // The listener closes when the first signal has been handled.
    while TcpStream::connect(process.address()).is_ok() {}
    assert_eq!(process.terminate_repeatedly(), Some(1));
    assert!(!has_clean_shutdown_marker(directory.path()));
    drop(stream);
}

/// Metadata v1 for 400 invalid names of 32,000 bytes, which the response repeats.
fn request_beyond_socket_buffers() -> Vec<u8> {
    let mut request = vec![0, 3, 0, 1, 0, 0, 0, 7, 0xff, 0xff];
    request.extend(400_u32.to_be_bytes());
    for number in 0..400 {
        request.extend(32_000_u16.to_be_bytes());
        request.extend(format!("{number:032000}").bytes());
    }
    [&(request.len() as u32).to_be_bytes()[..], &request].concat()
}

/// With so few descriptors, `accept` fails before the broker reaches its connection limit.
#[test]
fn too_few_descriptors_delay_connections_and_nothing_else() {
    let directory = DataDirectories::one();
    let process = Process::start_with_descriptors(directory.path(), 24);
    let connect = || TcpStream::connect(process.address()).expect("the listen backlog is not full");
    let mut served: Vec<TcpStream> = (0..5).map(|_| connect()).collect();
    assert!(served.iter_mut().all(gets_response));
    let mut waiting: Vec<TcpStream> = (0..20).map(|_| connect()).collect();
    for _ in 0..3 {
        assert!(served.iter_mut().all(gets_response), "accepted connections are still served");
    }
    drop(served);
    // Each waiting connection is accepted when an earlier one closes.
    for mut stream in waiting.drain(..) {
        assert!(gets_response(&mut stream));
    }
}

/// Connections get half of the descriptors, so a topic can be created and written at the connection
/// limit.
#[test]
fn connections_leave_descriptors_to_the_logs() {
    let directory = DataDirectories::one();
    let process = Process::start_with_descriptors(directory.path(), 64);
    let address = process.address().to_string();
    let connect = || TcpStream::connect(process.address()).expect("the listen backlog is not full");
    let mut taken: Vec<TcpStream> = (0..32).map(|_| connect()).collect();
    assert!(taken.iter_mut().all(gets_response));
    let mut waiting = connect();
    taken.pop();
    assert!(gets_response(&mut waiting), "accepted after another connection closed");
    // Each command needs one connection.
    taken.pop();
    let output =
        run_command(&["topic", "create", "t", "--partitions", "3", "--broker", &address], "");
    assert_eq!(output, "created t\n");
    let output = run_command(&["produce", "t", "--broker", &address], "a\nb\nc\nd\n");
    assert_eq!(output, "4 records to t\n");
}

#[test]
fn more_partitions_and_segments_than_descriptors_are_recovered_and_stopped_cleanly() {
    let directory = DataDirectories::one();
    let mut process = Process::start(directory.path(), &[]);
    let run = |process: &Process, words: &str, input: &str| {
        let words = format!("{words} --broker {}", process.address());
        run_command(&words.split(' ').collect::<Vec<_>>(), input)
    };
    run(&process, "topic create wide --partitions 70", "");
    run(&process, "topic create long --partitions 1 --set segment.ms=1", "");
    for number in 0..70 {
        run(&process, &format!("produce wide --partition {number}"), "a\n");
        run(&process, "produce long", "a\n");
    }
    process.signal(libc::SIGKILL);
    process.wait();
    let mut process = Process::start_with_descriptors(directory.path(), 80);
    for topic in ["long", "wide"] {
        // This queries the log end offset of every partition.
        run(&process, &format!("topic describe {topic}"), "");
    }
    process.signal(libc::SIGTERM);
    assert_eq!(process.wait(), Some(0));
    assert!(has_clean_shutdown_marker(directory.path()));
}

#[test]
fn more_partitions_than_descriptors_are_written_to_at_once() {
    let directory = DataDirectories::one();
    let mut process = Process::start_with_descriptors(directory.path(), 64);
    let address = process.address().to_string();
    run_command(&["topic", "create", "wide", "--partitions", "150", "--broker", &address], "");
    let keyed: String = (0..1_000).map(|key| format!("{key}:value\n")).collect();
    run_command(&["produce", "wide", "--key-separator", ":", "--broker", &address], &keyed);
    let written = (0..150).filter(|index| directory.path().join(format!("wide-{index}")).exists());
    assert!(written.count() > 128, "the keys are spread over twice as many partitions");
    process.signal(libc::SIGTERM);
    assert_eq!(process.wait(), Some(0));
    assert!(has_clean_shutdown_marker(directory.path()));
}

#[test]
fn a_failed_shutdown_exits_with_1() {
    for in_the_way in ["t-0/00000000000000000001.snapshot", ".kafka_cleanshutdown.tmp"] {
        let directory = tempfile::tempdir().unwrap();
        let mut process = Process::start(directory.path(), &[]);
        let address = process.address().to_string();
        run_command(&["topic", "create", "t", "--broker", &address], "");
        run_command(&["produce", "t", "--broker", &address], "a\n");
        std::fs::create_dir(directory.path().join(in_the_way)).unwrap();
        process.signal(libc::SIGTERM);
        assert_eq!(process.wait(), Some(1), "{in_the_way}");
        assert!(!has_clean_shutdown_marker(directory.path()), "{in_the_way}");
    }
}

#[test]
fn a_killed_broker_starts_again_and_serves() {
    let directory = DataDirectories::one();
    let mut process = Process::start(directory.path(), &[]);
    process.signal(libc::SIGKILL);
    assert_eq!(process.wait(), None, "the signal killed it");
    assert!(!has_clean_shutdown_marker(directory.path()));
    let process = Process::start(directory.path(), &[]);
    assert!(responds(process.address()));
}

#[test]
fn a_second_process_on_the_same_directory_is_refused_with_the_reason() {
    let directory = DataDirectories::one();
    let process = Process::start(directory.path(), &[]);
    let (code, text) =
        run_failing(&["--listen", "127.0.0.1:0", "--data-dir", directory.path().to_str().unwrap()]);
    assert_eq!(code, Some(1), "{text}");
    let lock = directory.path().join(".lock");
    assert!(text.contains("another process") && text.contains(lock.to_str().unwrap()), "{text}");
    // The random name of the directory may spell anything.
    let text = text.replace(directory.path().to_str().unwrap(), "DIR");
    assert!(text.contains(&process.id().to_string()) || !text.contains("pid"), "{text}");
    assert!(responds(process.address()), "the first broker keeps running");
}

#[test]
fn a_taken_port_is_refused_with_the_address() {
    let directories = [DataDirectories::one(), DataDirectories::one()];
    let process = Process::start(directories[0].path(), &[]);
    let address = process.address().to_string();
    let (code, text) =
        run_failing(&["--listen", &address, "--data-dir", directories[1].path().to_str().unwrap()]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains(&address) && text.contains("in use"), "{text}");
}

#[test]
fn a_taken_http_port_fails_the_startup_before_any_data_is_written() {
    let directories = [DataDirectories::one(), DataDirectories::one()];
    let process = Process::start(directories[0].path(), &[]);
    let address = process.address().to_string();
    let data = directories[1].path().to_str().unwrap();
    let (code, text) =
        run_failing(&["--listen", "127.0.0.1:0", "--data-dir", data, "--http", &address]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains(&format!("the HTTP port {address} cannot be bound")), "{text}");
    assert!(!directories[1].path().join("meta.properties").exists());
}

#[test]
fn an_invalid_configuration_exits_with_2_and_names_file_and_line() {
    let directory = DataDirectories::one();
    let file = directory.path().join("server.properties");
    std::fs::write(&file, "# a file\nnum.partitions=many\n").unwrap();
    let (code, text) = run_failing(&["--config", file.to_str().unwrap()]);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains(&format!("{} line 2: num.partitions", file.display())), "{text}");
    for arguments in
        [&["--set", "num.partition=3"][..], &["--config", "/nowhere"], &["--frobnicate"]]
    {
        assert_eq!(run_failing(arguments).0, Some(2), "{arguments:?}");
    }
}

#[test]
fn a_setting_comes_from_the_environment_unless_a_flag_says_otherwise() {
    let directory = DataDirectories::one();
    let variables = [("KAFKA_NUM_PARTITIONS", "0")];
    let (code, text) = process::run_failing_with(&[], &variables);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("environment variable KAFKA_NUM_PARTITIONS"), "{text}");
    let process = Process::start(directory.path(), &[("HIGHWATER_DURABILITY", "os")]);
    assert!(process.first_line().contains("durability os"), "{}", process.first_line());
}

#[test]
fn a_small_container_bounds_sockets_and_threads_whatever_the_budget() {
    let within = |budget_mib: usize, limit_mib: Option<u64>| {
        let settings = BrokerSettings {
            memory_bytes: budget_mib << 20,
            socket_receive_buffer_bytes: -1,
            ..BrokerSettings::default()
        };
        app::within_memory_limit(settings, limit_mib.map(|mib| mib << 20))
    };
    for budget_mib in [16, 256] {
        let small = within(budget_mib, Some(64));
        assert_eq!(small.socket_receive_buffer_bytes, 102_400, "Kafka's default");
        assert!(small.memory_bytes <= 32 << 20 && app::blocking_threads_max(&small) <= 16);
        for limit_mib in [Some(4096), None] {
            let roomy = within(budget_mib, limit_mib);
            assert_eq!(
                (roomy.socket_receive_buffer_bytes, roomy.memory_bytes),
                (-1, budget_mib << 20)
            );
        }
    }
}
