//! The one table of APIs: it decides what is served, and the ApiVersions answer and `docs/apis.md` are generated from it.

pub(super) mod page;
mod rows;

use std::ops::RangeInclusive;

use kafka_protocol::messages::api_versions_response::ApiVersion;

pub use self::rows::APIS;
use super::apis;
use super::guard::Field;
use super::handler::{Outcome, Request};
use super::request::Handler;

/// One API of the protocol that this broker serves.
#[derive(Debug)]
pub struct Api {
    /// Kafka's API key.
    pub key: i16,
    /// Kafka's name.
    pub name: &'static str,
    /// Versions served. What lies outside is answered by closing the connection, except for ApiVersions.
    pub versions: RangeInclusive<i16>,
    /// Lowest version that ApiVersions tells. Differs from the lowest served for Produce alone: librdkafka before 2.11.1
    /// compresses only if Produce v0 lies in the advertised range (Kafka's `ApiKeys.toApiVersionForApiResponse`).
    pub advertised_from: i16,
    /// First version with compact lengths, tags and the longer headers (KIP-482).
    pub flexible_from: i16,
    /// Who may ask.
    pub access: Access,
    /// Which quota it counts against.
    pub throttle: Throttle,
    /// How its body is made safe to decode.
    pub body: Body,
    /// Answers it.
    pub handle: fn(Request) -> Outcome,
}

/// The authentication state that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Also before authentication.
    Anyone,
    /// After authentication, where the listener asks for it.
    Authenticated,
}

/// The quota that a request counts against (Kafka's `QuotaType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Throttle {
    /// Bytes produced.
    Produce,
    /// Bytes fetched.
    Fetch,
    /// Time of request handlers.
    Request,
    /// Partitions created and deleted.
    Mutation,
}

/// How the body of a request is made safe to decode.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    /// The guard checks it along this layout before the handler runs.
    Guarded(&'static [Field]),
    /// The handler's own reader checks counts against the bytes that remain.
    OwnReader,
}

/// Key of the API that answers which APIs there are; it has rules of its own for unknown versions.
pub const API_VERSIONS: i16 = 18;

const FETCH: i16 = 1;

/// An API together with its handler.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    pub(crate) api: &'static Api,
    pub(crate) handler: Handler,
}

impl Route {
    /// The route of the API with this key, if the API is supported.
    pub(crate) fn find(key: i16) -> Option<Self> {
        let index = usize::from(*BY_KEY.get(usize::try_from(key).ok()?)?);
        Some(Self { api: APIS.get(index)?, handler: rows::HANDLERS[index] })
    }
}

/// The response to an ApiVersions request of an unsupported version (KIP-511).
pub(crate) fn unsupported_api_versions() -> Outcome {
    let api = Api::find(API_VERSIONS).expect("the table has a row for ApiVersions");
    apis::api_versions::unsupported_version(api.advertised_range())
}

fn advertised_versions() -> Vec<ApiVersion> {
    APIS.iter().map(Api::advertised_range).collect()
}

impl Api {
    /// The API with this key, if it is served.
    pub fn find(key: i16) -> Option<&'static Self> {
        Route::find(key).map(|route| route.api)
    }

    /// True if a reply may wait for data that nobody has sent yet. Members that wait for others are answered when the broker
    /// stops ([`Broker::stop_groups`](crate::broker::Broker::stop_groups)), so that they look for another coordinator.
    pub const fn is_long_poll(&self) -> bool {
        self.key == FETCH
    }

    /// True for versions with compact lengths and tags.
    pub const fn is_flexible(&self, version: i16) -> bool {
        version >= self.flexible_from
    }

    /// True if the response header of `version` has a tag section. ApiVersions never has one, so that a client can read the
    /// answer before it knows what the broker speaks.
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

/// Index into [`APIS`] by key.
static BY_KEY: [u8; KEYS] = {
    let mut by_key = [ABSENT; KEYS];
    let mut index = 0;
    while index < APIS.len() {
        by_key[APIS[index].key as usize] = index as u8;
        index += 1;
    }
    by_key
};

#[cfg(test)]
mod tests {
    use super::page::markdown;
    use super::*;

    #[test]
    fn rows_are_found_by_their_key_and_nothing_else_is() {
        for api in APIS {
            assert_eq!(Api::find(api.key).map(|found| found.name), Some(api.name));
        }
        for key in [-1, 4, 127, 128, i16::MIN, i16::MAX] {
            assert!(Api::find(key).is_none(), "{key}");
        }
    }

    #[test]
    fn keys_ascend_and_versions_are_not_empty() {
        assert!(APIS.windows(2).all(|pair| pair[0].key < pair[1].key));
        for api in APIS {
            assert!(!api.versions.is_empty() && api.advertised_from <= *api.versions.start());
        }
    }

    #[test]
    fn metric_labels_are_the_names_of_kafkas_api_keys() {
        for api in APIS {
            assert_eq!(crate::observe::api_name(api.key as usize), api.name);
        }
    }

    #[test]
    fn header_versions_are_those_of_kafkas_definitions() {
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
    #[expect(clippy::disallowed_methods, reason = "the page is a file of the repository")]
    fn the_page_of_apis_is_up_to_date() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/apis.md");
        if std::env::var_os("HIGHWATER_WRITE_DOCS").is_some() {
            std::fs::write(path, markdown()).expect("docs/apis.md can be written");
        }
        let page = std::fs::read_to_string(path).expect("docs/apis.md");
        assert_eq!(page, markdown(), "run with HIGHWATER_WRITE_DOCS=1");
    }
}
