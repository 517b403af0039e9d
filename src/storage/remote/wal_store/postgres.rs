//! A WAL store in PostgreSQL: one row for each log object, and one that marks the database.
//!
//! Each statement is a transaction and uses no session state, so a pooler may be in between. A
//! write succeeds only after the synchronous standby has it. A write follows each listing: a
//! deposed primary would serve a read without the newer rows, but its writes wait.

use std::sync::Arc;

use bytes::Bytes;
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, Type};

use super::connections::Connections;
use super::{Backend, Session, Sizes, Status};
use crate::remote::objects::{Request, StoreError};
use crate::remote::wal_names::WalId;

const FORMAT: i32 = 1;

/// The lock keeps two brokers from creating the tables at once. Batches are compressed already.
/// Vacuum goes by the number of deleted rows, because their share is always large.
const CREATE: &str = "
    SET LOCAL client_min_messages = warning;
    SELECT pg_advisory_xact_lock(hashtext('highwater_wal'));
    CREATE TABLE IF NOT EXISTS highwater_wal (
        wal text, number bigint, body bytea NOT NULL, PRIMARY KEY (wal, number)
    ) WITH (
        autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000,
        autovacuum_vacuum_cost_delay = 0, vacuum_truncate = false, toast.vacuum_truncate = false
    );
    ALTER TABLE highwater_wal ALTER body SET STORAGE EXTERNAL;
    CREATE TABLE IF NOT EXISTS highwater_marker (
        is_only boolean PRIMARY KEY DEFAULT true CHECK (is_only),
        format integer NOT NULL, id bigint NOT NULL, owner text NOT NULL, read_at timestamptz
    )";

/// The TOAST table has every object above 2 KB. With an option of its own, it inherits none.
const TUNE_VACUUM: &str = "
    DO $$ BEGIN
        IF EXISTS (
            SELECT FROM pg_class wal JOIN pg_class toast ON toast.oid = wal.reltoastrelid
            WHERE wal.oid = 'highwater_wal'::regclass AND pg_has_role(wal.relowner, 'USAGE')
                AND toast.reloptions::text NOT LIKE '%autovacuum%'
        ) THEN
            ALTER TABLE highwater_wal SET (
                toast.autovacuum_vacuum_scale_factor = 0, toast.autovacuum_vacuum_threshold = 1000,
                toast.autovacuum_vacuum_cost_delay = 0
            );
        END IF;
    END $$";

const DESCRIBE_SERVER: &str = "
    SELECT to_regclass('highwater_marker') IS NOT NULL,
        coalesce(has_schema_privilege(current_schema(), 'CREATE'), false),
        extract(epoch FROM pg_postmaster_start_time())::text,
        current_setting('synchronous_standby_names') <> '',
        coalesce(pg_total_relation_size(to_regclass('highwater_wal')), 0)";

/// Begins every write. Behind a pooler, another client may have turned either off, and a cancelled
/// wait for the standby shows only as a warning.
macro_rules! durable {
    ($statement:literal) => {
        concat!(
            "WITH durable AS (SELECT set_config('synchronous_commit', 'on', true), \
             set_config('client_min_messages', 'warning', true))",
            $statement
        )
    };
}

/// `DO NOTHING` would succeed at once on a row that the standby lacks.
const CLAIM: &str = durable!(
    " INSERT INTO highwater_marker (format, id, owner) SELECT $1, $2, $3 FROM durable
      ON CONFLICT (is_only) DO UPDATE SET read_at = now()"
);
const PUT: &str = durable!(
    " INSERT INTO highwater_wal SELECT $1, $2, $3 FROM durable, highwater_marker
      WHERE id = $4 AND extract(epoch FROM pg_postmaster_start_time())::text = $5
      ON CONFLICT (wal, number) DO UPDATE SET body = excluded.body RETURNING true"
);
/// Returns no row for another id, and one with nulls for a log without objects.
const LIST: &str = "
    SELECT number, octet_length(body), extract(epoch FROM pg_postmaster_start_time())::text
    FROM highwater_marker LEFT JOIN highwater_wal ON wal = $2 WHERE id = $1";
/// Proves that the server of a listing is still the primary. As part of the listing, it would keep
/// its lock for as long as the reader does not receive the result.
const CONFIRM: &str = durable!(
    " UPDATE highwater_marker SET read_at = now() FROM durable
      WHERE extract(epoch FROM pg_postmaster_start_time())::text = $1 RETURNING true"
);
const GET: &str =
    "SELECT body FROM highwater_wal WHERE wal = $1 AND number BETWEEN $2 AND $3 ORDER BY number";
const DELETE: &str = "DELETE FROM highwater_wal WHERE wal = $1 AND number < $2";

#[derive(Debug)]
pub(super) struct Postgres(pub(super) Arc<Connections>);

impl Backend for Postgres {
    fn status(&self) -> Request<Status> {
        let connections = Arc::clone(&self.0);
        Box::pin(async move {
            let server = describe_server(&connections).await?;
            let status = Status {
                run: column(&server, 2)?,
                is_synchronous: column(&server, 3)?,
                bytes: column::<i64>(&server, 4)?.unsigned_abs(),
                ..Status::default()
            };
            match (column(&server, 0)?, column(&server, 1)?) {
                (true, _) => with_marker(&connections, status).await,
                (false, true) => Ok(status),
                (false, false) => Err(StoreError::Rejected(
                    "the user may not create tables; make it the owner of the database".to_owned(),
                )),
            }
        })
    }

