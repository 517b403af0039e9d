//! Builds a request of any API and version from the guard's layout and a list of values.
//!
//! The values are separated by spaces and belong to the fields of the layout in order, including
//! the fields that the version lacks. `~` is null, `''` an empty string and `[]` an empty array.
//! `_` or no value is the default: zero, the name, the topic id, a batch, or an array of one
//! element, whose values follow. A nullable struct is null unless it is `+`.

use std::str::SplitWhitespace;

use bytes::{BufMut, Bytes};
use highwater_kafka::guard::{Field, Kind};

use super::NAME;
use crate::peer::{Peer, api};
use crate::support::batches::{Sender, batch};
use crate::{messages, synthetic};

#[derive(Clone, Copy, Debug)]
pub(super) struct Request<'a> {
    pub(super) key: i16,
    pub(super) version: i16,
    pub(super) values: &'a str,
    pub(super) name: &'a str,
    pub(super) topic_id: [u8; 16],
}

impl<'a> Request<'a> {
    pub(super) fn new(key: i16, version: i16, values: &'a str) -> Self {
        Self { key, version, values, name: NAME, topic_id: [0; 16] }
    }

    pub(super) fn body(self) -> Vec<u8> {
        let mut encoder =
            Encoder { request: self, values: self.values.split_whitespace(), out: Vec::new() };
        encoder.fields(synthetic::layout(api(self.key)));
        encoder.out
    }

    pub(super) async fn send(self, peer: &mut Peer) -> Bytes {
        let response = peer.round_trip(api(self.key), self.version, &self.body()).await;
        response.unwrap_or_else(|| panic!("{self:?}: closed"))
    }

    /// Sends the request and returns the distinct error codes of the response.
    pub(super) async fn codes(self, peer: &mut Peer) -> Vec<i16> {
        self.codes_in(self.send(peer).await)
    }

    pub(super) fn codes_in(self, response: Bytes) -> Vec<i16> {
        let text = messages::response(self.key, self.version, response).expect("decodes").text;
        let number = |rest: &str| rest.split([',', ')', ' ']).next().unwrap().parse().unwrap();
        let mut codes: Vec<i16> = text.split("error_code: ").skip(1).map(number).collect();
        codes.retain(|code| *code != 0);
        codes.dedup();
        codes
    }
}

struct Encoder<'a> {
    request: Request<'a>,
    values: SplitWhitespace<'a>,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn is_flexible(&self) -> bool {
        api(self.request.key).is_flexible(self.request.version)
    }

    fn fields(&mut self, fields: &[Field]) {
        for field in fields {
            let start = self.out.len();
            self.value(&field.kind);
            if !field.is_in(self.request.version) {
                self.out.truncate(start);
            }
        }
        if self.is_flexible() {
            self.out.put_u8(0);
        }
    }

    fn value(&mut self, kind: &Kind) {
        match (kind, self.values.next().unwrap_or("_")) {
            (Kind::Tags, _) => self.out.put_u8(0),
            (Kind::Fixed(16), "_") => self.out.put_slice(&self.request.topic_id),
            (Kind::Fixed(len), "_" | "0") => self.out.put_bytes(0, *len),
            (Kind::Fixed(len), number) => self.out.put_int(number.parse().unwrap(), *len),
            (Kind::Text, "~") => self.len(-1, 2),
            (Kind::Text, "_") => self.bytes(self.request.name.as_bytes(), 2),
            (Kind::Text, text) => self.bytes(text.trim_matches('\'').as_bytes(), 2),
            (Kind::Blob, value) => {
                let sender = Sender { id: 0, epoch: 0, sequence: 0, transactional: true };
                let sender = (value == "transactional").then_some(sender);
                self.bytes(&batch(&[(b"payload", 1)], sender), 4);
            }
            (Kind::Optional(fields), "+") => {
                self.out.put_i8(1);
                self.fields(fields);
            }
            (Kind::Optional(_), _) => self.out.put_i8(-1),
            (_, "~") => self.len(-1, 4),
            (_, "[]") => self.len(0, 4),
            (Kind::Structs(fields), _) => {
                self.len(1, 4);
                self.fields(fields);
            }
            (Kind::List(element), _) => {
                self.len(1, 4);
                self.value(element);
            }
        }
    }

    fn bytes(&mut self, bytes: &[u8], width: usize) {
        self.len(bytes.len() as i64, width);
        self.out.put_slice(bytes);
    }

    fn len(&mut self, len: i64, width: usize) {
        assert!(len < 127, "a compact length of one byte");
        if self.is_flexible() {
            self.out.put_i8(len as i8 + 1)
        } else {
            self.out.put_int(len, width)
        }
    }
}
