//! Progress reporting for log recovery.

use std::fmt::Debug;

pub trait RecoveryProgress: Debug {
    /// Called before the scan: recovery is about to scan this many segments, with this many bytes
    /// in total.
    fn begins(&self, segments: usize, bytes: u64);
    /// This many more bytes have been scanned.
    fn scanned(&self, bytes: u64);
    fn segment_done(&self);
}

#[derive(Debug)]
pub(crate) struct NoProgress;

impl RecoveryProgress for NoProgress {
    fn begins(&self, _segments: usize, _bytes: u64) {}
    fn scanned(&self, _bytes: u64) {}
    fn segment_done(&self) {}
}
