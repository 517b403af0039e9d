//! The format of write-ahead log objects and of summaries. All numbers are big-endian.
//!
//! ```text
//! object   "HWAL" · version u32 · header section · other sections · end section
//! section  kind u8 · length of the body u32 · body · CRC-32C u32 of those three
//! log      topic id uuid · partition i32
//!
//! 0 end                nothing
//! 1 header             a number u64 · name of this object
//! 2 identity           meta.properties
//! 3 metadata snapshot  end offset i64 · leader epoch i32 · a KRaft snapshot
//! 4 metadata           first offset i64 · end offset i64 · batches of the metadata log
//! 5 log state          log · first untiered offset i64 · log start offset i64 ·
//!                      cleaner offset i64 (-1 for none) · tier manifest, leader epoch checkpoint
//!                      and producer snapshot, each after its length u32 (0 for none)
//! 6 batches            log · first offset i64 · end offset i64 · log start offset i64 · batches
//! 7 adoption           sequence u64 of an object with adopted logs · each log that it stands for
//! 8 WAL store          id u64 of the WAL store in which the log objects after a summary may be
//! ```
//!
//! An object has version 3 if it has a section of kind 8, 2 with one of kind 7, and otherwise 1.
//!
//! | object | kinds | the number in its header |
//! |---|---|---|
//! | summary | 5 and 6, perhaps after 8 | the log object with which a replay continues |
//! | adopted logs | 5 and 6 | 0 |
//! | log object | 6 and 7 | version u8 (1) · how many objects were confirmed before its upload u56 |
//! | entry of the metadata log | 4, 3 or both | the random part of the previous entry's name |
//!
//! With version 1 of the state in etcd, a summary also has 3 and perhaps 2, and a log object 4.
//! A reader ignores the number in a log object unless it knows its version. In version 0 it is that
//! of the next object.

use std::io::{self, Read};
use std::ops::Range;

use highwater_types::wire::{Malformed, Reader};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};

use crate::checksum::crc32c;
use crate::remote::wal_names::SummaryId;

const MAGIC: [u8; 4] = *b"HWAL";
const VERSION: u32 = 1;
pub(super) const ADOPTION_VERSION: u32 = 2;
pub(super) const WAL_STORE_VERSION: u32 = 3;
/// The version of a log object's number, and the bits that follow it.
const NUMBER_VERSION: u64 = 1;
const NUMBER_BITS: u32 = 56;
const HEAD_LEN: usize = 5;
const CHECKSUM_LEN: usize = 4;
const WRONG_CHECKSUM: &str = "a section has a wrong checksum";

const END: u8 = 0;
const HEADER: u8 = 1;
const IDENTITY: u8 = 2;
const METADATA_SNAPSHOT: u8 = 3;
const METADATA: u8 = 4;
const LOG_STATE: u8 = 5;
const BATCHES: u8 = 6;
const ADOPTION: u8 = 7;
const WAL_STORE: u8 = 8;

/// The log of one partition.
pub type LogId = (TopicId, PartitionIndex);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Section<'a> {
    Identity(&'a [u8]),
    MetadataSnapshot { end: Offset, epoch: LeaderEpoch, bytes: &'a [u8] },
    Metadata { offsets: Range<Offset>, bytes: &'a [u8] },
    LogState(LogState<'a>),
    Batches { log: LogId, offsets: Range<Offset>, log_start: Offset, bytes: &'a [u8] },
    Adoption(Adoption),
    WalStore { id: u64 },
}

/// The logs begin here, with their sections in the object `adopted-SEQUENCE`. The write-ahead log
/// has nothing else of them since its last summary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Adoption {
    pub sequence: u64,
    pub logs: Vec<LogId>,
}

/// A part of a write-ahead log that is lost or cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the object {object}: {reason}")]
pub struct Damage<'a> {
    pub(super) object: &'a str,
    pub(super) reason: &'static str,
    /// What the bytes say, if they are one section with a wrong checksum.
    pub unverified: Option<Section<'a>>,
}

impl Damage<'_> {
    pub fn is_in_summary(&self) -> bool {
        SummaryId::parse(self.object).is_some()
    }
}

impl From<Damage<'_>> for io::Error {
    fn from(damage: Damage<'_>) -> Self {
        Self::new(io::ErrorKind::InvalidData, damage.to_string())
    }
}

