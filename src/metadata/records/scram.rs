//! The records of SCRAM credentials. The image keeps them encoded, like other [`OpaqueChange`]s.
//!
//! ```text
//! UserScramCredentialRecord (11)        name, mechanism i8, salt, stored key, server key,
//!                                       iterations i32
//! RemoveUserScramCredentialRecord (22)  name, mechanism i8
//! ```

use highwater_security::sasl::scram::{ScramCredential, ScramMechanism, ScramUser};
use highwater_types::wire::{StructWriter, WireError};

use super::{MetadataRecord, OpaqueChange, OpaqueKey, skip_frame};

const UPSERT: u32 = 11;
const REMOVE: u32 = 22;

pub fn upsert(user: &ScramUser) -> MetadataRecord {
    let ScramCredential { salt, stored_key, server_key, iterations } = &user.credential;
    record(UPSERT, &user.name, user.mechanism, |w| {
        w.bytes(salt);
        w.bytes(stored_key.expose());
        w.bytes(server_key.expose());
        w.i32(*iterations);
    })
}

pub fn remove(name: &str, mechanism: ScramMechanism) -> MetadataRecord {
    record(REMOVE, name, mechanism, |_| {})
}

/// Decodes the value of an [`upsert`] record.
pub fn decode(value: &[u8]) -> Result<ScramCredential, WireError> {
    let mut r = skip_frame(value)?;
    r.text()?;
    r.i8()?;
    Ok(ScramCredential {
        salt: r.bytes()?.to_vec(),
        stored_key: r.bytes()?.to_vec().into(),
        server_key: r.bytes()?.to_vec().into(),
        iterations: r.i32()?,
    })
}

fn record(
    kind: u32,
    name: &str,
    mechanism: ScramMechanism,
    rest: impl FnOnce(&mut StructWriter),
) -> MetadataRecord {
    let key = OpaqueKey::Scram(name.to_owned(), mechanism as i8);
    MetadataRecord::Opaque(OpaqueChange::encode(kind, key, kind == REMOVE, |w| {
        w.string(name);
        w.i8(mechanism as i8);
        rest(w);
    }))
}

#[cfg(test)]
mod tests {
    use highwater_env::SystemRandom;
    use highwater_security::sasl::scram::parse_user;

    use super::*;
    use crate::records::Versioned;

    /// What Kafka 4.4.0 wrote to its metadata log for `tests/golden/sasl/capture.py`.
    const KAFKA_UPSERT: &str = "010b0006616c696365010573616c7421bbe88bb3da86e31a73f27e22045265cdefdf54e8\
        cfda386a4085f1fcd0221524217a5421e304f8f1ea5e669c170719628487629be044923a77b1400577f202cb22\
        0000100000";
    const KAFKA_REMOVAL: &str = "01160004626f620200";

    #[test]
    fn records_are_those_of_kafka() {
        let spec = "SCRAM-SHA-256=[name=alice,password=pencil,salt=c2FsdA==]";
        let alice = parse_user(spec, &SystemRandom).unwrap();
        let removal = remove("bob", ScramMechanism::Sha512);
        for (record, expected) in [(upsert(&alice), KAFKA_UPSERT), (removal, KAFKA_REMOVAL)] {
            let record = Versioned { version: 0, record };
            let hex: String = record.encode().iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(hex, expected);
            assert_eq!(Versioned::decode(&record.encode()), Ok(record));
        }
        let value = Versioned { version: 0, record: upsert(&alice) }.encode();
        assert_eq!(decode(&value), Ok(alice.credential));
    }
}
