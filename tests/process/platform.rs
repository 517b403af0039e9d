//! The choice between the native and the portable system calls (`.ci/portable`).

use highwater_env as env;
use highwater_env::{Disk, FileSystem};

use crate::support::data_directories::DataDirectories;
use crate::support::process::Process;

/// `.ci/portable` requires the line that this prints, so that it cannot pass on the native forms.
#[test]
fn the_test_process_and_its_brokers_use_the_selected_system_calls() {
    let is_portable = cfg!(debug_assertions)
        && std::env::var("PORTABLE_SYSCALLS").is_ok_and(|value| value == "1");
    assert_eq!(Disk.boot_id().is_none(), is_portable);
    assert_eq!(env::process_usage().resident_bytes.is_none(), is_portable);

    let directory = DataDirectories::one();
    let mut broker = Process::start(directory.path(), &[]);
    let locks = std::fs::read_to_string("/proc/locks").unwrap();
    let pid = broker.id().to_string();
    let is_its_flock =
        |lock: &str| lock.contains("FLOCK") && lock.split(' ').any(|word| word == pid);
    assert_eq!(locks.lines().any(is_its_flock), is_portable, "{locks}");
    assert!(Disk.probe_lock(&directory.path().join(".lock")).is_err());
    broker.signal(libc::SIGTERM);
    assert_eq!(broker.wait(), Some(0));
    println!("system calls: {}", if is_portable { "portable" } else { "native" });
}
