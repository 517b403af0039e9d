//! The table of supported APIs. Request dispatch, the ApiVersions response,
//! `docs/reference/apis.md` and `docs/reference/rights.md` are all derived from it.
//!
//! `releases.tsv` has the API versions of Kafka's releases, for `highwater.advertised.release`.

mod mirror;
pub mod page;
mod rights;
mod rows;

use std::ops::RangeInclusive;

use highwater_broker::session::Session;
use kafka_protocol::messages::api_versions_response::ApiVersion;

pub use self::rows::APIS;
use super::apis;
use super::guard::Field;
use super::handler::Outcome;
use super::request::Handler;

/// A supported API of the Kafka protocol.
#[derive(Debug)]
pub struct Api {
    /// Kafka's API key.
    pub key: i16,
    /// Kafka's name for the API.
    pub name: &'static str,
    /// The supported versions. Any other version closes the connection, except for ApiVersions.
    pub versions: RangeInclusive<i16>,
    /// The lowest version that ApiVersions advertises. It differs from the lowest supported version
    /// only for Produce: librdkafka before 2.11.1 compresses only if Produce v0 is advertised
    /// (Kafka's `ApiKeys.toApiVersionForApiResponse`).
    pub advertised_from: i16,
    /// The first version with compact lengths, tagged fields and the flexible headers (KIP-482).
    pub flexible_from: i16,
    /// The fields of a request, against which the guard checks its body.
    pub layout: &'static [Field],
    pub(crate) sent_to: SentTo,
    pub(crate) confirms: Confirms,
    pub(crate) handler: Handler,
}

/// The key of ApiVersions, which has its own rules for unsupported versions.
pub const API_VERSIONS: i16 = 18;
/// The key of AddOffsetsToTxn, after which a connection may stay idle only briefly.
pub const ADD_OFFSETS_TO_TXN: i16 = 25;
pub const ADD_PARTITIONS_TO_TXN: i16 = 24;

const FETCH: i16 = 1;
const SHARE_FETCH: i16 = 78;
const INIT_PRODUCER_ID: i16 = 22;

/// Where clients send an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SentTo {
    /// Also to a bootstrap address.
    AnyAddress,
    /// Only to a partition leader or a coordinator.
    AdvertisedAddress,
}

/// What a broker of a cluster confirms before it handles an API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Confirms {
    /// For Produce and the fetches, which confirm what they need, the handshake and telemetry.
    Nothing,
    /// Nothing either, but the request is for a coordinator.
    Heartbeat,
    Leadership,
    /// Its leadership, after which the requests of all connections start in the order of arrival.
    Coordinator,
}

/// An API with the handler of one request, which for a removed version is not the API's own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    pub(crate) api: &'static Api,
    pub(crate) handler: Handler,
}

impl From<&'static Api> for Route {
    fn from(api: &'static Api) -> Self {
        Self { api, handler: api.handler }
    }
}

/// The response to an ApiVersions request of an unsupported version (KIP-511).
pub(crate) fn unsupported_api_versions() -> Outcome {
    let api = Api::find(API_VERSIONS).expect("the table has a row for ApiVersions");
    apis::api_versions::unsupported_version(api.advertised_range())
}

fn advertised_versions(session: &Session) -> Vec<ApiVersion> {
    /// Version 0 of the share group APIs was a preview with other layouts.
    const SHARE_GROUPS: RangeInclusive<i16> = 76..=79;
    /// Clients use these as soon as they are advertised, which is useless without a subscription.
    const TELEMETRY: RangeInclusive<i16> = 71..=72;
    let has_subscriptions = session.has_telemetry_subscriptions();
    let has_removed_versions = session.serves_removed_versions();
    let has_unstable_versions = session.serves_unstable_versions();
    let with_unstable = |api: &Api| match api.unstable_version() {
        Some(version) if has_unstable_versions => api.advertised_range().with_max_version(version),
        _ => api.advertised_range(),
    };
    let range = |api: &Api| match with_unstable(api) {
        // `removed_versions` does not serve old fetches, which need message conversion.
        range if api.key == FETCH || SHARE_GROUPS.contains(&api.key) => range,
        range if has_removed_versions => range.with_min_version(0),
        range => range,
    };
    let apis = APIS.iter().filter(|api| has_subscriptions || !TELEMETRY.contains(&api.key));
    let mut ranges = apis.map(range).collect();
    if let Some(release) = session.advertised_release() {
        restrict(&mut ranges, &release);
    }
    ranges
}

