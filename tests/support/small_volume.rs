//! Real file systems that a test can fill: a small tmpfs in a private mount namespace and, where
//! available, a small ext4 on a loop device. The test re-executes itself inside each.

use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use super::isolation::current_test;

/// Passes the mount point to the child process.
const VOLUME: &str = "HIGHWATER_FULL_VOLUME";
/// Set this variable to let the test pass on a machine where no volume can be mounted.
const ALLOW_SKIP: &str = "HIGHWATER_WITHOUT_FULL_VOLUME";
const PASSED: &str = "the test has passed on this volume";
pub const VOLUME_BYTES: usize = 12 << 20;

/// The name, `unshare` flags and mount command of each kind of volume. In the command, `$0` is the
/// test binary and `$1` the mount point.
const MOUNT_METHODS: [(&str, &[&str], &str); 3] = [
    ("tmpfs", &["-rm"], "mount -t tmpfs -o size=12m none \"$1\""),
    ("tmpfs as root", &["-m"], "mount -t tmpfs -o size=12m none \"$1\""),
    (
        "ext4 on a loop device",
        &["-m"],
        "truncate -s 12M \"$1.img\" && mkfs.ext4 -q -F \"$1.img\" && mount -o loop \"$1.img\" \"$1\"",
    ),
];

/// Runs the current test again on each kind of volume. There it passes the mount point to `test`.
pub fn on_small_volumes(test: impl FnOnce(PathBuf)) {
    if let Some(volume) = std::env::var_os(VOLUME) {
        test(volume.into());
        return println!("{PASSED}");
    }
    let mut tested = Vec::new();
    for (name, flags, mount) in MOUNT_METHODS {
        // Do not test tmpfs twice when running as root.
        if name == "tmpfs as root" && tested.contains(&"tmpfs") {
            continue;
        }
        if !run(flags, mount, "true").status.success() {
            println!("no {name} on this machine");
            continue;
        }
        let test = format!("exec \"$0\" --exact {} --nocapture", current_test());
        let output = run(flags, mount, &test);
        let stdout = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{name}: {stdout}{errors}");
        assert!(stdout.contains(PASSED), "{name} was not tried: {stdout}");
        println!("tried on {name}");
        tested.push(name);
    }
    let accepted = std::env::var_os(ALLOW_SKIP).is_some();
    assert!(
        !tested.is_empty() || accepted,
        "cannot mount a small volume; set {ALLOW_SKIP} to accept"
    );
}

/// Runs a shell command in a namespace where the volume is mounted.
fn run(flags: &[&str], mount: &str, then: &str) -> std::process::Output {
    let directory = TempDir::new().unwrap();
    let at = directory.path().join("volume");
    std::fs::create_dir(&at).unwrap();
    let script = format!("{mount} >&2 && {then}");
    let mut command = Command::new("unshare");
    command.args(flags).args(["sh", "-c", &script]).arg(std::env::current_exe().unwrap()).arg(&at);
    command.env(VOLUME, &at).output().unwrap_or_else(|error| panic!("unshare: {error}"))
}
