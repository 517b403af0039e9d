//! The metrics that the alert rules for clocks, disks, partitions and restarts depend on.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use highwater_app as app;
use highwater_app::{Running, StartArgs};
use highwater_env::{Env, ManualClock};
use highwater_types::Timestamp;

use crate::support::process::run_command;
use crate::support::serving::{serve_with, settings};

const HTTP: (&str, &str) = ("highwater.http.listen", "127.0.0.1:0");
const OFFLINE_PARTITIONS: &str = "kafka_controller_kafkacontroller_offlinepartitionscount";

/// Scrapes the broker and returns the value of one series.
fn scrape(running: &Running, series: &str) -> Option<f64> {
    let mut stream = TcpStream::connect(running.http_address().unwrap()).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

#[tokio::test(flavor = "multi_thread")]
async fn steps_of_the_wall_clock_are_counted_and_the_passing_of_time_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::new(Timestamp::new(1_800_000_000_000)));
    let env = Env { clock: clock.clone(), ..Env::system() };
    let settings = settings(directory.path(), &[HTTP]);
    let running = app::start(StartArgs { env, settings }).await.unwrap();
    let steps = || {
        [
            r#"highwater_clock_steps_total{direction="forward"}"#,
            r#"highwater_clock_steps_total{direction="backward"}"#,
            "highwater_clock_last_step_seconds",
        ]
        .map(|series| scrape(&running, series).unwrap())
    };

    clock.step_wall_ms(3_600_000);
    assert_eq!(steps(), [1.0, 0.0, 3600.0], "a step before the first scrape counts");
    clock.advance_ms(60_000);
    clock.step_wall_ms(-499);
    assert_eq!(steps(), [1.0, 0.0, 3600.0]);
    clock.step_wall_ms(-500);
    assert_eq!(steps(), [1.0, 1.0, -0.5]);
    assert_eq!(scrape(&running, "process_start_time_seconds"), Some(1_800_000_000.0));
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_space_of_a_log_directory_is_that_of_its_volume() {
    let parent = tempfile::tempdir().unwrap();
    let running = serve_with(&parent.path().join(r#"a"b"#), &[HTTP]).await;
    let labels = format!(r#"{{path="{}/a\"b"}}"#, parent.path().display());
    let capacity = scrape(&running, &format!("highwater_log_dir_capacity_bytes{labels}")).unwrap();
    let usable = scrape(&running, &format!("highwater_log_dir_usable_bytes{labels}")).unwrap();

    let volume = rustix::fs::statvfs(parent.path()).unwrap();
    assert_eq!(capacity, volume.f_blocks as f64 * volume.f_frsize as f64);
    assert!(0.0 < usable && usable < capacity, "{usable} of {capacity}");
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_are_offline_if_their_log_or_their_log_directory_is_lost() {
    let parent = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| parent.path().join(name));
    let both = format!("{},{}", first.display(), second.display());
    let start = async || serve_with(both.as_ref(), &[HTTP]).await;

    let running = start().await;
    let broker = running.addresses()[0].to_string();
    run_command(&["topic", "create", "t", "--partitions", "4", "--broker", &broker], "");
    for partition in ["0", "1", "2", "3"] {
        run_command(&["produce", "t", "--partition", partition, "--broker", &broker], "x\n");
    }
    assert_eq!(scrape(&running, OFFLINE_PARTITIONS), Some(0.0));
    running.stop().await.unwrap();

    let mut logs = (0..4).map(|index| first.join(format!("t-{index}")));
    std::fs::remove_dir_all(logs.find(|log| log.exists()).unwrap()).unwrap();
    let running = start().await;
    assert_eq!(scrape(&running, OFFLINE_PARTITIONS), Some(1.0));
    running.stop().await.unwrap();

    // The two partitions of the emptied directory have no leader and a failed log, and count once.
    std::fs::remove_dir_all(&second).unwrap();
    let running = start().await;
    assert_eq!(scrape(&running, OFFLINE_PARTITIONS), Some(3.0));
    running.stop().await.unwrap();
}