/// Gets the sections and the damage in the order in which they were written.
pub type Visit<'v> = &'v mut dyn FnMut(Result<Section<'_>, Damage<'_>>) -> io::Result<()>;

/// Everything about a log except its untiered batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogState<'a> {
    pub log: LogId,
    pub untiered_start: Offset,
    pub log_start: Offset,
    pub cleaned_to: Option<Offset>,
    pub tier_manifest: &'a [u8],
    pub leader_epochs: &'a [u8],
    /// The producer state at `untiered_start`.
    pub producers: &'a [u8],
}

impl LogState<'_> {
    /// The state of a log that has never been written.
    pub fn empty(log: LogId) -> Self {
        Self {
            log,
            untiered_start: Offset::ZERO,
            log_start: Offset::ZERO,
            cleaned_to: None,
            tier_manifest: &[],
            leader_epochs: &[],
            producers: &[],
        }
    }
}

/// Starts the object `name`. The meaning of `number` depends on its kind.
pub(super) fn begin(name: &str, number: u64, out: &mut Vec<u8>) {
    out.extend(MAGIC);
    out.extend(VERSION.to_be_bytes());
    frame(HEADER, out, |out| {
        out.extend(number.to_be_bytes());
        out.extend(name.as_bytes());
    });
}

/// Marks the object in `out` as one that readers of earlier versions must not interpret.
pub(super) fn mark_version(version: u32, out: &mut [u8]) {
    out[MAGIC.len()..][..4].copy_from_slice(&version.to_be_bytes());
}

pub(super) fn encode_confirmed_end(end: u64) -> u64 {
    assert!(end >> NUMBER_BITS == 0, "a log has fewer than 2^56 objects");
    NUMBER_VERSION << NUMBER_BITS | end
}

pub(super) fn decode_confirmed_end(number: u64) -> Option<u64> {
    (number >> NUMBER_BITS == NUMBER_VERSION).then_some(number & ((1 << NUMBER_BITS) - 1))
}

pub(super) fn end(out: &mut Vec<u8>) {
    frame(END, out, |_| ());
}

impl Section<'_> {
    /// The one log that the section belongs to, if any.
    pub fn log(&self) -> Option<LogId> {
        match self {
            Self::LogState(LogState { log, .. }) | Self::Batches { log, .. } => Some(*log),
            Self::Identity(_)
            | Self::MetadataSnapshot { .. }
            | Self::Metadata { .. }
            | Self::Adoption(_)
            | Self::WalStore { .. } => None,
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Identity(bytes) => frame(IDENTITY, out, |out| out.extend_from_slice(bytes)),
            Self::MetadataSnapshot { end, epoch, bytes } => frame(METADATA_SNAPSHOT, out, |out| {
                put_offsets(out, &[*end]);
                out.extend(epoch.get().to_be_bytes());
                out.extend_from_slice(bytes);
            }),
            Self::Metadata { offsets, bytes } => frame(METADATA, out, |out| {
                put_offsets(out, &[offsets.start, offsets.end]);
                out.extend_from_slice(bytes);
            }),
            Self::LogState(state) => frame(LOG_STATE, out, |out| {
                put_log(out, state.log);
                let cleaned_to = state.cleaned_to.unwrap_or(Offset::NONE);
                put_offsets(out, &[state.untiered_start, state.log_start, cleaned_to]);
                for file in [state.tier_manifest, state.leader_epochs, state.producers] {
                    out.extend(length_of(file));
                    out.extend_from_slice(file);
                }
            }),
            Self::Batches { log, offsets, log_start, bytes } => frame(BATCHES, out, |out| {
                put_log(out, *log);
                put_offsets(out, &[offsets.start, offsets.end, *log_start]);
                out.extend_from_slice(bytes);
            }),
            Self::Adoption(Adoption { sequence, logs }) => frame(ADOPTION, out, |out| {
                out.extend(sequence.to_be_bytes());
                logs.iter().for_each(|log| put_log(out, *log));
            }),
            Self::WalStore { id } => frame(WAL_STORE, out, |out| out.extend(id.to_be_bytes())),
        }
    }
}

