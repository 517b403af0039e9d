//! The routes for browsing records, which Confluent's REST proxy does not have, and the query
//! parameters that a search and a tail have in common.

mod produce;
mod read;
mod search;
mod tail;

use std::io;
use std::sync::{Arc, OnceLock};

use highwater_broker::session::Session;
use highwater_gateway_registry::{DecodeError, Registry};
use highwater_gateway_schema::Labels;
use highwater_gateway_service::compute;
use highwater_gateway_service::cursor::Selection;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::filter::{
    Case, Decode, HeaderCondition, JsonCondition, RecordFilter, Text, parse_conditions,
};
use highwater_gateway_service::http::description::describe;
use highwater_gateway_service::http::extract::Query;
use highwater_gateway_service::http::{Context, Routes};
use highwater_gateway_service::streams::StreamLimit;
use highwater_log::{Isolation, RecordPart};
use highwater_types::PartitionIndex;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::read::IsolationLevel;
use crate::renderer::{Failure, Part, Renderer, ViewQuery};
use crate::shown::View;

/// Compiling a byte of a filter takes about as long as processing this many bytes of records.
const COMPILE_COST: usize = 1024;

pub fn routes(context: &Arc<Context>, registry: &Arc<Registry>) -> Routes {
    let searches = StreamLimit::new(context.layers(), "highwater.gateway.searches.max");
    let browser =
        Browser { context: Arc::clone(context), registry: Arc::clone(registry), searches };
    let browsing = OpenApiRouter::new()
        .routes(routes!(search::search_topic))
        .routes(routes!(tail::tail_topic))
        .routes(routes!(produce::produce_shown_record))
        .routes(routes!(produce::get_example_record))
        .with_state(Arc::new(browser));
    let reading =
        OpenApiRouter::new().routes(routes!(read::read_partition)).with_state(Arc::clone(context));
    describe(reading.merge(browsing), "reading")
}

/// The state of the routes under `/api/v1/topics`.
struct Browser {
    context: Arc<Context>,
    registry: Arc<Registry>,
    searches: StreamLimit,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct BrowseQuery {
    /// Partition numbers, separated by commas. All by default.
    #[param(pattern = "^[0-9]+(,[0-9]+)*$")]
    partitions: Option<String>,
    /// `read_committed` by default.
    #[param(inline)]
    isolation: Option<IsolationLevel>,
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
    /// Comparisons that are joined by `and`, such as `customer = "Ada" and amount > 100`.
    r#where: Option<String>,
    /// Whether the conditions see keys and values as they are decoded. By default they do with the
    /// format `readable` and those of serializers.
    decode: Option<bool>,
}

type CommonQuery = (Query<BrowseQuery>, Query<ViewQuery>);

/// What to read, and how to show it.
struct Browse {
    selection: Selection,
    isolation: Isolation,
    filter: RecordFilter,
    view: View,
    /// Why the first key or value that the filter has seen as stored could not be decoded.
    decode_error: Arc<OnceLock<String>>,
}

impl Browser {
    async fn resolve(
        &self,
        session: &Session,
        topic: &str,
        (Query(query), Query(view)): CommonQuery,
    ) -> Result<Browse, ApiError> {
        let selection = Selection::new(session, topic, query.partitions()?)?;
        let isolation = query.isolation.unwrap_or_default();
        let formats = view.formats().for_filter();
        let decode_error = Arc::default();
        let decode = if query.decode.unwrap_or(formats.any_reversible() && query.has_content()) {
            let decoder = match formats.use_schemas() {
                true => Some(self.registry.decoder(session).await?),
                false => None,
            };
            let renderer = Renderer { formats, labels: Labels::Marked, decoder };
            Some(to_json(renderer, topic, Arc::clone(&decode_error)))
        } else {
            None
        };
        let view = View::new(&self.registry, session, topic, view).await;
        let cost = COMPILE_COST * query.text.as_ref().map_or(0, String::len);
        let filter = compute(cost, || query.into_filter(decode)).await?;
        Ok(Browse { selection, isolation: isolation.into(), filter, view, decode_error })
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

    fn has_content(&self) -> bool {
        [&self.key, &self.text, &self.path, &self.r#where].iter().any(|given| given.is_some())
    }

    fn into_filter(self, decode: Option<Decode>) -> Result<RecordFilter, ApiError> {
        if self.header_value.is_some() && self.header.is_none() {
            return Err(ApiError::new(400, "header_value needs header"));
        }
        if self.equals.is_some() && self.path.is_none() {
            return Err(ApiError::new(400, "equals needs path"));
        }
        let case = if self.ignore_case == Some(true) { Case::Insensitive } else { Case::Sensitive };
        let mut json = self.r#where.as_deref().map_or(Ok(Vec::new()), parse_conditions)?;
        if let Some(path) = &self.path {
            json.push((RecordPart::Value, JsonCondition::new(path, self.equals.as_deref())?));
        }
        Ok(RecordFilter {
            key: self.key,
            header: self.header.map(|name| HeaderCondition { name, value: self.header_value }),
            text: self.text.map(|text| Text::new(&text, case)).transpose()?,
            json,
            decode,
            ..RecordFilter::default()
        })
    }
}

fn to_json(renderer: Renderer, topic: &str, first_error: Arc<OnceLock<String>>) -> Decode {
    let topic = topic.to_owned();
    Arc::new(move |record, part, bytes| {
        let framed = part.unframe(record.headers(), bytes);
        let rendering =
            renderer.render(Part { topic: &topic, part, key: record.key, bytes, framed });
        match rendering {
            Some(Ok(rendering)) => Ok(Some(rendering.rendered.json)),
            Some(Err(Failure::Schema(
                error @ (DecodeError::Unavailable { .. } | DecodeError::MaybeLost(_)),
            ))) => Err(io::Error::new(io::ErrorKind::ResourceBusy, error)),
            Some(Err(error)) => {
                first_error.get_or_init(|| ApiError::new(422, error).message);
                Ok(None)
            }
            None => Ok(None),
        }
    })
}
