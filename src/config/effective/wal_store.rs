//! `highwater.wal.store`, a faster place than the bucket for the objects of a write-ahead log.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use super::broker::BrokerSettings;
use super::cluster::ETCD;
use super::listeners::{host_and_port, is_wildcard};
use super::tiering::{STORE, StoreUrl};
use crate::findings::Conflict;
use crate::layers::Layers;

pub const WAL_STORE: &str = "highwater.wal.store";
const PASSWORD: &str = "highwater.wal.store.password";
const CA_FILE: &str = "highwater.wal.store.ca.file";
const POSTGRES_PORT: u16 = 5432;

#[derive(Clone)]
pub struct WalStoreSettings {
    pub url: WalStoreUrl,
    pub password: Option<String>,
    pub ca_file: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WalStoreUrl {
    Postgres(PostgresUrl),
    Objects(StoreUrl),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostgresUrl {
    pub user: String,
    /// Hosts and ports, of which any may be the primary.
    pub servers: Vec<(String, u16)>,
    pub database: String,
    pub ssl_mode: SslMode,
}

/// As in libpq, except that `require` means `verify-full`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SslMode {
    Disable,
    /// The certificate need not name the host.
    VerifyCa,
    VerifyFull,
}

impl BrokerSettings {
    pub fn wal_store(&self) -> Option<WalStoreSettings> {
        let layers = self.static_layers();
        Some(WalStoreSettings {
            url: layers.text(WAL_STORE)?.parse().ok()?,
            password: layers.text(PASSWORD),
            ca_file: layers.text(CA_FILE).map(PathBuf::from),
        })
    }
}

pub(crate) fn check(layers: Layers<'_>) -> Result<(), Conflict> {
    let conflict = |key, reason: &str| Err(Conflict::new(key, reason));
    let url = match layers.text(WAL_STORE).map(|text| text.parse()).transpose() {
        Ok(url) => url,
        Err(reason) => return conflict(WAL_STORE, reason),
    };
    let store = layers.text(STORE).and_then(|text| text.parse().ok()).map(WalStoreUrl::Objects);
    let postgres_key = [PASSWORD, CA_FILE].into_iter().find(|key| layers.text(key).is_some());
    match (&url, postgres_key) {
        (Some(_), _) if layers.list(ETCD).is_empty() => conflict(
            WAL_STORE,
            "only a cluster has a write-ahead log in a store; set highwater.etcd",
        ),
        (Some(_), _) if url == store => conflict(WAL_STORE, "it must differ from highwater.store"),
        (Some(WalStoreUrl::Postgres(_)), _) | (_, None) => Ok(()),
        (_, Some(key)) => conflict(key, "it applies only to highwater.wal.store=postgres://..."),
    }
}

impl FromStr for WalStoreUrl {
    /// Does not quote the text, which may contain a password.
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.trim().split_once("://") {
            Some(("postgres" | "postgresql", rest)) => parse_postgres(rest).map(Self::Postgres),
            Some(("s3" | "gs" | "az" | "file", _)) => text.parse().map(Self::Objects),
            _ => Err(
                "expected postgres://USER@HOST[:PORT]/DATABASE, or a URL as for highwater.store",
            ),
        }
    }
}

fn parse_postgres(text: &str) -> Result<PostgresUrl, &'static str> {
    const EXPECTED: &str =
        "expected postgres://USER@HOST[:PORT][,HOST[:PORT]]/DATABASE[?sslmode=disable]";
    let (user, rest) = text.rsplit_once('@').ok_or(EXPECTED)?;
    if user.contains(':') {
        return Err("put the password in highwater.wal.store.password, and not in the URL");
    }
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let ssl_mode = match query {
        "" | "sslmode=require" | "sslmode=verify-full" => SslMode::VerifyFull,
        "sslmode=verify-ca" => SslMode::VerifyCa,
        "sslmode=disable" => SslMode::Disable,
        _ => {
            return Err(
                "the only parameter is sslmode, with verify-full, verify-ca, require or disable",
            );
        }
    };
    let (servers, database) = rest.split_once('/').ok_or(EXPECTED)?;
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@$".contains(c))
    };
    if !is_name(user) || !is_name(database) {
        return Err(EXPECTED);
    }
    let servers = servers.split(',').map(parse_server).collect::<Option<_>>().ok_or(EXPECTED)?;
    Ok(PostgresUrl { user: user.to_owned(), servers, database: database.to_owned(), ssl_mode })
}

fn parse_server(text: &str) -> Option<(String, u16)> {
    let has_port = text.rsplit(']').next()?.contains(':');
    let (host, port) = match has_port {
        true => host_and_port(text)?,
        false => host_and_port(&format!("{text}:{POSTGRES_PORT}"))?,
    };
    let is_valid = host.contains(':') == text.starts_with('[') && !is_wildcard(&host);
    is_valid.then_some((host, port))
}

/// Names the place, without how a broker logs in.
impl fmt::Display for WalStoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = match self {
            Self::Objects(url) => return url.fmt(f),
            Self::Postgres(url) => url,
        };
        let servers = url.servers.iter().map(|(host, port)| match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        });
        let mut servers = Vec::from_iter(servers);
        servers.sort();
        write!(f, "postgres://{}/{}", servers.join(","), url.database)
    }
}

impl fmt::Debug for WalStoreSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalStoreSettings").field("url", &self.url).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const EXAMPLE: &str = "postgres://me@b:6432,[::1],a/wal?sslmode=disable";

    #[test]
    fn a_url_has_several_servers_and_uses_tls_unless_it_says_otherwise() {
        let servers = [("b", 6432), ("::1", 5432), ("a", 5432)];
        let expected = PostgresUrl {
            user: "me".to_owned(),
            servers: servers.map(|(host, port)| (host.to_owned(), port)).into(),
            database: "wal".to_owned(),
            ssl_mode: SslMode::Disable,
        };
        let url = WalStoreUrl::Postgres(expected.clone());
        assert_eq!(EXAMPLE.parse(), Ok(url.clone()));
        assert_eq!(url.to_string(), "postgres://[::1]:5432,a:5432,b:6432/wal");
        let with_tls =
            WalStoreUrl::Postgres(PostgresUrl { ssl_mode: SslMode::VerifyFull, ..expected });
        assert_eq!(EXAMPLE.split('?').next().unwrap().parse(), Ok(with_tls));
    }

    #[test]
    fn a_wrong_url_is_refused_with_its_remedy() {
        for (url, remedy) in [
            ("postgres://me:secret@a/wal", "highwater.wal.store.password"),
            ("postgres://a/wal", "USER@HOST"),
            ("postgres://me@a", "/DATABASE"),
            ("postgres://me@/wal", "HOST"),
            ("postgres://me@a:port/wal", "PORT"),
            ("postgres://me@a/wal?sslmode=prefer", "verify-full"),
            ("mysql://me@a/wal", "postgres://"),
        ] {
            assert!(url.parse::<WalStoreUrl>().unwrap_err().contains(remedy), "{url}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(28),
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_place_in_any_accepted_url_is_read_again(
            changes in prop::collection::vec((11..EXAMPLE.len(), b' '..=b'~'), 0..4),
        ) {
            let mut bytes = EXAMPLE.as_bytes().to_vec();
            changes.into_iter().for_each(|(at, byte)| bytes[at] = byte);
            if let Ok(url) = String::from_utf8(bytes).unwrap().parse::<WalStoreUrl>() {
                let again = url.to_string().replacen("://", "://me@", 1).parse::<WalStoreUrl>();
                prop_assert_eq!(again.map(|again| again.to_string()), Ok(url.to_string()));
            }
        }
    }
}
