//! The query parameters that a search and a tail have in common.

use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_gateway_registry::{Decoder, Registry};
use highwater_gateway_service::compute;
use highwater_gateway_service::cursor::Selection;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::filter::{
    Case, Decode, HeaderCondition, JsonCondition, RecordFilter, Text,
};
use highwater_gateway_service::http::Context;
use highwater_gateway_service::streams::StreamLimit;
use highwater_log::Isolation;
use highwater_types::PartitionIndex;
use serde::Deserialize;
use utoipa::IntoParams;

use super::read::IsolationLevel;
use crate::shown::{PayloadFormat, View};

/// Compiling a byte of a filter takes about as long as processing this many bytes of records.
const COMPILE_COST: usize = 1024;

/// The state of both routes.
pub(super) struct Browser {
    pub(super) context: Arc<Context>,
    pub(super) registry: Arc<Registry>,
    pub(super) searches: StreamLimit,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct BrowseQuery {
    /// Partition numbers, separated by commas. All by default.
    #[param(pattern = "^[0-9]+(,[0-9]+)*$")]
    partitions: Option<String>,
    /// `read_committed` by default.
    #[param(inline)]
    isolation: Option<IsolationLevel>,
    /// How keys, values and headers are shown; `auto` by default.
    #[param(inline)]
    format: Option<PayloadFormat>,
    /// Shows at most this many bytes of each key, value and header.
    truncate: Option<usize>,
    /// The key is exactly this text.
    key: Option<String>,
    /// The record has a header of this name.
    header: Option<String>,
    /// That header's value is exactly this text.
    header_value: Option<String>,
    /// The key, the value or a header contains this text, of at most 1024 bytes.
    text: Option<String>,
    /// Whether `text` ignores letter case.
    ignore_case: Option<bool>,
    /// The value is JSON, in which this path selects something, such as `$.items[*].id`.
    path: Option<String>,
    /// Something that `path` selects is this string or this JSON value.
    equals: Option<String>,
    /// Whether `key`, `text` and `path` see keys and values as decoded by their schema.
    decode: Option<bool>,
}

/// What to read, and how to show it.
pub(super) struct Browse {
    pub(super) selection: Selection,
    pub(super) isolation: Isolation,
    pub(super) filter: RecordFilter,
    pub(super) view: View,
}

impl Browser {
    pub(super) async fn resolve(
        &self,
        session: &Session,
        topic: &str,
        query: BrowseQuery,
    ) -> Result<Browse, ApiError> {
        let selection = Selection::new(session, topic, query.partitions()?)?;
        let format = query.format.unwrap_or_default();
        let isolation = query.isolation.unwrap_or_default();
        let filters_decoded = query.decode == Some(true);
        let decoder = match (filters_decoded, format) {
            (true, _) => Some(self.registry.decoder(session).await?),
            // Records can be shown without the registry.
            (false, PayloadFormat::Auto) => self.registry.decoder(session).await.ok(),
            (false, _) => None,
        };
        let decode =
            decoder.clone().filter(|_| filters_decoded).map(|decoder| to_json(decoder, topic));
        let bytes_max = query.truncate.unwrap_or(usize::MAX);
        let view =
            View { session: session.clone(), format, bytes_max, decoder, topic: topic.into() };
        let cost = COMPILE_COST * query.text.as_ref().map_or(0, String::len);
        let filter = compute(cost, || query.into_filter(decode)).await?;
        Ok(Browse { selection, isolation: isolation.into(), filter, view })
    }
}

impl BrowseQuery {
    fn partitions(&self) -> Result<Option<Vec<PartitionIndex>>, ApiError> {
        let parse = |list: &str| {
            list.split(',').map(|index| index.parse().map(PartitionIndex::new)).collect()
        };
        let parsed: Option<Result<_, _>> = self.partitions.as_deref().map(parse);
        parsed.transpose().map_err(|_| ApiError::new(400, "partitions must be a list such as 0,2"))
    }

    fn into_filter(self, decode: Option<Decode>) -> Result<RecordFilter, ApiError> {
        if self.header_value.is_some() && self.header.is_none() {
            return Err(ApiError::new(400, "header_value needs header"));
        }
        if self.equals.is_some() && self.path.is_none() {
            return Err(ApiError::new(400, "equals needs path"));
        }
        let case = if self.ignore_case == Some(true) { Case::Insensitive } else { Case::Sensitive };
        Ok(RecordFilter {
            key: self.key,
            header: self.header.map(|name| HeaderCondition { name, value: self.header_value }),
            text: self.text.map(|text| Text::new(&text, case)).transpose()?,
            json: self
                .path
                .map(|path| JsonCondition::new(&path, self.equals.as_deref()))
                .transpose()?,
            decode,
            ..RecordFilter::default()
        })
    }
}

fn to_json(decoder: Decoder, topic: &str) -> Decode {
    let topic = topic.to_owned();
    Arc::new(move |part, framed| {
        decoder.decode(&topic, part, framed).ok().map(|decoded| decoded.json)
    })
}
