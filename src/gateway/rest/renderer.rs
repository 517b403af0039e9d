//! Turns keys and values into JSON, in the same way for showing records and for filtering them.

use highwater_gateway_registry::{DecodeError, Decoder, KnownSchema};
use highwater_gateway_schema::payload::{Encoding, PayloadFormat, Rendered};
use highwater_gateway_schema::{Labels, Style};
use highwater_layouts::InternalTopic;
use highwater_log::{Framed, RecordPart};
use serde::Deserialize;
use utoipa::IntoParams;

#[derive(Clone, Copy, Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ViewQuery {
    /// How keys, values and headers are shown; `auto` by default.
    #[param(inline)]
    format: Option<PayloadFormat>,
    /// Overrides `format` for keys.
    #[param(inline)]
    key_format: Option<PayloadFormat>,
    /// Overrides `format` for values.
    #[param(inline)]
    value_format: Option<PayloadFormat>,
    /// Shows at most this many bytes of each key, value and header.
    truncate: Option<usize>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Formats {
    key: PayloadFormat,
    value: PayloadFormat,
    pub(super) headers: PayloadFormat,
}

#[derive(Clone)]
pub(super) struct Renderer {
    pub(super) formats: Formats,
    pub(super) labels: Labels,
    pub(super) decoder: Option<Decoder>,
}

/// A key or a value in its record.
#[derive(Clone, Copy)]
pub(super) struct Part<'a> {
    pub(super) topic: &'a str,
    pub(super) part: RecordPart,
    /// In an internal topic it tells the type of the value.
    pub(super) key: Option<&'a [u8]>,
    pub(super) bytes: &'a [u8],
    pub(super) framed: Option<Framed<'a>>,
}

pub(super) struct Rendering {
    pub(super) rendered: Rendered,
    pub(super) schema: Option<KnownSchema>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Schema(DecodeError),
    #[error("{0}")]
    Other(String),
}

impl ViewQuery {
    pub(super) fn of_format(format: Option<PayloadFormat>) -> Self {
        Self { format, key_format: None, value_format: None, truncate: None }
    }

    pub(super) fn formats(self) -> Formats {
        let headers = self.format.unwrap_or_default();
        let key = self.key_format.unwrap_or(headers);
        Formats { key, value: self.value_format.unwrap_or(headers), headers }
    }

    pub(super) fn bytes_max(self) -> usize {
        self.truncate.unwrap_or(usize::MAX)
    }
}

impl Formats {
    pub(super) fn of(self, part: RecordPart) -> PayloadFormat {
        match part {
            RecordPart::Key => self.key,
            RecordPart::Value => self.value,
        }
    }

    pub(super) fn use_schemas(self) -> bool {
        self.key.notation().is_some() || self.value.notation().is_some()
    }

    pub(super) fn any_reversible(self) -> bool {
        self.key.is_reversible() || self.value.is_reversible()
    }

    /// A filter sees decoded records even if they are shown in another format.
    pub(super) fn for_filter(self) -> Self {
        let decoding = |format: PayloadFormat| {
            if format.is_reversible() || self.any_reversible() {
                format
            } else {
                PayloadFormat::Auto
            }
        };
        Self { key: decoding(self.key), value: decoding(self.value), ..self }
    }
}

impl Renderer {
    /// False if [`Self::render`] certainly returns `None`.
    pub(super) fn may_render(&self, part: Part<'_>) -> bool {
        let format = self.formats.of(part.part);
        part.framed.is_some() && format.notation().is_some() && self.decoder.is_some()
            || format.serializer().is_some()
            || format == PayloadFormat::Readable
                && (Rendered::may_be_connect(part.bytes)
                    || InternalTopic::named(part.topic).is_some())
    }

    /// Returns `None` if the bytes stand for themselves. It must run off the async threads.
    pub(super) fn render(&self, part: Part<'_>) -> Option<Result<Rendering, Failure>> {
        let format = self.formats.of(part.part);
        let unregistered = |rendered| Rendering { rendered, schema: None };
        if format == PayloadFormat::Readable
            && let Some(topic) = InternalTopic::named(part.topic)
        {
            let json = topic.show(part.key, (part.part == RecordPart::Value).then_some(part.bytes));
            let rendered = json.map(|json| Rendered::new(Encoding::Internal, json));
            return Some(rendered.map(unregistered).map_err(Failure::Other));
        }
        let (Some(framed), Some(notation)) = (part.framed, format.notation()) else {
            let rendering = Rendered::of(part.bytes, format)?.map(unregistered);
            return Some(rendering.map_err(|error| Failure::Other(error.to_string())));
        };
        let style = Style { notation, labels: self.labels };
        match self.decoder.as_ref()?.decode(part.topic, part.part, framed, style) {
            Ok((rendered, schema)) => Some(Ok(Rendering { rendered, schema: Some(schema) })),
            Err(DecodeError::UnknownSchema(_) | DecodeError::MaybeLost(_))
                if framed.may_be_accidental() =>
            {
                None
            }
            Err(error) => Some(Err(Failure::Schema(error))),
        }
    }
}
