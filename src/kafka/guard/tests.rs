use highwater_types::wire::{Reader, Writer};
use proptest::prelude::*;

use super::{DESCRIBE_GROUPS, Weights, measure, with_valid_text};
use crate::api_table::APIS;

const WEIGHTS: Weights = Weights { element: 512, number: 16, text_byte: 8 };

proptest! {
    #[test]
    fn repair_replaces_invalid_text_and_keeps_everything_else(
        names in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 0..8),
        flexible: bool,
    ) {
        let version = if flexible { 5 } else { 3 };
        let mut body = Writer::new(0, flexible);
        body.len(Some(names.len()));
        for name in &names {
            if flexible { body.len(Some(name.len())) } else { body.int16(name.len() as i16) }
            body.raw(name);
        }
        body.raw(&[0xfe]);
        body.tag_count(0);
        let body = body.into_inner();
        let found = measure(DESCRIBE_GROUPS, version, flexible, &body, WEIGHTS, usize::MAX).unwrap();
        prop_assert_eq!(found.is_utf8, names.iter().all(|name| str::from_utf8(name).is_ok()));
        let repaired = with_valid_text(DESCRIBE_GROUPS, version, flexible, &body).unwrap();
        let mut reader = Reader::new(&repaired, flexible);
        prop_assert_eq!(reader.len(), Ok(Some(names.len())));
        for name in &names {
            prop_assert_eq!(reader.text().unwrap(), String::from_utf8_lossy(name));
        }
        prop_assert_eq!((reader.byte(), reader.remaining()), (Ok(0xfe), usize::from(flexible)));
    }

    /// Mostly small bytes, so that lengths and counts are often plausible.
    #[test]
    fn repaired_body_passes_the_guard_as_valid_utf8(
        body in prop::collection::vec(prop_oneof![4 => 0..4_u8, 1 => any::<u8>()], 0..120),
    ) {
        for api in APIS {
            let fields = api.layout;
            let version = *api.versions.end();
            let flexible = api.is_flexible(version);
            let weigh = |body: &[u8]| measure(fields, version, flexible, body, WEIGHTS, usize::MAX);
            let Ok(before) = weigh(&body) else { continue };
            let after = weigh(&with_valid_text(fields, version, flexible, &body).unwrap()).unwrap();
            prop_assert!(after.is_utf8 && after.bytes <= before.bytes, "{}", api.name);
            prop_assert_eq!(after.elements, before.elements);
        }
    }
}