fn frame(kind: u8, out: &mut Vec<u8>, write_body: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend([kind, 0, 0, 0, 0]);
    write_body(out);
    let len = length_of(&out[start + HEAD_LEN..]);
    out[start + 1..start + HEAD_LEN].copy_from_slice(&len);
    out.extend(crc32c(&out[start..]).to_be_bytes());
}

fn length_of(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).expect("a section is smaller than 4 GiB").to_be_bytes()
}

fn put_log(out: &mut Vec<u8>, (topic, partition): LogId) {
    out.extend(topic.to_bytes());
    out.extend(partition.get().to_be_bytes());
}

fn put_offsets(out: &mut Vec<u8>, offsets: &[Offset]) {
    out.extend(offsets.iter().flat_map(|offset| offset.get().to_be_bytes()));
}

/// Reads the object `name`, and returns the number in its header unless that is damaged. It
/// continues after a section with a wrong checksum, if that is otherwise well formed. It does not
/// search for a later section, because a record's value may look like one.
pub(super) fn decode(
    name: &str,
    source: &mut dyn Read,
    visit: Visit<'_>,
) -> io::Result<Option<u64>> {
    let mut decoder = Decoder { name, source, buffer: Vec::new(), number: None };
    match decoder.read_object(visit) {
        Ok(()) => {}
        Err(Stop::Damaged(reason)) => visit(Err(damaged(name, reason)))?,
        Err(Stop::Failed(error)) => return Err(error),
    }
    Ok(decoder.number)
}

struct Decoder<'a> {
    name: &'a str,
    source: &'a mut dyn Read,
    buffer: Vec<u8>,
    number: Option<u64>,
}

/// Why the rest of an object is not read.
enum Stop {
    Damaged(&'static str),
    Failed(io::Error),
}

struct Frame<'a> {
    kind: u8,
    body: &'a [u8],
    is_intact: bool,
}

