//! Runs the `highwater` binary as a child process.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;

/// A running broker on a port of its own; killed when dropped.
pub struct Process {
    child: Child,
    first_line: String,
    address: SocketAddr,
}

/// The path of the `highwater` binary that was built with the running test or benchmark.
pub fn binary() -> &'static str {
    static PATH: OnceLock<String> = OnceLock::new();
    PATH.get_or_init(|| std::env::var("CARGO_BIN_EXE_highwater").unwrap_or_else(|_| find_binary()))
}

/// For a test binary that is started without Cargo, which is below the profile's output directory.
fn find_binary() -> String {
    let test = std::env::current_exe().expect("the path of the test binary");
    let mut candidates = test.ancestors().map(|directory| directory.join("highwater"));
    let found = candidates.find(|path| path.is_file()).expect("the binary is built");
    found.display().to_string()
}

/// Returns a command for the binary that does not inherit settings from the environment.
pub fn command() -> Command {
    command_of(binary())
}

pub fn command_of(program: &str) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars() {
        if ["KAFKA_", "HIGHWATER_", "OTEL_"].iter().any(|prefix| name.starts_with(prefix))
            || name == "RUST_LOG"
        {
            command.env_remove(name);
        }
    }
    command
}

/// Returns a command that runs the binary under `limit`, a shell command such as `ulimit -n 64`.
pub fn limited_command(limit: &str) -> Command {
    let mut shell = command_of("sh");
    shell.args(["-c", &format!("{limit}; exec \"$0\" \"$@\""), binary()]);
    // librdkafka creates its pipes without O_CLOEXEC. The child would inherit those of concurrent
    // tests, and they would count against its limit.
    // SAFETY: the hook makes one system call, which is async-signal-safe.
    #[cfg(target_os = "linux")]
    unsafe {
        std::os::unix::process::CommandExt::pre_exec(&mut shell, || {
            libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_CLOEXEC);
            Ok(())
        });
    }
    shell
}

impl Process {
    /// Starts a broker on `directory` and waits for its startup line.
    pub fn start(directory: &Path, variables: &[(&str, &str)]) -> Self {
        Self::start_as(command(), directory, variables)
    }

    /// Like [`Process::start`], with a limit on open file descriptors.
    pub fn start_with_descriptors(directory: &Path, most: u32) -> Self {
        let shell = limited_command(&format!("ulimit -n {most}"));
        Self::start_as(shell, directory, &[("RUST_LOG", "error")])
    }

    /// Like [`Process::start`], with a limit on the address space.
    pub fn start_with_address_space(
        directory: &Path,
        variables: &[(&str, &str)],
        most_kib: u64,
    ) -> Self {
        let shell = limited_command(&format!("ulimit -v {most_kib}"));
        Self::start_as(shell, directory, variables)
    }

    /// Like [`Process::start`], in a control group if one is given.
    pub fn start_in_cgroup(
        directory: &Path,
        variables: &[(&str, &str)],
        group: Option<&Path>,
    ) -> Self {
        let Some(group) = group else { return Self::start_as(command(), directory, variables) };
        let enter = format!("echo $$ > {}/cgroup.procs; exec \"$0\" \"$@\"", group.display());
        let mut shell = command_of("sh");
        shell.args(["-c", &enter, binary()]);
        Self::start_as(shell, directory, variables)
    }

    /// Like [`Process::start`], on the given address.
    pub fn start_on(directory: &Path, address: &str) -> Self {
        Self::spawn(command(), directory, &[("RUST_LOG", "error")], address)
    }

    /// Starts a broker with `KEY=VALUE` settings, and returns at once, so that a test can also kill
    /// it during its startup. Its standard output is discarded.
    pub fn launch(directory: &Path, address: &str, settings: &[String]) -> Self {
        let child = command()
            .args(["--listen", address, "--data-dir"])
            .arg(directory)
            .args(settings.iter().flat_map(|setting| ["--set", setting]))
            .env("RUST_LOG", "warn")
            .stdout(Stdio::null())
            .spawn()
            .expect("the binary starts");
        Self {
            child,
            first_line: String::new(),
            address: address.parse().expect("a socket address"),
        }
    }

    fn start_as(command: Command, directory: &Path, variables: &[(&str, &str)]) -> Self {
        Self::spawn(command, directory, variables, "127.0.0.1:0")
    }

