//! Highwater: a Kafka-wire-compatible broker in one binary, with Kafka's own files on disk.
//!
//! | To run | Use |
//! |---|---|
//! | a throwaway broker in a test | [`testing::TestBroker`] |
//! | a throwaway cluster in a test | [`testing::TestCluster`] |
//! | a durable broker inside your program | [`app::EmbeddedBroker`] |
//!
//! ```
//! use highwater::testing::TestBroker;
//!
//! let broker = TestBroker::start();
//! println!("bootstrap.servers={}", broker.bootstrap_servers());
//! // Dropping the broker stops it and removes its data.
//! ```
//!
//! With `default-features = false` the library is built without the command line.
//! `ARCHITECTURE.md` describes the crates behind this one, which are internal.

#![warn(missing_docs)]

pub mod app {
    //! A durable broker inside another program. It brings its own runtime, and its calls block.

    #[doc(inline)]
    pub use highwater_app::{
        BrokerError, EmbeddedBroker, EmbeddedBrokerBuilder, StartError, Topic,
    };
}

pub mod env {
    //! The limits of the process that runs brokers.

    #[doc(inline)]
    pub use highwater_env::raise_descriptor_limit;
}

pub mod testing {
    //! Throwaway brokers and clusters for tests.
    //!
    //! [`TestBroker::start`] returns a real broker on a free loopback port, in a few milliseconds.
    //! Its data is in a temporary directory, is never synced, and is removed when the broker is
    //! dropped.
    //!
    //! ```
    //! use highwater::testing::TestBroker;
    //!
    //! let broker = TestBroker::builder().set("num.partitions", 3).topic("orders", 6).start()?;
    //! println!("bootstrap.servers={}", broker.bootstrap_servers());
    //! # Ok::<(), highwater::testing::BrokerError>(())
    //! ```
    //!
    //! A test can also [crash](TestBroker::crash) and [restart](TestBroker::restart) the broker,
    //! [advance its clock](TestCluster::advance_clock), [make requests fail](TestCluster::inject),
    //! and ask for [the requests](TestCluster::requests) and [a report](TestCluster::report).
    //! A [`TestCluster`] has several brokers, which can also be isolated or given other partitions.
    //!
    //! All calls block, and work inside or outside any Tokio runtime, because each broker runs on
    //! its own threads. A broker does not read environment variables other than `TMPDIR`, handle
    //! signals or install a logger. The first one raises the process's soft limit on open files to
    //! the hard limit.

    #[doc(inline)]
    pub use highwater_testing::{
        Action, BrokerError, BrokerState, ChaosReport, ClientSettings, ClusterBroker, ControlError,
        ErrorCode, Fault, FaultId, FaultStatus, Finding, FindingKind, GroupReport, Header,
        InvalidFault, NewRecord, Record, Report, Request, RequestFilter, RequestedPartition,
        TestBroker, TestBrokerBuilder, TestCluster, Timing, Topic,
    };
}

/// Runs the Rust examples of the manual as doc tests.
#[cfg(doctest)]
#[doc = include_str!("../docs/start/testing.md")]
struct Manual;