impl Decoder<'_> {
    fn read_object(&mut self, visit: Visit<'_>) -> Result<(), Stop> {
        let name = self.name;
        self.number = Some(self.read_header()?);
        loop {
            let Frame { kind, body, is_intact } = self.read_frame()?;
            let found = match parse(kind, &mut Reader::new(body, false)).ok().flatten() {
                Some(section) if is_intact => Ok(section),
                unverified @ Some(_) => Err(Damage { unverified, ..damaged(name, WRONG_CHECKSUM) }),
                None if !is_intact => return Err(Stop::Damaged(WRONG_CHECKSUM)),
                None if kind == END => return Ok(()),
                None => Err(damaged(name, "a section is malformed")),
            };
            visit(found).map_err(Stop::Failed)?;
        }
    }

    fn read_header(&mut self) -> Result<u64, Stop> {
        let name = self.name;
        self.read(MAGIC.len() + 4)?;
        let known = [VERSION, ADOPTION_VERSION, WAL_STORE_VERSION].map(u32::to_be_bytes);
        match self.buffer.strip_prefix(&MAGIC) {
            Some(version) if known.iter().any(|known| known == version) => {}
            Some(_) => return Err(Stop::Damaged("it is from a newer release")),
            None => return Err(Stop::Damaged("it is not part of a write-ahead log")),
        }
        let Frame { kind, body, is_intact } = self.read_frame()?;
        match body.split_first_chunk() {
            _ if !is_intact => Err(Stop::Damaged(WRONG_CHECKSUM)),
            Some((number, own)) if kind == HEADER && own == name.as_bytes() => {
                Ok(u64::from_be_bytes(*number))
            }
            _ => Err(Stop::Damaged("it was written under another name")),
        }
    }

    fn read_frame(&mut self) -> Result<Frame<'_>, Stop> {
        self.buffer.clear();
        self.read(HEAD_LEN)?;
        let len = self.buffer[1..].iter().fold(0, |len, byte| len << 8 | usize::from(*byte));
        self.read(len + CHECKSUM_LEN)?;
        let (framed, checksum) = self.buffer.split_at(HEAD_LEN + len);
        let is_intact = checksum == crc32c(framed).to_be_bytes();
        Ok(Frame { kind: framed[0], body: &framed[HEAD_LEN..], is_intact })
    }

    /// The buffer grows only as bytes arrive, because `len` may be damaged.
    fn read(&mut self, len: usize) -> Result<(), Stop> {
        let read = (&mut self.source).take(len as u64).read_to_end(&mut self.buffer);
        let is_whole = read.map_err(Stop::Failed)? == len;
        if is_whole { Ok(()) } else { Err(Stop::Damaged("it is truncated")) }
    }
}

fn parse<'a>(kind: u8, from: &mut Reader<'a>) -> Result<Option<Section<'a>>, Malformed> {
    let offset = |from: &mut Reader<'a>| from.int64().map(Offset::new);
    let rest = |from: &mut Reader<'a>| from.take(from.remaining());
    let file = |from: &mut Reader<'a>| from.int32().and_then(|len| from.take(len as u32 as usize));
    let log = |from: &mut Reader<'a>| {
        Ok::<_, Malformed>((from.uuid()?, PartitionIndex::new(from.int32()?)))
    };
    let section = match kind {
        IDENTITY => Section::Identity(rest(from)?),
        METADATA_SNAPSHOT => Section::MetadataSnapshot {
            end: offset(from)?,
            epoch: LeaderEpoch::new(from.int32()?),
            bytes: rest(from)?,
        },
        METADATA => Section::Metadata { offsets: offset(from)?..offset(from)?, bytes: rest(from)? },
        LOG_STATE => Section::LogState(LogState {
            log: log(from)?,
            untiered_start: offset(from)?,
            log_start: offset(from)?,
            cleaned_to: Some(offset(from)?).filter(|offset| *offset != Offset::NONE),
            tier_manifest: file(from)?,
            leader_epochs: file(from)?,
            producers: file(from)?,
        }),
        BATCHES => Section::Batches {
            log: log(from)?,
            offsets: offset(from)?..offset(from)?,
            log_start: offset(from)?,
            bytes: rest(from)?,
        },
        ADOPTION => {
            let sequence = from.int64()?.cast_unsigned();
            let logs = std::iter::from_fn(|| (from.remaining() > 0).then(|| log(from)));
            Section::Adoption(Adoption { sequence, logs: logs.collect::<Result<_, _>>()? })
        }
        WAL_STORE => Section::WalStore { id: from.int64()?.cast_unsigned() },
        _ => return Ok(None),
    };
    Ok((from.remaining() == 0).then_some(section))
}

pub(super) fn damaged<'a>(object: &'a str, reason: &'static str) -> Damage<'a> {
    Damage { object, reason, unverified: None }
}

#[cfg(test)]
mod tests {
    use highwater_types::Uuid;
    use proptest::prelude::*;

    use super::*;

    const LOG: LogId = (Uuid::from_bytes([0xab; 16]), PartitionIndex::new(3));

