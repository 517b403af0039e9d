//! The `highwater` binary: arguments, logging, runtime, signals and exit code.
//!
//! The exit code is 0 after a requested shutdown, 1 after a failure during startup, operation or
//! shutdown, and 2 for an invalid command line or configuration.

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Duration;

use highwater::app::{self, Running, StartArgs};
use highwater::cli::{AnyCommand, BrokerArguments, CommandLine};
use highwater::config::{BrokerSettings, Durability, Loaded};
use highwater::env::{self, Clock, Env};
use highwater::observe::{self, Logging};
use tokio::runtime::{self, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The exit code for an invalid command line or configuration.
const USAGE: u8 = 2;

/// A clean shutdown is abandoned after this time, and the next startup runs recovery.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// Signals within this time of the first are treated as duplicates, because `timeout` and some
/// supervisors signal both the process and its group.
const REPEATED_SIGNAL_GRACE: Duration = Duration::from_secs(1);

/// How long the broker waits for a write to standard output or standard error.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The stack size of each thread. The deepest call needs a few KiB, and only touched pages use
/// memory.
const STACK_BYTES: usize = 1024 * 1024;

/// Blocking threads exit after this idle time, so that an idle broker has none.
const BLOCKING_IDLE: Duration = Duration::from_secs(2);

fn main() -> ExitCode {
    let env = Env::system();
    let arguments = CommandLine::parse();
    let result = match arguments.command {
        Some(command) => run_command(command),
        None => run_broker(&env, &arguments.broker).or_else(|failure| {
            write_line(io::stderr, format!("highwater: {}", failure.text));
            Ok(ExitCode::from(failure.code))
        }),
    };
    match result {
        Ok(code) => code,
        Err(failure) => {
            // If writing to standard error fails, there is nowhere left to report it.
            let _ = writeln!(io::stderr(), "highwater: {}", failure.text);
            ExitCode::from(failure.code)
        }
    }
}

/// An error message and the exit code for it.
struct Failure {
    code: u8,
    text: String,
}

impl Failure {
    fn new(code: u8, error: impl ToString) -> Self {
        Self { code, text: error.to_string() }
    }
}

fn run_command(command: AnyCommand) -> Result<ExitCode, Failure> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let ran = command.run(&mut out).and_then(|()| Ok(out.flush()?));
    match ran {
        Err(error) if error.exit_code() != 0 => Err(Failure::new(error.exit_code(), error)),
        Ok(()) | Err(_) => Ok(ExitCode::SUCCESS),
    }
}

fn run_broker(env: &Env, arguments: &BrokerArguments) -> Result<ExitCode, Failure> {
    let loaded = arguments.load(env.files.as_ref()).map_err(|e| Failure::new(USAGE, e))?;
    let logging = start_logging(&loaded.settings)?;
    observe::log_panics();
    log_notes(&loaded);
    if let Err(error) = env::raise_descriptor_limit() {
        tracing::warn!(%error, "failed to raise the open file limit; continuing with the current limit");
    }
    let settings = app::within_memory_limit(loaded.settings, env::memory_limit());
    // This must run before threads are spawned, because each would get its own arena.
    env::tune_allocator(settings.memory_bytes);
    let runtime = runtime(&settings)
        .map_err(|e| Failure::new(1, format!("failed to start the async runtime: {e}")))?;
    let result = runtime.block_on(serve(env, settings));
    // Do not wait for tasks that have outlived the shutdown timeout.
    runtime.shutdown_background();
    drop(logging);
    result
}

/// `RUST_LOG` takes precedence over `highwater.log.level`.
fn start_logging(settings: &BrokerSettings) -> Result<Logging, Failure> {
    let (origin, filter) = match std::env::var("RUST_LOG") {
        Ok(filter) => ("RUST_LOG", filter),
        Err(_) => ("highwater.log.level", settings.log_level.clone()),
    };
    observe::start_logging(&filter).map_err(|e| Failure::new(USAGE, format!("{origin}: {e}")))
}

fn runtime(settings: &BrokerSettings) -> io::Result<Runtime> {
    runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name("highwater")
        .thread_stack_size(STACK_BYTES)
        .max_blocking_threads(app::blocking_threads_max(settings))
        .thread_keep_alive(BLOCKING_IDLE)
        .build()
}

