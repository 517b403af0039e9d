//! A broker limited to 64 MiB under two hundred clients that overload it. It must throttle them,
//! survive, and lose nothing that it acknowledged.
//!
//! ```text
//! cargo test --release --test process overload:: -- --nocapture
//! HIGHWATER_OVERLOAD_ROUNDS=100 .ci/long-tests --release --test process overload:: -- --nocapture
//! ```
//!
//! If this process may create a control group (as root in most containers), the kernel enforces the
//! limit, page cache included. Otherwise the peak resident memory is compared with the limit.

mod amplification;
mod clients;
mod ledger;
mod limit;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clients::Clients;
use ledger::Ledger;
use limit::MemoryLimit;
use parking_lot::Mutex;

use crate::harness::{TIMEOUT, create_topic};
use crate::support::process::Process;
use crate::support::raw::Connection;
use crate::support::requests::produce_request;
use crate::support::tier::short_or_long;

const LIMIT_BYTES: u64 = 64 << 20;
/// The memory budget without a control group. Inside one, the broker derives its budget from the
/// limit.
const BUDGET: &str = "24MiB";
const PARTITIONS: i32 = 64;

/// Each test saturates the machine and uses the same control group, so they run one at a time.
static EXCLUSIVE: Mutex<()> = Mutex::new(());

fn start_within(limit: &MemoryLimit, directory: &Path) -> Process {
    println!("limit: {limit:?}");
    let mut variables = vec![("RUST_LOG", "error")];
    if limit.group().is_none() {
        variables.push(("HIGHWATER_MEMORY_BYTES", BUDGET));
    }
    Process::start_in_cgroup(directory, &variables, limit.group())
}

fn rounds() -> usize {
    let given = std::env::var("HIGHWATER_OVERLOAD_ROUNDS");
    given.map_or(1, |text| text.parse().expect("a number"))
}

#[test]
fn two_hundred_clients_cannot_kill_a_broker_in_64_mib_and_nothing_acknowledged_is_lost() {
    let _machine = EXCLUSIVE.lock();
    let directory = tempfile::tempdir().unwrap();
    let limit = MemoryLimit::new(LIMIT_BYTES);
    let mut broker = start_within(&limit, directory.path());
    let address = broker.address().to_string();
    for round in 0..rounds() {
        let topic = format!("overload-{round}");
        create_topic(&address, &topic, PARTITIONS);
        let ledger = Arc::new(Ledger::default());
        let clients = Clients::start(&address, &topic, &ledger);
        // The duration of the load, not a wait for an event.
        std::thread::sleep(Duration::from_secs(short_or_long(2, 8)));
        assert_eq!(
            broker.exit_status(),
            None,
            "round {round}: {}",
            limit.describe_usage(broker.id())
        );
        let retries = clients.stop();
        assert_eq!(
            broker.exit_status(),
            None,
            "round {round}: {}",
            limit.describe_usage(broker.id())
        );
        println!("round {round}: {retries}; {}", limit.describe_usage(broker.id()));
        ledger.assert_kept(&address, &topic, PARTITIONS);
        println!("round {round}: {ledger}");
        limit.assert_kept(broker.id());
        clients::delete_topic(&address, &topic);
    }
    broker.signal(libc::SIGTERM);
    assert_eq!(broker.wait(), Some(0), "a clean shutdown");
}

/// `benches/wall_time.rs` bounds the latency in the same situation.
#[test]
fn clients_that_read_nothing_or_send_a_byte_a_second_do_not_block_others() {
    let _machine = EXCLUSIVE.lock();
    let directory = tempfile::tempdir().unwrap();
    let mut broker = Process::start(directory.path(), &[("RUST_LOG", "error")]);
    let address = broker.address().to_string();
    create_topic(&address, "probe", 1);
    create_topic(&address, "silent", PARTITIONS);
    produce_single_records(&address);
    let silent = Clients::start_stalled(&address, "silent");
    produce_single_records(&address);
    println!("{}", silent.stop());
    produce_single_records(&address);
    broker.signal(libc::SIGTERM);
    assert_eq!(broker.wait(), Some(0), "a clean shutdown");
}

fn produce_single_records(address: &str) {
    let mut connection = Connection::open(address, TIMEOUT).unwrap();
    let request = produce_request("probe", 0, "a short value".into());
    for _ in 0..short_or_long(60, 300) {
        let response = connection.call(9, &request).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
}
