#![allow(dead_code)]
use crate::gateway::service::error::ApiError;
pub(crate) struct Registry;
#[derive(Clone)]
pub(crate) struct Decoder;
pub(crate) struct Decoded {
    pub schema_id: i32,
    pub json: String,
}
#[derive(Debug, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("")]
    NotWireFormat,
    #[error("")]
    Other,
}
impl Registry {
    pub(crate) async fn decoder(
        &self,
        _: &crate::broker::session::Session,
    ) -> Result<Decoder, ApiError> {
        Ok(Decoder)
    }
}
impl Decoder {
    pub(crate) fn decode(&self, _: &[u8]) -> Result<Decoded, DecodeError> {
        Err(DecodeError::NotWireFormat)
    }
}