impl Api {
    pub fn find(key: i16) -> Option<&'static Self> {
        match BY_KEY.get(usize::try_from(key).ok()?) {
            Some(index) => APIS.get(usize::from(*index)),
            None => (key == mirror::API.key).then_some(&mirror::API),
        }
    }

    /// The version above [`Self::versions`] that `unstable.api.versions.enable` adds, if any.
    pub(crate) fn unstable_version(&self) -> Option<i16> {
        (self.key == INIT_PRODUCER_ID).then(|| self.versions.end() + 1)
    }

    /// Whether the response may wait for data that has not been produced yet. JoinGroup and
    /// SyncGroup do not count: at shutdown they get a response, so that members look for another
    /// coordinator.
    pub const fn is_long_poll(&self) -> bool {
        matches!(self.key, FETCH | SHARE_FETCH)
    }

    /// Whether `version` has compact lengths and tagged fields.
    pub const fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible_from
    }

    /// Whether the response header of `version` has tagged fields. ApiVersions never has them, so
    /// that a client can parse the response before it knows which versions the broker supports.
    pub const fn has_tagged_response_header(&self, version: i16) -> bool {
        self.key != API_VERSIONS && self.is_flexible(version)
    }

    fn advertised_range(&self) -> ApiVersion {
        ApiVersion::default()
            .with_api_key(self.key)
            .with_min_version(self.advertised_from)
            .with_max_version(*self.versions.end())
    }
}

const KEYS: usize = 128;
const ABSENT: u8 = u8::MAX;

/// Maps an API key to its index in [`APIS`].
static BY_KEY: [u8; KEYS] = {
    let mut by_key = [ABSENT; KEYS];
    let mut index = 0;
    while index < APIS.len() {
        by_key[APIS[index].key as usize] = index as u8;
        index += 1;
    }
    by_key
};

/// On each line a release, and `KEY:NEWEST_VERSION` for each API of its brokers. It is generated by
/// `tests/golden/releases/Releases.java`.
const RELEASES: &str = include_str!("releases.tsv");

/// Leaves the APIs and versions that `release` has too.
fn restrict(ranges: &mut Vec<ApiVersion>, release: &str) {
    ranges.retain_mut(|range| {
        let Some(newest) = newest_version(release, range.api_key) else { return false };
        range.max_version = range.max_version.min(newest);
        range.min_version <= range.max_version
    });
}

fn newest_version(release: &str, key: i16) -> Option<i16> {
    let apis = RELEASES.lines().find_map(|line| line.strip_prefix(release)?.strip_prefix('\t'))?;
    let mut entries = apis.split(' ').filter_map(|entry| entry.split_once(':'));
    entries.find(|(listed, _)| listed.parse() == Ok(key))?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::page::markdown;
    use super::*;

    #[test]
    fn find_returns_supported_apis_and_rejects_other_keys() {
        for api in APIS {
            assert_eq!(Api::find(api.key).map(|found| found.name), Some(api.name));
        }
        for key in [-1, 4, 127, 128, i16::MIN, i16::MAX] {
            assert!(Api::find(key).is_none(), "{key}");
        }
    }

    #[test]
    fn keys_are_ascending_and_version_ranges_are_not_empty() {
        assert!(APIS.windows(2).all(|pair| pair[0].key < pair[1].key));
        for api in APIS {
            assert!(!api.versions.is_empty() && api.advertised_from <= *api.versions.start());
        }
    }

    #[test]
    fn metric_labels_are_the_names_of_kafkas_api_keys() {
        for api in APIS {
            assert_eq!(highwater_observe::api_name(api.key as usize), api.name);
        }
    }

    #[test]
    fn header_versions_match_kafkas_message_definitions() {
        use kafka_protocol::messages::ApiKey;
        for api in APIS {
            let key = ApiKey::try_from(api.key).expect("a Kafka key");
            assert_eq!(format!("{key:?}"), api.name);
            for version in api.versions.clone() {
                let request = if api.is_flexible(version) { 2 } else { 1 };
                let response = i16::from(api.has_tagged_response_header(version));
                let name = api.name;
                assert_eq!(key.request_header_version(version), request, "{name} v{version}");
                assert_eq!(key.response_header_version(version), response, "{name} v{version}");
            }
        }
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the pages are files of the repository")]
    fn generated_pages_are_up_to_date() {
        for (name, generated) in [("apis", markdown()), ("rights", page::rights())] {
            let path = format!("{}/../../docs/reference/{name}.md", env!("CARGO_MANIFEST_DIR"));
            if std::env::var_os("HIGHWATER_WRITE_DOCS").is_some() {
                std::fs::write(&path, &generated).expect("the page is writable");
            }
            let page = std::fs::read_to_string(&path).expect("the page exists");
            assert_eq!(page, generated, "run with HIGHWATER_WRITE_DOCS=1");
        }
    }
}
