//! Tells a store's listing from other documents, which `object_store` would take for an empty or a
//! complete one. A missing name can make a log look shorter, or a segment look lost.

use std::sync::OnceLock;

/// A document's root element begins within this many bytes.
const PROLOG_BYTES_MAX: usize = 1_024;
/// The parameter that requests a listing from S3 and from Azure, with the root of its response.
const ROOTS: [(&str, &str); 2] =
    [("list-type=2", "ListBucketResult"), ("comp=list", "EnumerationResults")];
const ENTRIES: [&str; 2] = ["Contents", "CommonPrefixes"];

/// Emulators vary the name of the root element, so it is learned from a store's first listing.
#[derive(Debug, Default)]
pub(super) struct ListingCheck {
    root: OnceLock<String>,
}

impl ListingCheck {
    /// True if `query` requests a listing, and `body` is not that listing.
    pub(super) fn rejects(&self, query: &str, body: &[u8]) -> bool {
        let is_given = |parameter: &str| query.split('&').any(|given| given == parameter);
        let Some((_, standard_root)) = ROOTS.iter().find(|(parameter, _)| is_given(parameter))
        else {
            return false;
        };
        let text = String::from_utf8_lossy(body);
        // A store without version 2 of S3's listing continues in a way that the client ignores.
        let is_cut_short =
            text.contains("<IsTruncated>true<") && !text.contains("<NextContinuationToken>");
        is_cut_short || has_other_prefix(query, &text) || !self.accepts_root(standard_root, &text)
    }

    fn accepts_root(&self, standard_root: &str, text: &str) -> bool {
        let start = &text[..text.floor_char_boundary(PROLOG_BYTES_MAX)];
        let markup = start.trim_start_matches('\u{feff}').trim_start().strip_prefix('<');
        let mut tags = markup.unwrap_or_default().split('<').filter(|tag| !tag.starts_with('?'));
        let root = tags.next().unwrap_or_default();
        let name = local_name(root);
        let next = tags.next().unwrap_or_default();
        if name == standard_root || ENTRIES.contains(&local_name(next)) {
            return name == self.root.get_or_init(|| name.to_owned());
        }
        match self.root.get() {
            Some(known) => name == known,
            // An emulator's listing of a new store.
            None => text == format!("<{name}></{name}>"),
        }
    }
}

/// The first such element repeats the requested prefix, or is a folder below it.
fn has_other_prefix(query: &str, text: &str) -> bool {
    let requested = query.split('&').find_map(|parameter| parameter.strip_prefix("prefix="));
    // No other character of a name is escaped.
    let requested = requested.unwrap_or_default().replace("%2F", "/").replace("%3D", "=");
    text.split_once("<Prefix>").is_some_and(|(_, listed)| !listed.starts_with(&requested))
}

/// The name in a start tag, without its namespace prefix.
fn local_name(tag: &str) -> &str {
    let name = tag.split([' ', '\n', '\r', '\t', '/', '>']).next().unwrap_or_default();
    name.rsplit_once(':').map_or(name, |(_, local)| local)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OF_S3: &str = "delimiter=%2F&list-type=2&prefix=a%3D1%2Fwal%2F";
    const EMPTY: &str = "<?xml?><ListBucketResult><Prefix>a=1/wal/</Prefix></ListBucketResult>";
    const OF_AZURE: &str = "\u{feff}<?xml?><EnumerationResults><Blobs/></EnumerationResults>";

    #[test]
    fn only_the_requested_listing_passes() {
        for foreign in [
            "<HTML lang='en'>Sign in</HTML>",
            "<!DOCTYPE html><title>Sign in</title>",
            "<?xml?>\n<Error><Code>InternalError</Code></Error>",
            "<Response status='error'></Response>",
            "<ok/>",
            "OK <3",
            "",
            OF_AZURE,
            "<ListBucketResult><Prefix>other/</Prefix></ListBucketResult>",
            "<ListBucketResult><IsTruncated>true</IsTruncated><NextMarker>a</NextMarker>",
        ] {
            assert!(ListingCheck::default().rejects(OF_S3, foreign.as_bytes()), "{foreign}");
        }
        for (query, listing) in [
            (OF_S3, EMPTY),
            (OF_S3, "<s3:ListBucketResult xmlns:s3='x'></s3:ListBucketResult>"),
            ("restype=container&comp=list", OF_AZURE),
            ("uploads", "no listing"),
        ] {
            assert!(!ListingCheck::default().rejects(query, listing.as_bytes()), "{listing}");
        }
    }

    #[test]
    fn a_store_keeps_its_root_element() {
        let of_emulator = ["<R></R>", "<R><Contents><Key>k</Key></Contents></R>", "<R></R>"];
        for listings in [&of_emulator[..], &[EMPTY]] {
            let check = ListingCheck::default();
            assert!(listings.iter().all(|listing| !check.rejects(OF_S3, listing.as_bytes())));
            assert!(check.rejects(OF_S3, b"<Response></Response>"));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(39),
            ..ProptestConfig::default()
        })]

        #[test]
        fn no_other_document_passes_after_a_listing(
            start in "(<\\?xml\\?>)?<[a-z!:]{1,6}( a='.{0,9}')?/?>[a-z<>/?: ]{0,20}",
            rest in prop::collection::vec(any::<u8>(), 0..2 * PROLOG_BYTES_MAX),
        ) {
            let check = ListingCheck::default();
            prop_assert!(!check.rejects(OF_S3, &[EMPTY.as_bytes(), &rest].concat()));
            prop_assert!(check.rejects(OF_S3, &[start.as_bytes(), &rest].concat()));
            prop_assert!(check.rejects(OF_S3, &rest));
        }
    }
}
