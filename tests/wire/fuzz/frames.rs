//! Feeds the frame reader as a socket would: in chunks of any size, with pipelined requests, and
//! with some frames retained by the caller.
//!
//! A reference parser that sees all bytes at once determines the expected result, which must not
//! depend on the chunking.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use highwater_env::ByteBudget;
use highwater_kafka::network::frame::{FrameError, FrameLimits, FrameReader, READ_BYTES};
use tokio::io::{AsyncRead, ReadBuf};

use super::harness::Allowance;
use super::mutate::Random;

/// Larger than the requests in the inputs, but smaller than some mutated length prefixes.
const FRAME_BYTES_MAX: usize = 48 * 1024;

/// The maximum number of frames retained at a time.
const HELD_MAX: usize = 4;

/// An allowance for fixed structures and error messages.
const OVERHEAD: usize = 16 * 1024;

/// The first byte seeds the chunk sizes and the retained frames; the rest is the stream.
pub fn frame_reader(input: &[u8]) -> Allowance {
    let Some((&choice, stream)) = input.split_first() else { return Allowance(OVERHEAD) };
    let limits = FrameLimits { frame_bytes: FRAME_BYTES_MAX, budget_bytes: budget_of(choice) };
    let mut random = Random::new(u64::from(choice), "pieces", stream.len() as u64);
    let read = TestConnection::new(limits).run(stream, &mut random);
    assert!(read == parse_reference(stream, limits), "the result depends on the chunking");
    // The current buffer, the one it is growing from, and an equally large one per retained frame.
    Allowance(OVERHEAD + (2 + HELD_MAX) * buffer_bytes_max(stream.len()) + 4 * stream.len())
}

/// A frame must fit in half of the budget, which for odd choices is stricter than the frame size
/// limit.
fn budget_of(choice: u8) -> usize {
    if choice.is_multiple_of(2) { 1 << 20 } else { 64 * 1024 }
}

/// The length and checksum of each frame (the bytes are too large to keep) and the final error.
#[derive(Debug, PartialEq)]
struct Outcome {
    frames: Vec<(usize, u64)>,
    error: Option<FrameError>,
}

fn digest(frame: &[u8]) -> (usize, u64) {
    let sum = frame.iter().fold(17_u64, |sum, byte| sum.wrapping_mul(31) ^ u64::from(*byte));
    (frame.len(), sum)
}

/// The reference parser.
fn parse_reference(mut stream: &[u8], limits: FrameLimits) -> Outcome {
    let mut outcome = Outcome { frames: Vec::new(), error: None };
    while let Some((length, rest)) = stream.split_first_chunk::<4>() {
        let number = i32::from_be_bytes(*length);
        let Some(len) = usize::try_from(number).ok().filter(|len| *len <= limits.frame_bytes)
        else {
            outcome.error = Some(expected_error(*length, limits));
            break;
        };
        if len > limits.budget_bytes / 2 {
            let limit = limits.budget_bytes / 2;
            outcome.error = Some(FrameError::Budget { length: number, limit });
            break;
        }
        let Some((frame, rest)) = rest.split_at_checked(len) else { break };
        outcome.frames.push(digest(frame));
        stream = rest;
    }
    outcome
}

fn expected_error(length: [u8; 4], limits: FrameLimits) -> FrameError {
    let http = ["GET ", "HEAD", "POST", "PUT ", "DELE", "CONN", "OPTI", "TRAC", "PRI "];
    if length.starts_with(&[22, 3]) {
        FrameError::Tls
    } else if http.iter().any(|method| method.as_bytes() == length) {
        FrameError::Http
    } else {
        FrameError::Length { length: i32::from_be_bytes(length), limit: limits.frame_bytes }
    }
}

/// The maximum size of the reader's buffer after `arrived` bytes.
fn buffer_bytes_max(arrived: usize) -> usize {
    READ_BYTES.max(2 * arrived)
}

/// The maximum that the reader may take from the budget after `arrived` bytes. Once a client has
/// filled half of the initial buffer, the reader reserves memory for the whole frame.
fn budget_bytes_max(arrived: usize) -> usize {
    if arrived <= READ_BYTES / 2 { READ_BYTES } else { 2 * (FRAME_BYTES_MAX + READ_BYTES) }
}

/// A connection without a socket.
struct TestConnection {
    reader: FrameReader,
    outcome: Outcome,
    held: Vec<Bytes>,
}

impl TestConnection {
    fn new(limits: FrameLimits) -> Self {
        let outcome = Outcome { frames: Vec::new(), error: None };
        Self { reader: FrameReader::new(limits), outcome, held: Vec::new() }
    }

    fn run(mut self, stream: &[u8], random: &mut Random) -> Outcome {
        let budget = ByteBudget::new(usize::MAX);
        let mut arrived = 0;
        while arrived < stream.len() && self.outcome.error.is_none() {
            if let Some(size) = self.reader.prepare_read() {
                let permit = budget.try_take(size).expect("an unlimited budget");
                self.reader.grow(permit);
            }
            self.reader.reclaim_retired();
            let retained = self.held.len() * (FRAME_BYTES_MAX + READ_BYTES);
            assert!(
                budget.used_bytes() <= budget_bytes_max(arrived) + retained,
                "{arrived} arrived"
            );
            let most = piece_max(random);
            let piece = 1 + random.below(most);
            let mut socket = Socket { waiting: &stream[arrived..], piece };
            arrived += self.read_some(&mut socket);
            self.take_frames(random);
        }
        self.held.clear();
        self.reader.reclaim_retired();
        assert!(
            budget.used_bytes() <= budget_bytes_max(arrived),
            "{arrived} arrived, no frame is retained"
        );
        self.outcome
    }

    fn read_some(&mut self, socket: &mut Socket<'_>) -> usize {
        let mut cx = Context::from_waker(Waker::noop());
        match self.reader.poll_read(socket, &mut cx) {
            Poll::Ready(Ok(len)) => {
                assert!(len > 0, "buffer space and input were available");
                len
            }
            other => panic!("{other:?}"),
        }
    }

    fn take_frames(&mut self, random: &mut Random) {
        loop {
            match self.reader.next_frame() {
                Ok(Some(frame)) => {
                    self.outcome.frames.push(digest(&frame));
                    if random.below(2) == 0 && self.held.len() < HELD_MAX {
                        self.held.push(frame);
                    } else if random.below(3) == 0 {
                        self.held.clear();
                    }
                }
                Ok(None) => return,
                Err(error) => return self.outcome.error = Some(error),
            }
        }
    }
}

/// Picks a chunk size limit: one byte, a few bytes, a packet, or everything available.
fn piece_max(random: &mut Random) -> usize {
    [1, 9, 1500, 64 * 1024][random.below(4)]
}

/// Returns at most `piece` bytes per read.
struct Socket<'a> {
    waiting: &'a [u8],
    piece: usize,
}

impl AsyncRead for Socket<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let len = self.piece.min(self.waiting.len()).min(buffer.remaining());
        buffer.put_slice(&self.waiting[..len]);
        Poll::Ready(Ok(()))
    }
}
