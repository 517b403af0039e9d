//! Tells a store's listing from other documents, which `object_store` would take for an empty or a
//! complete one. A missing name can make a log look shorter, or a segment look lost.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// A document's root element begins within this many bytes.
const PROLOG_BYTES_MAX: usize = 1_024;
/// The parameter that requests a listing from S3 and from Azure, with the root of its response.
const ROOTS: [(&str, &str); 2] =
    [("list-type=2", "ListBucketResult"), ("comp=list", "EnumerationResults")];
const ENTRIES: [&str; 2] = ["Contents", "CommonPrefixes"];

/// Emulators vary the name of the root element and omit the prefix, so both are learned from a
/// store's earlier listings.
#[derive(Debug, Default)]
pub(super) struct ListingCheck {
    root: OnceLock<String>,
    repeats_prefix: AtomicBool,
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
        is_cut_short
            || !self.accepts_prefix(query, &text)
            || !self.accepts_root(standard_root, &text)
    }

    /// The first such element repeats the requested prefix, or is a folder below it.
    fn accepts_prefix(&self, query: &str, text: &str) -> bool {
        let Some(requested) = requested_prefix(query) else { return true };
        let Some((_, rest)) = text.split_once("<Prefix>") else {
            return !self.repeats_prefix.load(Ordering::Relaxed);
        };
        let listed = rest.split_once("</Prefix>").map_or(rest, |(listed, _)| listed);
        let listed = listed.replace("&#61;", "=").replace("&#47;", "/");
        self.repeats_prefix.fetch_or(listed == requested, Ordering::Relaxed);
        listed.starts_with(&requested)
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
            None => text == format!("<{name}></{name}>") && !name.eq_ignore_ascii_case("html"),
        }
    }
}

fn requested_prefix(query: &str) -> Option<String> {
    let escaped = query.split('&').find_map(|parameter| parameter.strip_prefix("prefix="))?;
    // No other character of a name is escaped.
    (!escaped.is_empty()).then(|| escaped.replace("%2F", "/").replace("%3D", "="))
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
            "<html></html>",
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
            (OF_S3, "<ListBucketResult><Prefix>a&#61;1/wal/</Prefix></ListBucketResult>"),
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

    #[test]
    fn a_store_that_has_repeated_the_prefix_must_keep_doing_so() {
        let bare = b"<ListBucketResult></ListBucketResult>";
        let folder = "<ListBucketResult><CommonPrefixes><Prefix>a=1/wal/7/</Prefix>";
        let check = ListingCheck::default();
        assert!(!check.rejects(OF_S3, folder.as_bytes()) && !check.rejects(OF_S3, bare));
        assert!(!check.rejects(OF_S3, EMPTY.as_bytes()));
        assert!(check.rejects(OF_S3, bare));
        assert!(!check.rejects("list-type=2", bare));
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
