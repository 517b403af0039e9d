//! Keys, values and headers as clients submit them to the routes under `/api/v1`.

use highwater_log::OwnedHeader;
use serde::Deserialize;
use serde::de::Error as _;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::json_text::compacted;
use super::records::Base64;

/// The form of keys and values: any JSON, a string, or a string in base64. Header values are
/// strings, in base64 for that format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum SubmittedFormat {
    #[default]
    Json,
    Text,
    Base64,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmittedHeader {
    key: String,
    #[schema(value_type = Option<String>)]
    value: Option<Box<RawValue>>,
}

impl SubmittedFormat {
    pub(super) fn bytes(self, json: Option<Box<RawValue>>) -> serde_json::Result<Option<Vec<u8>>> {
        let Some(json) = json else { return Ok(None) };
        Ok(Some(match self {
            Self::Json => compacted(json.get()).map_err(serde_json::Error::custom)?,
            Self::Text => serde_json::from_str::<String>(json.get())?.into(),
            Self::Base64 => serde_json::from_str::<Base64>(json.get())?.0,
        }))
    }

    pub(super) fn headers(self, all: Vec<SubmittedHeader>) -> serde_json::Result<Vec<OwnedHeader>> {
        let format = if self == Self::Base64 { self } else { Self::Text };
        all.into_iter().map(|header| Ok((header.key, format.bytes(header.value)?))).collect()
    }
}

/// The cost of converting a record, for `compute`.
pub(super) fn submitted_bytes(
    key: Option<&RawValue>,
    value: Option<&RawValue>,
    headers: &[SubmittedHeader],
) -> usize {
    const RECORD_BYTES: usize = 128;
    let len = |json: Option<&RawValue>| json.map_or(0, |json| json.get().len());
    let headers = headers.iter().map(|header| size_of_val(header) + len(header.value.as_deref()));
    RECORD_BYTES + len(key) + len(value) + headers.sum::<usize>()
}
