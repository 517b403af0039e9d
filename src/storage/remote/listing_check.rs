//! Tells a store's listing from other documents, which `object_store` would take for an empty or a
//! complete one. A missing name can make a log look shorter, or a segment look lost.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use reqwest::Url;
use serde::Deserialize;
use serde::de::IgnoredAny;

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
    first_child: Option<String>,
    page: Page,
}

/// It is read by the client's own deserializer, so that both see the same values.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    prefix: Option<String>,
    is_truncated: Option<String>,
    next_continuation_token: Option<String>,
    /// Azure's token.
    next_marker: Option<String>,
    error: Option<IgnoredAny>,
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
            let page = &document.page;
            page.error.is_some()
                || page.is_cut_short()
                || page.leads_to_itself(query)
                || !self.accepts_prefix(query, page)
                || !self.accepts_root(standard_root, &document)
        })
    }

    fn accepts_prefix(&self, query: &str, page: &Page) -> bool {
        let Some(requested) = parameter(query, "prefix") else { return true };
        let Some(listed) = text_of(&page.prefix) else {
            return !self.repeats_prefix.load(Ordering::Relaxed);
        };
        let is_repeated = listed == requested;
        self.repeats_prefix.fetch_or(is_repeated, Ordering::Relaxed);
        is_repeated
    }

    fn accepts_root(&self, standard_root: &str, document: &Document<'_>) -> bool {
        let Document { text, root, first_child, .. } = document;
        let has_entries = first_child.as_deref().is_some_and(|name| ENTRIES.contains(&name));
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
        let page = quick_xml::de::from_str(text).ok()?;
        let mut reader = Reader::from_str(text);
        let root = loop {
            match reader.read_event().ok()? {
                Event::Start(tag) | Event::Empty(tag) => break name_of(&tag),
                Event::Decl(_) | Event::DocType(_) | Event::PI(_) | Event::Comment(_) => {}
                Event::Text(space) if space.trim_ascii().is_empty() => {}
                _ => return None,
            }
        };
        let first_child = loop {
            match reader.read_event().ok()? {
                Event::Start(tag) => break Some(name_of(&tag)),
                Event::End(_) | Event::Eof => break None,
                _ => {}
            }
        };
        Some(Self { text, root, first_child, page })
    }
}

impl Page {
    /// The client takes a page without a token for the last. A store without version 2 of S3's
    /// listing never sends one.
    fn is_cut_short(&self) -> bool {
        text_of(&self.is_truncated)
            .is_some_and(|flag| flag != "0" && !flag.eq_ignore_ascii_case("false"))
            && text_of(&self.next_continuation_token).is_none()
    }

    /// The client would request this page for ever, as from a cache that ignores the token.
    fn leads_to_itself(&self, query: &str) -> bool {
        let tokens =
            [("continuation-token", &self.next_continuation_token), ("marker", &self.next_marker)];
        tokens.into_iter().any(|(name, next)| next.is_some() && *next == parameter(query, name))
    }
}

/// An empty element counts as none.
fn text_of(element: &Option<String>) -> Option<&str> {
    element.as_deref().map(str::trim).filter(|text| !text.is_empty())
}

/// An empty parameter counts as none.
fn parameter(query: &str, name: &str) -> Option<String> {
    let url = Url::parse(&format!("store:?{query}")).ok()?;
    let (_, value) = url.query_pairs().find(|(key, value)| key == name && !value.is_empty())?;
    Some(value.into_owned())
}

fn name_of(tag: &BytesStart<'_>) -> String {
    tag.local_name().as_ref().to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OF_S3: &str = "delimiter=%2F&list-type=2&prefix=a%3D1%2Fwal%2F";
    const EMPTY: &str =
        "<?xml version='1.0'?><ListBucketResult><Prefix>a=1/wal/</Prefix></ListBucketResult>";
    const OF_AZURE: &str =
        "\u{feff}<?xml version='1.0'?><EnumerationResults><Blobs/></EnumerationResults>";

    #[test]
    fn only_the_requested_listing_passes() {
        for foreign in [
            "<HTML lang='en'>Sign in</HTML>",
            "<!DOCTYPE html><title>Sign in</title>",
            "<?xml version='1.0'?>\n<Error><Code>InternalError</Code></Error>",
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
            "<Prefix>a=1/wal/</Prefix><Error><Code>InternalError</Code></Error>",
            "<IsTruncated>true</IsTruncated><NextContinuationToken xsi:nil='true' \
             xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance'>a</NextContinuationToken>",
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
    fn a_page_must_not_have_the_token_of_its_own_request() {
        for (query, root, element) in [
            ("list-type=2&continuation-token=a%2Bb", "ListBucketResult", "NextContinuationToken"),
            ("comp=list&marker=a%2Bb", "EnumerationResults", "NextMarker"),
        ] {
            let is_rejected = |token: &str| {
                let page = format!("<{root}><{element}>{token}</{element}></{root}>");
                ListingCheck::default().rejects(query, page.as_bytes())
            };
            assert_eq!(["a+b", "c", ""].map(is_rejected), [true, false, false], "{query}");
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
            start in "(<\\?xml version='1\\.0'\\?>)?<[a-z!:]{1,6}( a='.{0,9}')?/?>[a-z<>/?: ]{0,20}",
            rest in prop::collection::vec(any::<u8>(), 0..2_048),
        ) {
            let check = ListingCheck::default();
            prop_assert!(!check.rejects(OF_S3, EMPTY.as_bytes()));
            prop_assert!(check.rejects(OF_S3, &[start.as_bytes(), &rest].concat()));
            prop_assert!(check.rejects(OF_S3, &rest));
        }
    }
}
