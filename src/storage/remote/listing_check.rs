//! Tells a store's listing from other documents, which `object_store` would take for an empty or a
//! complete one. A missing name can make a log look shorter, or a segment look lost.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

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

/// The names are without their namespace prefixes.
struct Document<'a> {
    text: &'a str,
    root: String,
    /// The name and the decoded text of each element directly below the root.
    children: Vec<(String, String)>,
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
        Document::parse(&text).is_none_or(|document| {
            document.is_cut_short()
                || !self.accepts_prefix(query, &document)
                || !self.accepts_root(standard_root, &document)
        })
    }

    fn accepts_prefix(&self, query: &str, document: &Document<'_>) -> bool {
        let Some(requested) = requested_prefix(query) else { return true };
        let Some(listed) = document.child("Prefix") else {
            return !self.repeats_prefix.load(Ordering::Relaxed);
        };
        let is_repeated = listed == requested;
        self.repeats_prefix.fetch_or(is_repeated, Ordering::Relaxed);
        is_repeated
    }

    fn accepts_root(&self, standard_root: &str, document: &Document<'_>) -> bool {
        let Document { text, root, children } = document;
        let has_entries = children.first().is_some_and(|(name, _)| ENTRIES.contains(&&**name));
        if root == standard_root || has_entries {
            return root == self.root.get_or_init(|| root.clone());
        }
        match self.root.get() {
            Some(known) => root == known,
            // An emulator's listing of a new store.
            None => *text == format!("<{root}></{root}>") && !root.eq_ignore_ascii_case("html"),
        }
    }
}

impl<'a> Document<'a> {
    /// Returns `None` unless the root element is well-formed and complete.
    fn parse(text: &'a str) -> Option<Self> {
        let text = text.trim_start_matches('\u{feff}');
        let mut reader = Reader::from_str(text);
        let mut children = Vec::new();
        let root = loop {
            match reader.read_event().ok()? {
                Event::Start(tag) => break name_of(&tag),
                Event::Empty(tag) => return Some(Self { text, root: name_of(&tag), children }),
                Event::Decl(_) | Event::DocType(_) | Event::PI(_) | Event::Comment(_) => {}
                Event::Text(space) if space.trim_ascii().is_empty() => {}
                _ => return None,
            }
        };
        loop {
            match reader.read_event().ok()? {
                Event::Start(tag) => children.push((name_of(&tag), read_text(&mut reader)?)),
                Event::End(_) => return Some(Self { text, root, children }),
                Event::Eof => return None,
                _ => {}
            }
        }
    }

    /// An empty element counts as none.
    fn child(&self, name: &str) -> Option<&str> {
        let found = self.children.iter().find(|(found, _)| found == name);
        found.map(|(_, text)| text.trim()).filter(|text| !text.is_empty())
    }

    /// The client takes a page without a token for the last. A store without version 2 of S3's
    /// listing never sends one.
    fn is_cut_short(&self) -> bool {
        self.child("IsTruncated")
            .is_some_and(|flag| flag != "0" && !flag.eq_ignore_ascii_case("false"))
            && self.child("NextContinuationToken").is_none()
    }
}

fn requested_prefix(query: &str) -> Option<String> {
    let escaped = query.split('&').find_map(|parameter| parameter.strip_prefix("prefix="))?;
    // No other character of a name is escaped.
    (!escaped.is_empty()).then(|| escaped.replace("%2F", "/").replace("%3D", "="))
}

/// Reads to the end of the current element, and returns its own text as the client decodes it.
fn read_text(reader: &mut Reader<&[u8]>) -> Option<String> {
    let mut text = String::new();
    loop {
        match reader.read_event().ok()? {
            Event::Text(part) => text += &part.decode().ok()?,
            Event::CData(part) => text += &part.decode().ok()?,
            Event::GeneralRef(name) => {
                text += &unescape(&format!("&{};", name.decode().ok()?)).ok()?;
            }
            Event::Start(nested) => _ = reader.read_to_end(nested.name()).ok()?,
            Event::End(_) => return Some(text),
            Event::Eof => return None,
            _ => {}
        }
    }
}

fn name_of(tag: &BytesStart<'_>) -> String {
    String::from_utf8_lossy(tag.local_name().as_ref()).into_owned()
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
            "<ListBucketResult><Prefix>a=1/wal/</Prefix>",
        ] {
            assert!(ListingCheck::default().rejects(OF_S3, foreign.as_bytes()), "{foreign}");
        }
        for content in [
            "<Prefix>a=1/wal/7/</Prefix>",
            "<IsTruncated>true</IsTruncated><NextMarker>a</NextMarker>",
            "<IsTruncated> true </IsTruncated><NextContinuationToken/>",
            "<IsTruncated>1</IsTruncated><!--<NextContinuationToken>a</NextContinuationToken>-->",
        ] {
            let listing = format!("<ListBucketResult>{content}</ListBucketResult>");
            assert!(ListingCheck::default().rejects(OF_S3, listing.as_bytes()), "{listing}");
        }
        for (query, listing) in [
            (OF_S3, EMPTY),
            (OF_S3, "<ListBucketResult><Prefix><![CDATA[a=1/wal/]]></Prefix></ListBucketResult>"),
            (OF_S3, "<ListBucketResult><IsTruncated>0</IsTruncated></ListBucketResult>"),
            (OF_S3, "<ListBucketResult><Prefix>a&#61;1/wal/</Prefix></ListBucketResult>"),
            (OF_S3, "<s3:ListBucketResult xmlns:s3='x'></s3:ListBucketResult>"),
            ("restype=container&comp=list", OF_AZURE),
            ("uploads", "no listing"),
        ] {
            assert!(!ListingCheck::default().rejects(query, listing.as_bytes()), "{listing}");
        }
    }

    #[test]
    fn a_truncated_listing_needs_a_token_that_has_text() {
        let is_rejected = |token: &str| {
            let listing = format!(
                "<ListBucketResult><IsTruncated>true</IsTruncated>\
                 <NextContinuationToken>{token}</NextContinuationToken></ListBucketResult>"
            );
            ListingCheck::default().rejects(OF_S3, listing.as_bytes())
        };
        for token in ["", " ", "&#32;", "<![CDATA[]]>", "<!-- a -->", "<?a?>", "<a>b</a>"] {
            assert!(is_rejected(token), "{token}");
        }
        for token in ["a", "&amp;", "<![CDATA[a]]>"] {
            assert!(!is_rejected(token), "{token}");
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
        let folder = "<ListBucketResult><CommonPrefixes><Prefix>a=1/wal/7/</Prefix>\
                      </CommonPrefixes></ListBucketResult>";
        let check = ListingCheck::default();
        assert!(!check.rejects(OF_S3, folder.as_bytes()) && !check.rejects(OF_S3, bare));
        assert!(!check.rejects(OF_S3, EMPTY.as_bytes()));
        assert!(check.rejects(OF_S3, bare) && check.rejects(OF_S3, folder.as_bytes()));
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
            rest in prop::collection::vec(any::<u8>(), 0..2_048),
        ) {
            let check = ListingCheck::default();
            prop_assert!(!check.rejects(OF_S3, &[EMPTY.as_bytes(), &rest].concat()));
            prop_assert!(check.rejects(OF_S3, &[start.as_bytes(), &rest].concat()));
            prop_assert!(check.rejects(OF_S3, &rest));
        }
    }
}
