//! The connections to the primary among some PostgreSQL servers. Each has one statement at a time.
//!
//! A statement is never cancelled, because a cancelled wait for the standby reports success.
//! Dropping its future closes the connection instead.

use std::error::Error as _;
use std::future::poll_fn;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use highwater_config::{PostgresUrl, SslMode, WalStoreSettings};
use highwater_env::{self as env, Clock};
use highwater_security::tls::{ClientTls, system_authorities};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{AsyncMessage, Client, Config, NoTls, Row};
use tokio_rustls::TlsConnector;

use super::postgres::column;
use crate::remote::StoreError;
use crate::remote::connector::read_authorities;
use crate::remote::objects::within;
use crate::remote::wal_names::IN_FLIGHT_MAX;

/// For one server, including the login.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const IDLE_MAX: usize = IN_FLIGHT_MAX as usize + 2;
/// The message SSLRequest of PostgreSQL's protocol.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];

/// A backend that waits for a standby or a lock outlives its connection, so further statements
/// would only use up the server's connections.
const DESCRIBE_ROLE: &str = "
    SELECT pg_is_in_recovery(), EXISTS (
        SELECT FROM pg_stat_activity
        WHERE (wait_event = 'SyncRep' OR wait_event_type = 'Lock' AND application_name = 'highwater')
            AND datname = current_database() AND clock_timestamp() - query_start > interval '2 s')";

type Values<'a> = &'a [(&'a (dyn ToSql + Sync), Type)];

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

#[derive(Debug)]
pub(super) struct Connections {
    servers: Vec<(String, u16)>,
    login: Config,
    tls: Option<Arc<rustls::ClientConfig>>,
    clock: Arc<dyn Clock>,
    /// The server that is tried first, modulo their number.
    preferred: AtomicUsize,
    idle: Mutex<Vec<Connection>>,
}

#[derive(Debug)]
struct Connection {
    client: Client,
    server: usize,
    warning: Arc<Mutex<Option<String>>>,
    task: JoinHandle<()>,
}

/// A connection in use. Unless it is given back, its server is in doubt.
struct Busy<'a> {
    pool: &'a Connections,
    server: Option<usize>,
}

impl Connections {
    /// Blocks to read certificates.
    pub(super) fn new(
        url: &PostgresUrl,
        settings: &WalStoreSettings,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>, StoreError> {
        let mut login = Config::new();
        // The stream has TLS already.
        login.ssl_mode(tokio_postgres::config::SslMode::Disable);
        login.user(&url.user).dbname(&url.database);
        login.application_name("highwater");
        settings.password.iter().for_each(|password| _ = login.password(password));
        Ok(Arc::new(Self {
            servers: url.servers.clone(),
            login,
            tls: tls_config(url.ssl_mode, settings.ca_file.as_deref())?,
            clock,
            preferred: AtomicUsize::new(0),
            idle: Mutex::default(),
        }))
    }

    /// Returns once the statement's transaction has committed. Any warning fails it.
    pub(super) async fn query(
        &self,
        statement: &str,
        values: Values<'_>,
    ) -> Result<Vec<Row>, StoreError> {
        let (connection, busy) = self.take().await?;
        let rows = connection.client.query_typed(statement, values).await;
        busy.finish(connection, rows)
    }

    /// As [`Self::query`], for several statements.
    pub(super) async fn execute_all(&self, statements: &str) -> Result<(), StoreError> {
        let (connection, busy) = self.take().await?;
        let result = connection.client.batch_execute(statements).await;
        busy.finish(connection, result)
    }

    async fn take(&self) -> Result<(Connection, Busy<'_>), StoreError> {
        let idle =
            std::iter::from_fn(|| self.idle.lock().pop()).find(|idle| !idle.client.is_closed());
        let connection = match idle {
            Some(connection) => connection,
            None => self.connect_to_primary().await?,
        };
        // Those of the login say nothing about a statement.
        connection.warning.lock().take();
        let busy = Busy { pool: self, server: Some(connection.server) };
        Ok((connection, busy))
    }

    async fn connect_to_primary(&self) -> Result<Connection, StoreError> {
        let first = self.preferred.load(Ordering::Relaxed);
        let mut reasons = Vec::new();
        let mut is_rejected = false;
        for server in (first..).take(self.servers.len()).map(|next| next % self.servers.len()) {
            match within(self.clock.as_ref(), CONNECT_TIMEOUT, self.connect(server)).await {
                Ok(connection) => {
                    self.preferred.store(server, Ordering::Relaxed);
                    return Ok(connection);
                }
                Err(error) => {
                    self.preferred.store(server + 1, Ordering::Relaxed);
                    is_rejected |= matches!(error, StoreError::Rejected(_));
                    let (host, port) = &self.servers[server];
                    reasons.push(format!("{host}:{port}: {error}"));
                }
            }
        }
        let reasons = reasons.join("; ");
        Err(if is_rejected {
            StoreError::Rejected(reasons)
        } else {
            StoreError::Unavailable(reasons)
        })
    }

    async fn connect(&self, server: usize) -> Result<Connection, StoreError> {
        let stream = self.open_stream(&self.servers[server]).await?;
        let (client, mut messages) =
            self.login.connect_raw(stream, NoTls).await.map_err(classify)?;
        let warning = Arc::new(Mutex::new(None));
        let noted = Arc::clone(&warning);
        // A notice is seen here before the client gets the end of its statement.
        let task = env::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| messages.poll_message(context)).await {
                if let AsyncMessage::Notice(notice) = message
                    && notice.parsed_severity().is_none_or(|severity| severity == Severity::Warning)
                {
                    *noted.lock() = Some(notice.message().to_owned());
                }
            }
        });
        let connection = Connection { client, server, warning, task };
        let role = connection.client.query_typed_one(DESCRIBE_ROLE, &[]).await.map_err(classify)?;
        match (column(&role, 0)?, column(&role, 1)?) {
            (true, _) => Err(StoreError::Unavailable("it is a standby".to_owned())),
            (_, true) => {
                Err(StoreError::Unavailable("it waits for a standby or a lock".to_owned()))
            }
            (false, false) => Ok(connection),
        }
    }

    async fn open_stream(
        &self,
        (host, port): &(String, u16),
    ) -> Result<Box<dyn Stream>, StoreError> {
        let unavailable = |error: std::io::Error| StoreError::Unavailable(error.to_string());
        let mut stream = TcpStream::connect((host.as_str(), *port)).await.map_err(unavailable)?;
        stream.set_nodelay(true).map_err(unavailable)?;
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        stream.write_all(&TLS_REQUEST).await.map_err(unavailable)?;
        match stream.read_u8().await.map_err(unavailable)? {
            b'S' => {}
            b'N' => {
                let reason = "it has no TLS; to connect without, end the URL with ?sslmode=disable";
                return Err(StoreError::Rejected(reason.to_owned()));
            }
            _ => {
                let reason = "it has not accepted the connection";
                return Err(StoreError::Unavailable(reason.to_owned()));
            }
        }
        let name = ServerName::try_from(host.clone());
        let name = name.map_err(|error| StoreError::Rejected(error.to_string()))?;
        match TlsConnector::from(Arc::clone(tls)).connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                let cause = ClientTls::root_cause(&error);
                Err(StoreError::Rejected(cause.unwrap_or_else(|| error.to_string())))
            }
            Err(error) => Err(unavailable(error)),
        }
    }
}