    fn sections() -> Vec<Section<'static>> {
        let at = Offset::new;
        vec![
            Section::Identity(b"i"),
            Section::MetadataSnapshot { end: at(9), epoch: LeaderEpoch::new(2), bytes: b"s" },
            Section::Metadata { offsets: at(9)..at(11), bytes: b"m" },
            Section::LogState(LogState {
                untiered_start: at(20),
                log_start: at(5),
                tier_manifest: b"t",
                producers: b"pp",
                ..LogState::empty(LOG)
            }),
            Section::Batches { log: LOG, offsets: at(20)..at(22), log_start: at(6), bytes: b"b" },
            Section::Adoption(Adoption { sequence: 4, logs: vec![LOG, LOG] }),
            Section::WalStore { id: 5 },
        ]
    }

    /// Written from the layout at the top of this file, with another implementation of CRC-32C.
    fn example() -> Vec<u8> {
        let log = "abababababababababababababababab 00000003";
        let bodies = [
            (1, "0000000000000007 6e".to_owned()),
            (2, "69".to_owned()),
            (3, "0000000000000009 00000002 73".to_owned()),
            (4, "0000000000000009 000000000000000b 6d".to_owned()),
            (
                5,
                format!(
                    "{log} {:016x} {:016x} {:x} 00000001 74 00000000 00000002 7070",
                    20, 5, -1_i64
                ),
            ),
            (6, format!("{log} {:016x} {:016x} {:016x} 62", 20, 22, 6)),
            (7, format!("0000000000000004 {log} {log}")),
            (8, "0000000000000005".to_owned()),
            (0, String::new()),
        ];
        let mut object = b"HWAL\0\0\0\x03".to_vec();
        for (kind, body) in bodies {
            let digits = body.replace(' ', "");
            let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
            let body: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect();
            object.extend(framed(kind, &body));
        }
        object
    }

    fn framed(kind: u8, body: &[u8]) -> Vec<u8> {
        let section = [&[kind], &(body.len() as u32).to_be_bytes()[..], body].concat();
        [&section[..], &::crc32c::crc32c(&section).to_be_bytes()].concat()
    }

    fn decoded(name: &str, mut bytes: &[u8]) -> io::Result<(Option<u64>, Vec<String>)> {
        let mut found = Vec::new();
        let next = decode(name, &mut bytes, &mut |section| {
            found.push(format!("{:?}", section?));
            Ok(())
        })?;
        Ok((next, found))
    }

    #[test]
    fn the_documented_layout_is_read_and_written() {
        let mut written = Vec::new();
        begin("n", 7, &mut written);
        sections().iter().for_each(|section| section.encode(&mut written));
        end(&mut written);
        mark_version(WAL_STORE_VERSION, &mut written);
        assert_eq!(written, example());
        let expected = sections().iter().map(|section| format!("{section:?}")).collect();
        assert_eq!(decoded("n", &example()).unwrap(), (Some(7), expected));
    }

    #[test]
    fn every_truncation_changed_byte_and_other_name_is_rejected() {
        let is_rejected = |name, bytes: &[u8]| {
            decoded(name, bytes).is_err_and(|error| error.kind() == io::ErrorKind::InvalidData)
        };
        assert!(is_rejected("other", &example()));
        for at in 0..example().len() {
            let mut bytes = example();
            assert!(is_rejected("n", &bytes[..at]), "truncated at {at}");
            bytes[at] ^= 0x80;
            assert!(is_rejected("n", &bytes), "changed at {at}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(27),
            ..ProptestConfig::default()
        })]

        #[test]
        fn any_section_with_a_valid_checksum_is_rejected_or_read_as_it_is(
            kind in 1..9_u8,
            body in prop::collection::vec(prop_oneof![4 => Just(0), 1 => any::<u8>()], 0..80),
        ) {
            if let Ok(Some(section)) = parse(kind, &mut Reader::new(&body, false)) {
                let mut written = Vec::new();
                section.encode(&mut written);
                prop_assert_eq!(written, framed(kind, &body));
            }
        }
    }
}
