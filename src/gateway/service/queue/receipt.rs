//! Names one delivery of one record to one receiver.
//!
//! Its text is URL-safe base64 of: member id (16 bytes), topic id (16), partition (4), offset (8),
//! delivery count (2), load id (4). It is no secret, because it counts only from the receiver's
//! principal, and it has no version, because no receiver outlives the process.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Buf as _;
use highwater_broker::share::{AcknowledgeType, Acknowledgement, TopicIdPartition};
use highwater_types::{Offset, PartitionIndex, Uuid};

use crate::error::ApiError;

const BYTES: usize = 50;
/// Earlier releases had no load id. Their receipts have expired, and are not malformed.
const EARLIER_BYTES: usize = 46;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt {
    pub(super) member: Uuid,
    pub(super) partition: TopicIdPartition,
    pub(super) offset: Offset,
    pub(super) delivery_count: i16,
    pub(super) load_id: i32,
}

impl Receipt {
    pub(super) fn acknowledgement(self, kind: AcknowledgeType) -> Acknowledgement {
        let offsets = self.offset..self.offset.plus(1);
        Acknowledgement {
            delivery_count: Some(self.delivery_count),
            load_id: Some(self.load_id),
            ..Acknowledgement::new(offsets, kind)
        }
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields: [&[u8]; 6] = [
            &self.member.to_bytes(),
            &self.partition.topic_id.to_bytes(),
            &self.partition.partition.get().to_be_bytes(),
            &self.offset.get().to_be_bytes(),
            &self.delivery_count.to_be_bytes(),
            &self.load_id.to_be_bytes(),
        ];
        f.write_str(&URL_SAFE_NO_PAD.encode(fields.concat()))
    }
}

impl FromStr for Receipt {
    type Err = ApiError;

    fn from_str(text: &str) -> Result<Self, ApiError> {
        let mut bytes = [0; BYTES];
        if !matches!(URL_SAFE_NO_PAD.decode_slice(text, &mut bytes), Ok(BYTES | EARLIER_BYTES)) {
            return Err(ApiError::new(422, "this is not a receipt that a receive has returned"));
        }
        let mut fields = &bytes[..];
        let member = Uuid::from_bytes(fields.get_u128().to_be_bytes());
        let topic_id = Uuid::from_bytes(fields.get_u128().to_be_bytes());
        let partition = PartitionIndex::new(fields.get_i32());
        let partition = TopicIdPartition { topic_id, partition };
        Ok(Self {
            member,
            partition,
            offset: Offset::new(fields.get_i64()),
            delivery_count: fields.get_i16(),
            load_id: fields.get_i32(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_receipt_of_an_earlier_release_is_well_formed() {
        let receipt: Receipt = URL_SAFE_NO_PAD.encode([1; 46]).parse().unwrap();
        assert_eq!(receipt.delivery_count, 0x0101);
    }

    proptest! {
        #[test]
        fn a_text_is_refused_or_read_back_unchanged(text in "[A-Za-z0-9_-]{65,68}[AQgw]|.{0,70}") {
            match text.parse::<Receipt>() {
                Ok(receipt) => prop_assert_eq!(receipt.to_string(), text),
                Err(error) => prop_assert_eq!(error.error_code, 422),
            }
        }
    }
}