impl Busy<'_> {
    fn finish<T>(
        mut self,
        connection: Connection,
        result: Result<T, tokio_postgres::Error>,
    ) -> Result<T, StoreError> {
        let value = result.map_err(classify)?;
        if let Some(warning) = connection.warning.lock().take() {
            let reason = format!("it has warned: {}", warning.escape_debug());
            return Err(StoreError::Unavailable(reason));
        }
        self.server = None;
        let mut idle = self.pool.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push(connection);
        }
        Ok(value)
    }
}

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        if let Some(server) = self.server {
            self.pool.preferred.store(server + 1, Ordering::Relaxed);
            self.pool.idle.lock().clear();
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Blocks to read certificates.
fn tls_config(
    mode: SslMode,
    ca_file: Option<&Path>,
) -> Result<Option<Arc<rustls::ClientConfig>>, StoreError> {
    let authorities = match (mode, ca_file) {
        (SslMode::Disable, _) => return Ok(None),
        (_, Some(path)) => read_authorities(path).map_err(|cause| {
            StoreError::Rejected(format!("cannot use {}: {cause}", path.display()))
        })?,
        (SslMode::VerifyFull, None) => system_authorities(),
        // Anybody can get a certificate from one of the system's authorities.
        (SslMode::VerifyCa, None) => {
            let reason = "sslmode=verify-ca needs highwater.wal.store.ca.file";
            return Err(StoreError::Rejected(reason.to_owned()));
        }
    };
    Ok(Some(ClientTls::for_postgres(authorities, mode).config))
}

fn classify(error: tokio_postgres::Error) -> StoreError {
    let Some(refusal) = error.as_db_error() else {
        let cause = error.source().map(|source| format!(": {source}")).unwrap_or_default();
        return match cause.contains("password missing") {
            true => StoreError::Rejected("it needs highwater.wal.store.password".to_owned()),
            false => StoreError::Unavailable(format!("{error}{cause}")),
        };
    };
    let message = refusal.message().replace(char::is_control, " ");
    // PgBouncer has one code for all its errors.
    let code = match refusal.code() {
        &SqlState::PROTOCOL_VIOLATION if message.contains("authentication failed") => {
            &SqlState::INVALID_PASSWORD
        }
        &SqlState::PROTOCOL_VIOLATION if message.starts_with("no such database") => {
            &SqlState::INVALID_CATALOG_NAME
        }
        code => code,
    };
    let remedy = match *code {
        SqlState::INVALID_PASSWORD => "check the user and highwater.wal.store.password",
        SqlState::INVALID_AUTHORIZATION_SPECIFICATION => "check the user and pg_hba.conf",
        SqlState::INVALID_CATALOG_NAME => "create it, or correct the URL",
        SqlState::INSUFFICIENT_PRIVILEGE => {
            "make the user the owner of the database and its tables"
        }
        _ => return StoreError::Unavailable(message),
    };
    StoreError::Rejected(format!("{message}; {remedy}"))
}