    fn claim(&self, owner: &str, id: u64) -> Request<()> {
        let connections = Arc::clone(&self.0);
        let owner = owner.to_owned();
        Box::pin(async move {
            if !has_tables(&connections).await? {
                connections.execute_all(CREATE).await?;
            }
            connections.execute_all(TUNE_VACUUM).await?;
            let id = id.cast_signed();
            let values =
                [(&FORMAT as _, Type::INT4), (&id as _, Type::INT8), (&owner as _, Type::TEXT)];
            connections.query(CLAIM, &values).await.map(drop)
        })
    }

    fn put(&self, session: &Session, wal: WalId, number: u64, bytes: Bytes) -> Request<()> {
        let connections = Arc::clone(&self.0);
        let Session { id, run } = session.clone();
        Box::pin(async move {
            let values = [
                (&wal.to_string() as _, Type::TEXT),
                (&number.cast_signed() as _, Type::INT8),
                (&&bytes[..] as _, Type::BYTEA),
                (&id.cast_signed() as _, Type::INT8),
                (&run as _, Type::TEXT),
            ];
            expect_same_run(&connections.query(PUT, &values).await?)
        })
    }

    fn list(&self, id: u64, wal: WalId) -> Request<Option<Sizes>> {
        let connections = Arc::clone(&self.0);
        Box::pin(async move {
            if !has_tables(&connections).await? {
                return Ok(None);
            }
            let values =
                [(&id.cast_signed() as _, Type::INT8), (&wal.to_string() as _, Type::TEXT)];
            let rows = connections.query(LIST, &values).await?;
            let Some(row) = rows.first() else { return Ok(None) };
            let run: String = column(row, 2)?;
            expect_same_run(&connections.query(CONFIRM, &[(&run as _, Type::TEXT)]).await?)?;
            let mut sizes = Sizes::new();
            for row in &rows {
                let number: Option<i64> = column(row, 0)?;
                let size: Option<i32> = column(row, 1)?;
                if let Some((number, size)) = number.zip(size) {
                    sizes.insert(number.cast_unsigned(), size.unsigned_abs().into());
                }
            }
            Ok(Some(sizes))
        })
    }

    fn get(&self, wal: WalId, objects: Sizes) -> Request<Vec<Bytes>> {
        let connections = Arc::clone(&self.0);
        let number =
            |entry: Option<(&u64, _)>| entry.map_or(-1, |(number, _)| number.cast_signed());
        let first = number(objects.first_key_value());
        let last = number(objects.last_key_value());
        Box::pin(async move {
            let wal = wal.to_string();
            let values =
                [(&wal as _, Type::TEXT), (&first as _, Type::INT8), (&last as _, Type::INT8)];
            let rows = connections.query(GET, &values).await?;
            rows.into_iter().map(|row| column::<Vec<u8>>(&row, 0).map(Bytes::from)).collect()
        })
    }

    fn wals(&self) -> Request<Vec<WalId>> {
        let connections = Arc::clone(&self.0);
        Box::pin(async move {
            let rows = connections.query("SELECT DISTINCT wal FROM highwater_wal", &[]).await?;
            rows.iter().filter_map(|row| column(row, 0).map(WalId::parse).transpose()).collect()
        })
    }

    fn delete_below(&self, wal: WalId, end: u64) -> Request<()> {
        let connections = Arc::clone(&self.0);
        Box::pin(async move {
            let end = i64::try_from(end).unwrap_or(i64::MAX);
            let values = [(&wal.to_string() as _, Type::TEXT), (&end as _, Type::INT8)];
            connections.query(DELETE, &values).await.map(drop)
        })
    }

    fn objects_per_read(&self) -> u64 {
        32
    }
}

/// Gets the result of a write that changes no row on another run of the server.
fn expect_same_run(written: &[Row]) -> Result<(), StoreError> {
    match written {
        [] => Err(StoreError::Unavailable("it has been restarted or replaced".to_owned())),
        _ => Ok(()),
    }
}

async fn has_tables(connections: &Connections) -> Result<bool, StoreError> {
    column(&describe_server(connections).await?, 0)
}

async fn with_marker(connections: &Connections, status: Status) -> Result<Status, StoreError> {
    let rows = connections.query("SELECT format, id, owner FROM highwater_marker", &[]).await?;
    let Some(marker) = rows.first() else { return Ok(status) };
    if column::<i32>(marker, 0)? != FORMAT {
        return Err(StoreError::Rejected("its tables are from a newer release".to_owned()));
    }
    let ids = vec![column::<i64>(marker, 1)?.cast_unsigned()];
    Ok(Status { owner: Some(column(marker, 2)?), ids, ..status })
}

async fn describe_server(connections: &Connections) -> Result<Row, StoreError> {
    let row = connections.query(DESCRIBE_SERVER, &[]).await?.into_iter().next();
    row.ok_or_else(|| StoreError::Unavailable("a query has no result".to_owned()))
}

pub(super) fn column<'a, T: FromSql<'a>>(row: &'a Row, index: usize) -> Result<T, StoreError> {
    row.try_get(index).map_err(|error| StoreError::Rejected(format!("unexpected result: {error}")))
}
