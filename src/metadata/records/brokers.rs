//! `RegisterBrokerRecord` and the records that change a registration.

use highwater_types::wire::{Encoding, StructReader, StructWriter, WireError, wire_structs};
use highwater_types::{BrokerId, DirectoryId, Uuid};

wire_structs! {
    /// Registers a broker. Its broker epoch is the offset of this record.
    struct RegisterBroker {
        broker_id: BrokerId,
        is_migrating_zk_broker: bool [2..],
        incarnation_id: Uuid,
        broker_epoch: i64,
        endpoints: Vec<Endpoint>,
        features: Vec<SupportedFeature>,
        rack: Option<String>,
        fenced: bool,
        in_controlled_shutdown: bool [1..],
    } tagged {
        0 => log_dirs: Vec<DirectoryId> [3..],
        1 => cordoned_log_dirs: Option<Vec<DirectoryId>> [4..],
    }

    /// An advertised listener.
    struct Endpoint {
        name: String,
        host: String,
        port: u16,
        /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
        security_protocol: i16,
    }

    struct SupportedFeature {
        name: String,
        min: i16,
        max: i16,
    }

    /// Permanently removes a broker's registration.
    #[derive(Copy)]
    struct UnregisterBroker {
        broker_id: BrokerId,
        broker_epoch: i64,
    }

    struct BrokerRegistrationChange {
        broker_id: BrokerId,
        broker_epoch: i64,
    } tagged {
        0 => fenced: Option<bool> as Sign,
        /// Only a new registration resets this.
        1 => in_controlled_shutdown: bool [1..],
        2 => log_dirs: Vec<DirectoryId> [2..],
        3 => cordoned_log_dirs: Option<Vec<DirectoryId>> [3..],
    }
}

/// `FenceBrokerRecord` and `UnfenceBrokerRecord`, which differ only in their record type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FencedChange {
    pub broker_id: BrokerId,
    pub broker_epoch: i64,
    pub fenced: bool,
}

impl RegisterBroker {
    /// Kafka registers every feature level that it supports, and Highwater only the finalized ones.
    pub fn is_by_highwater(&self) -> bool {
        self.feature("kraft.version").is_none()
            && self.feature(super::METADATA_VERSION).is_some_and(|version| version.min > 1)
    }

    fn feature(&self, name: &str) -> Option<&SupportedFeature> {
        self.features.iter().find(|feature| feature.name == name)
    }
}

/// 1 for true, −1 for false, and 0 for no change.
struct Sign;

impl Encoding<Option<bool>> for Sign {
    fn read(r: &mut StructReader<'_>, _: i16) -> Result<Option<bool>, WireError> {
        let sign = r.i8()?;
        Ok((sign != 0).then_some(sign > 0))
    }

    fn write(value: &Option<bool>, w: &mut StructWriter, _: i16) {
        w.i8(match value {
            Some(true) => 1,
            Some(false) => -1,
            None => 0,
        });
    }
}
