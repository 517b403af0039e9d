//! Runs a test in a process of its own, for tests that use process-wide state: a tracing
//! subscriber, a panic hook, allocator totals or a mount namespace.

use std::process::Command;

const ISOLATED: &str = "HIGHWATER_TEST_ISOLATED";

/// The full name of the calling test. The test harness names the test's thread after it.
pub fn current_test() -> String {
    std::thread::current().name().expect("called on the thread of a test").to_owned()
}

/// A command that runs only the calling test, in a new process.
pub fn rerun_current_test() -> Command {
    let mut command = Command::new(std::env::current_exe().expect("the path of the test binary"));
    command.args(["--exact", &current_test(), "--include-ignored", "--nocapture"]);
    command
}

/// Returns true in a process that runs only the calling test. In any other process it runs the
/// test in such a child, asserts that it passed, and returns false.
pub fn is_isolated() -> bool {
    if std::env::var_os(ISOLATED).is_some() {
        return true;
    }
    let output = rerun_current_test().env(ISOLATED, "1").output().expect("the test binary runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    print!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && stdout.contains(" 1 passed"), "failed in a child process");
    false
}
