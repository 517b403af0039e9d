//! Loads a broker with raw, pre-encoded requests, so that it measures the broker and not a client
//! library.
//!
//! ```text
//! cargo build --release
//! cargo run --release --example load -- raw --size 1024 --partitions 6 --connections 4
//! cargo run --release --example load -- single --durability fsync
//! cargo run --release --example load -- rate --broker HOST:PORT --pid PID
//! cargo run --release --example load -- start --broker 127.0.0.1:9092 --command "PROGRAM"
//! ```
//!
//! When the load generator and the broker share cores, compare broker CPU per record and not
//! records per second. Every case that produces checks that all acknowledged records were stored.
//! `benches/compare` runs these cases on two brokers in turn.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    missing_docs,
    reason = "a standalone program that uses real clocks, threads and standard output"
)]

mod bare;
mod batches;
mod broker;
mod client;
mod connections;
mod fetcher;
mod first_records;
mod groups;
mod machine;
mod open_loop;
mod partitions;
mod raw;
#[path = "../../tests/support/raw/mod.rs"]
#[allow(dead_code, reason = "shared with the tests")]
mod raw_client;
mod reading;
mod repeated;
mod report;
mod single;
mod start;
mod topics;
mod transactions;
mod wire;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};

use broker::Target;
use report::Report;

/// Loads a broker with raw, pre-encoded requests and reports throughput, latency and CPU time.
#[derive(Parser)]
struct Options {
    #[command(flatten)]
    broker_options: BrokerOptions,
    #[command(flatten)]
    how: RunOptions,
    #[command(subcommand)]
    case: Case,
}

/// The broker: a running one, one that `--command` starts, or else Highwater on an empty directory.
#[derive(Args)]
struct BrokerOptions {
    /// Address of the broker.
    #[arg(long, global = true)]
    broker: Option<String>,
    /// Process id of a running broker, for reading its CPU time and memory.
    #[arg(long, global = true)]
    pid: Option<i32>,
    /// Command line that starts the broker, with arguments separated by spaces.
    #[arg(long, global = true)]
    command: Option<String>,
    /// The Highwater binary to start.
    #[arg(long, global = true, default_value = "target/release/highwater")]
    binary: PathBuf,
    /// Parent of the broker's temporary data directory; defaults to the system's.
    #[arg(long, global = true)]
    directory: Option<PathBuf>,
    /// Value of highwater.durability: os or fsync.
    #[arg(long, global = true, default_value = "os")]
    durability: String,
}

#[derive(Args)]
struct RunOptions {
    /// Duration of the load in seconds.
    #[arg(long, global = true, default_value_t = 3.0)]
    seconds: f64,
    /// TCP maximum segment size. 0 uses the route's, which is 64 KiB on loopback and 1448 on
    /// Ethernet.
    #[arg(long, global = true, default_value_t = 0)]
    segment_bytes: u32,
    /// Print the result as one line of JSON.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Subcommand)]
enum Case {
    /// Pre-encoded Produce requests at maximum throughput, read back afterwards.
    Raw(raw::Load),
    /// One record in flight.
    Single(single::Load),
    /// Open loop: one burst each millisecond regardless of responses. Latency counts from the due
    /// time.
    Rate(open_loop::Load),
    /// Reads a topic from its beginning.
    CatchUp(reading::CatchUp),
    /// Readers at the end of a topic that grows at a fixed rate.
    Tail(reading::Tail),
    /// A librdkafka producer.
    Client(client::Load),
    /// Idle connections, and their effect on a producer.
    Idle(connections::Load),
    /// Many partitions: create, fill, stop, start, kill, start.
    Partitions(partitions::Load),
    /// Many partitions: create them and write the first record to each, without restarts.
    NewPartitions(partitions::Load),
    /// An exact number of identical Produce and Fetch requests, one at a time.
    Repeated(repeated::Load),
    /// Time until the member of a new group receives its first record.
    FirstRecords,
    /// Startup time, and memory and CPU time when idle.
    Start,
    /// A mix of loads that warms up a JIT compiler.
    Warm,
    /// 20,000 commits a second.
    Commits,
    /// 1,000 members of one group.
    Members,
    /// 1,000 groups of one member.
    Groups,
    /// Transactions of version 2 (KIP-890), 1,000 a second.
    Transactions,
    /// Transactions of version 1, 1,000 a second.
    Transactions1,
    /// Disk and loopback latency without a broker.
    Machine,
}

fn main() -> ExitCode {
    let options = Options::parse();
    match run(&options) {
        Ok(report) if options.how.json => println!("{}", report.json()),
        Ok(report) => println!("{report}"),
        Err(error) => {
            eprintln_error(&error);
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

#[allow(clippy::print_stderr, reason = "errors do not belong on standard output")]
fn eprintln_error(error: &io::Error) {
    eprintln!("{error}");
}

fn run(options: &Options) -> io::Result<Report> {
    let seconds = options.how.seconds;
    wire::set_segment_bytes(options.how.segment_bytes);
    match &options.case {
        Case::Machine => return machine::measure(options.broker_options.directory.as_deref()),
        Case::Start => return start::start(Target::to_start(&options.broker_options)?),
        Case::Partitions(load) => {
            let mut target = Target::to_start(&options.broker_options)?;
            target.start_again()?;
            return load.run(&mut target);
        }
        _ => {}
    }
    let target = Target::of(&options.broker_options)?;
    let directory = options.broker_options.directory.as_deref();
    match &options.case {
        Case::Raw(load) => load.run(&target, seconds, directory),
        Case::Single(load) => load.run(&target, seconds, directory),
        Case::Rate(load) => load.run(&target, seconds, directory),
        Case::CatchUp(load) => load.run(&target),
        Case::Tail(load) => load.run(&target, seconds),
        Case::Client(load) => load.run(&target, seconds),
        Case::Idle(load) => load.run(&target, seconds),
        Case::NewPartitions(load) => load.create_and_write(&target),
        Case::Repeated(load) => load.run(&target),
        Case::FirstRecords => first_records::first_records(&target),
        Case::Warm => raw::warm(&target, seconds),
        Case::Commits => groups::commits(&target, seconds as u64),
        Case::Members => groups::members(&target, seconds as u64),
        Case::Groups => groups::single_member_groups(&target, seconds as u64),
        Case::Transactions => {
            transactions::transactions(&target, seconds as u64, transactions::Version::V2)
        }
        Case::Transactions1 => {
            transactions::transactions(&target, seconds as u64, transactions::Version::V1)
        }
        Case::Start | Case::Partitions(_) | Case::Machine => Ok(Report::default()),
    }
}
