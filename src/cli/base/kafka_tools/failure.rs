//! Why a tool failed, in the form that the Java tool reports it. Scripts match on these texts, for
//! example on `TopicExistsException`.

use std::fmt;
use std::io::{self, Write};

use highwater_env::{Clock, SystemClock};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::ClientError;

use crate::CommandError;
use crate::output::table::printable;

const ERRORS_PACKAGE: &str = "org.apache.kafka.common.errors";

#[derive(Debug)]
pub enum Failure {
    /// An invalid command line. The message and the list of options go to standard error.
    Usage(String),
    /// A message for standard error.
    Message(String),
    /// Each tool reports an exception in its own format.
    Thrown(Exception),
    /// The tool has already printed what is wrong.
    Reported,
    Output(io::Error),
}

/// The exception that the Java tool would throw.
#[derive(Clone, Debug)]
pub struct Exception {
    pub class: String,
    pub message: String,
}

impl Failure {
    pub fn usage(message: impl Into<String>) -> Self {
        Self::Usage(message.into())
    }

    /// Something that Kafka's tool can do and this one cannot.
    pub fn unsupported(what: &str) -> Self {
        Self::Message(format!(
            "{} is not supported by Highwater's version of this tool",
            printable(what)
        ))
    }

    pub fn illegal_argument(message: impl AsRef<str>) -> Self {
        Self::Thrown(Exception::new("java.lang.IllegalArgumentException", message.as_ref()))
    }
}

impl Exception {
    pub fn new(class: &str, message: &str) -> Self {
        Self { class: class.to_owned(), message: printable(message).into_owned() }
    }

    /// The exception for an error code, with its default message.
    pub fn of_code(code: ErrorCode) -> Self {
        Self::kafka(&class_stem(code), code.text())
    }

    /// One of Kafka's own exceptions, named without `Exception`.
    pub fn kafka(stem: &str, message: &str) -> Self {
        Self::new(&format!("{ERRORS_PACKAGE}.{stem}Exception"), message)
    }

    /// Whether the cluster could not be reached in time.
    pub fn is_timeout(&self) -> bool {
        self.class.ends_with(".TimeoutException")
    }

    /// The stack trace of a failed admin call, without its frames.
    pub fn execution_trace(&self) -> String {
        format!("java.util.concurrent.ExecutionException: {self}\nCaused by: {self}")
    }
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.message.as_str() {
            "" => f.write_str(&self.class),
            message => write!(f, "{}: {message}", self.class),
        }
    }
}

impl From<ClientError> for Exception {
    fn from(error: ClientError) -> Self {
        match &error {
            ClientError::Broker { code, message, .. } => {
                Self::kafka(&class_stem(*code), message.as_deref().unwrap_or(code.text()))
            }
            ClientError::Unsupported { .. } => {
                Self::kafka("UnsupportedVersion", &error.to_string())
            }
            ClientError::Connect { .. } if error.is_tls_failure() => {
                Self::kafka("SslAuthentication", &error.to_string())
            }
            // The Java clients retry all of these until their timeout.
            ClientError::Connect { .. }
            | ClientError::Io { .. }
            | ClientError::Closed { .. }
            | ClientError::Timeout { .. }
            | ClientError::Malformed { .. } => Self::kafka("Timeout", &error.to_string()),
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::Thrown(error.into())
    }
}

impl From<CommandError> for Failure {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Usage(text) | CommandError::Failed(text) => Self::Message(text),
            CommandError::Output(error) => Self::Output(error),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

/// Most exceptions are named after their error code (Kafka's `Errors`).
fn class_stem(code: ErrorCode) -> String {
    const IRREGULAR: [(ErrorCode, &str); 7] = [
        (ErrorCode::TopicAlreadyExists, "TopicExists"),
        (ErrorCode::InvalidConfig, "InvalidConfiguration"),
        (ErrorCode::NonEmptyGroup, "GroupNotEmpty"),
        (ErrorCode::RequestTimedOut, "Timeout"),
        (ErrorCode::CorruptMessage, "CorruptRecord"),
        (ErrorCode::MessageTooLarge, "RecordTooLarge"),
        (ErrorCode::RecordListTooLarge, "RecordBatchTooLarge"),
    ];
    if let Some((_, stem)) = IRREGULAR.iter().find(|(irregular, _)| *irregular == code) {
        return (*stem).to_owned();
    }
    let name = format!("{code:?}");
    let stem = ["Exception", "Failed", "Error"].iter().find_map(|end| name.strip_suffix(end));
    stem.unwrap_or(&name).to_owned()
}

/// Writes a line to standard error. If that fails, there is nowhere left to report it.
pub fn to_stderr(line: impl fmt::Display) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Writes a line in the layout of Kafka's `tools-log4j2.yaml`, in UTC.
pub fn log(level: &str, message: impl fmt::Display, logger: &str) {
    let now = jiff::Timestamp::from_millisecond(SystemClock::default().wall().get());
    let now = now.unwrap_or_default().strftime("%Y-%m-%d %H:%M:%S,%3f");
    to_stderr(format_args!("[{now}] {level} {message} ({logger})"));
}

/// Logs a warning that the Java tool does not have.
pub fn warn(message: &str) {
    log("WARN", printable(message), "highwater");
}