    fn spawn(
        mut command: Command,
        directory: &Path,
        variables: &[(&str, &str)],
        address: &str,
    ) -> Self {
        let mut child = command
            .args(["--listen", address, "--data-dir"])
            .arg(directory)
            .envs(variables.iter().copied())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the binary starts");
        let mut out = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut first_line = String::new();
        out.read_line(&mut first_line).expect("the broker prints its startup line");
        child.stdout = Some(out.into_inner());
        let first_line = first_line.trim_end().to_owned();
        let address = first_line
            .split_once("listening on ")
            .and_then(|(_, rest)| rest.split(',').next()?.parse().ok())
            .unwrap_or_else(|| panic!("no address in `{first_line}`"));
        Self { child, first_line, address }
    }

    pub fn kill(&mut self) {
        self.child.kill().expect("SIGKILL");
        self.wait();
    }

    /// Shuts the broker down cleanly.
    pub fn stop(&mut self) {
        self.signal(libc::SIGTERM);
        assert_eq!(self.wait(), Some(0), "a clean shutdown");
    }

    pub fn assert_alive(&mut self, round: u64) {
        let ended = self.exit_status();
        assert!(ended.is_none(), "the broker exited unexpectedly in round {round}: {ended:?}");
    }

    /// Shuts the broker down cleanly, and returns what it has logged since its startup line.
    pub fn stop_and_read_log(&mut self) -> String {
        self.signal(libc::SIGTERM);
        let out = self.child.stdout.as_mut().expect("it is piped");
        let log = std::io::read_to_string(out).expect("the log is UTF-8");
        assert_eq!(self.wait(), Some(0), "{log}");
        log
    }

    pub fn first_line(&self) -> &str {
        &self.first_line
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: i32) {
        let pid = i32::try_from(self.child.id()).expect("a process id is a small number");
        // SAFETY: signals a child that has not been reaped yet.
        assert_eq!(unsafe { libc::kill(pid, signal) }, 0);
    }

    /// Sends SIGTERM until the process exits, and returns its exit code. One repeated signal is not
    /// enough: the broker treats signals within a second of the first as duplicates.
    pub fn terminate_repeatedly(&mut self) -> Option<i32> {
        while self.exit_status().is_none() {
            self.signal(libc::SIGTERM);
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        self.wait()
    }

    /// Returns the exit status if the process has exited.
    pub fn exit_status(&mut self) -> Option<std::process::ExitStatus> {
        self.child.try_wait().expect("it is our child")
    }

    /// Waits for the exit code, which is `None` if a signal killed the process.
    pub fn wait(&mut self) -> Option<i32> {
        self.child.wait().expect("it is our child").code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails harmlessly if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a command that must succeed, and returns its standard output.
pub fn run_command(arguments: &[&str], input: &str) -> String {
    let output = run_on(arguments, input, Stdio::inherit());
    assert!(output.status.success(), "{arguments:?}: {}", output.status);
    String::from_utf8(output.stdout).expect("text")
}

/// Runs a command that must fail on `input`, and returns its standard error.
pub fn run_failing_on(arguments: &[&str], input: &str) -> String {
    let output = run_on(arguments, input, Stdio::piped());
    assert!(!output.status.success(), "{arguments:?} succeeded");
    String::from_utf8(output.stderr).expect("text")
}

fn run_on(arguments: &[&str], input: &str, stderr: Stdio) -> std::process::Output {
    let mut command = command();
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr);
    let mut child = command.spawn().expect("the binary starts");
    let mut stdin = child.stdin.take().expect("it is piped");
    stdin.write_all(input.as_bytes()).expect("it reads");
    drop(stdin);
    child.wait_with_output().expect("it is our child")
}

/// Runs a command that is expected to fail, and returns its exit code and standard error.
pub fn run_failing(arguments: &[&str]) -> (Option<i32>, String) {
    run_failing_with(arguments, &[])
}

/// Like [`run_failing`], with environment variables.
pub fn run_failing_with(arguments: &[&str], variables: &[(&str, &str)]) -> (Option<i32>, String) {
    let mut command = command();
    let output = command.args(arguments).envs(variables.iter().copied()).output().expect("it runs");
    (output.status.code(), String::from_utf8(output.stderr).expect("text"))
}
