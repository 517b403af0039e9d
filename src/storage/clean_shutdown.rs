//! `.kafka_cleanshutdown`, the marker that a clean shutdown writes last (Kafka's
//! `CleanShutdownFileHandler`).
//!
//! It is one JSON object, `{"version":0,"brokerEpoch":492}`. Its presence means that no log needs
//! recovery. The epoch identifies the broker registration that shut down.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanShutdown {
    /// The broker epoch at shutdown; `None` if an older or foreign writer omitted it.
    pub broker_epoch: Option<i64>,
}

impl CleanShutdown {
    pub const FILE_NAME: &'static str = ".kafka_cleanshutdown";

    /// Parses the file. As in Kafka, an empty or malformed file still indicates a clean shutdown.
    pub fn decode(bytes: &[u8]) -> Self {
        let parsed: Option<serde_json::Value> = serde_json::from_slice(bytes).ok();
        let broker_epoch = parsed.and_then(|json| {
            (json.get("version")?.as_i64()? == 0).then(|| json.get("brokerEpoch")?.as_i64())?
        });
        Self { broker_epoch }
    }

    /// Encodes the file. An unknown epoch is written as -1, as in Kafka.
    pub fn encode(self) -> Vec<u8> {
        let epoch = self.broker_epoch.unwrap_or(-1);
        format!("{{\"version\":0,\"brokerEpoch\":{epoch}}}").into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_file_is_read_and_written_byte_for_byte() {
        let golden = br#"{"version":0,"brokerEpoch":492}"#;
        let read = CleanShutdown::decode(golden);
        assert_eq!(read, CleanShutdown { broker_epoch: Some(492) });
        assert_eq!(read.encode(), golden);
    }

    #[test]
    fn marker_without_a_valid_epoch_still_means_clean_shutdown() {
        for bytes in [&b""[..], b"{", b"{}", b"[1]", b"{\"version\":1,\"brokerEpoch\":4}", &[0xff]]
        {
            assert_eq!(CleanShutdown::decode(bytes), CleanShutdown { broker_epoch: None });
        }
    }
}