fn log_notes(loaded: &Loaded) {
    for note in &loaded.notes {
        if note.is_warning() {
            tracing::warn!("{note}");
        } else {
            tracing::info!("{note}");
        }
    }
    for warning in loaded.warnings() {
        tracing::warn!("{warning}");
    }
}

/// Runs the broker until a signal or a fatal failure, then shuts it down.
async fn serve(env: &Env, settings: BrokerSettings) -> Result<ExitCode, Failure> {
    let failed = |e| Failure::new(1, e);
    // Install the handlers first, so that a signal during a long startup is not lost.
    let mut signals = Signals::new().map_err(|e| Failure::new(1, e))?;
    let durability = settings.topic_defaults.durability;
    let running = app::start(StartArgs { env: env.clone(), settings })
        .await
        .map_err(|e| failed(e.to_string()))?;
    announce(env, &running, durability);
    let code = tokio::select! {
        name = signals.next() => {
            tracing::info!(signal = name, "stopping");
            ExitCode::SUCCESS
        }
        () = running.failed() => ExitCode::FAILURE,
    };
    stop(&*env.clock, running, &mut signals).await.map(|()| code)
}

async fn stop(clock: &dyn Clock, running: Running, signals: &mut Signals) -> Result<(), Failure> {
    tokio::select! {
        stopped = running.stop() => {
            stopped.map_err(|e| Failure::new(1, format!("clean shutdown failed; the next startup will run recovery: {e}")))?;
            tracing::info!("stopped");
            Ok(())
        }
        name = signals.repeated(clock) => Err(Failure::new(1, format!("received {name} again; exiting without a clean shutdown"))),
        () = clock.sleep(SHUTDOWN_TIMEOUT) => {
            Err(Failure::new(1, format!("shutdown timed out after {SHUTDOWN_TIMEOUT:?}; exiting without a clean shutdown")))
        }
    }
}

/// Prints the startup line with the broker's addresses, regardless of the log level.
fn announce(env: &Env, running: &Running, durability: Durability) {
    let listed = |items: Vec<String>| items.join(", ");
    let settings = &running.broker().settings;
    let addresses = listed(running.addresses().iter().map(ToString::to_string).collect());
    let directories =
        listed(settings.log_dirs.iter().map(|path| path.display().to_string()).collect());
    let http =
        running.http_address().map(|address| format!(", http on {address}")).unwrap_or_default();
    let durability = match durability {
        Durability::Fsync => "fsync",
        Durability::Os => "os",
        Durability::Interval { .. } => "interval",
    };
    let version = env!("CARGO_PKG_VERSION");
    let ready_ms = env.clock.monotonic().as_millis();
    let line = format!(
        "highwater {version} listening on {addresses}{http}, data in {directories}, durability {durability}, ready in \
         {ready_ms} ms"
    );
    write_line(io::stdout, line);
}

/// Writes a line from a separate thread, so that a full, closed or unread stream can neither kill
/// the broker nor block signal handling.
fn write_line<W: Write + 'static>(stream: fn() -> W, line: String) {
    let write = move || drop(stream().write_all(format!("{line}\n").as_bytes()));
    let (done, finished) = mpsc::channel::<()>();
    let on_thread = write.clone();
    let spawned = env::spawn_thread("write-line", move || {
        on_thread();
        drop(done);
    });
    match spawned {
        Ok(_) => finished.recv_timeout(WRITE_TIMEOUT).unwrap_or(()),
        Err(_) => write(),
    }
}

/// The signals that stop the broker: SIGTERM, SIGINT and, as in Kafka, SIGHUP.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// `None` under `nohup`.
    hangup: Option<Signal>,
}

impl Signals {
    fn new() -> io::Result<Self> {
        let hangup = (!env::is_hangup_ignored()).then(|| signal(SignalKind::hangup()));
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: hangup.transpose()?,
        })
    }

    /// Waits for the next signal and returns its name. Cancel safe.
    async fn next(&mut self) -> &'static str {
        let hangup = self.hangup.as_mut();
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            Some(()) = async { hangup?.recv().await } => "SIGHUP",
        }
    }

    /// Waits for a second signal, which aborts the clean shutdown, and returns its name. SIGHUP
    /// does not count, because it only means that the terminal has closed.
    async fn repeated(&mut self, clock: &dyn Clock) -> &'static str {
        self.hangup = None;
        let duplicates = async {
            loop {
                self.next().await;
            }
        };
        let _: Result<(), _> = clock.timeout(REPEATED_SIGNAL_GRACE, duplicates).await;
        self.next().await
    }
}
