//! Tests whether an object store behaves as tiered storage requires. It works below `check/`, and
//! removes what it has written.

use std::time::Duration;

use bytes::Bytes;
use highwater_env::Random;
use highwater_observe::StoreOperation::Put;

use super::objects::StoreError;
use super::store::Store;
use super::writer::PART_BYTES;

pub(crate) const FOLDER: &str = "check";

/// A requirement that the store has not met.
#[derive(Debug, thiserror::Error)]
#[error("{step} failed: {cause}")]
pub struct CheckFailure {
    pub step: &'static str,
    pub cause: StoreError,
}

type Step = fn(&Check<'_>) -> Result<(), StoreError>;

const STEPS: [(&str, Step); 9] = [
    ("PUT of 4 KiB", |check| check.store.put(&check.small, check.content.slice(..SMALL_BYTES))),
    ("GET after the PUT", |check| check.expect(&check.small, 0..SMALL_BYTES)),
    ("listing", |check| check.expect_listed(true)),
    ("multipart upload of 8 MiB", |check| check.upload_in_parts()),
    ("GET of a range", |check| check.expect(&check.large, PART_BYTES / 2..PART_BYTES + 100)),
    ("aborted repeat of an upload", |check| check.abort_repeats()),
    ("DELETE", |check| check.store.delete(&[check.small.clone(), check.large.clone()])),
    ("listing after the DELETE", |check| check.expect_listed(false)),
    ("GET after the DELETE", |check| check.expect_absent()),
];

const SMALL_BYTES: usize = 4 << 10;
/// Long enough for a request to start, and too short for it to end.
const INTERRUPT_AFTER: Duration = Duration::from_millis(10);

/// Runs the steps, and reports each one that passes with its duration. Blocks.
pub fn run(
    store: &Store,
    random: &dyn Random,
    mut passed: impl FnMut(&'static str, Duration),
) -> Result<(), CheckFailure> {
    let id = random.next_u64();
    let pattern: Vec<u8> = (0..SMALL_BYTES + 1).map(|at| (at as u64 ^ id) as u8).collect();
    let check = Check {
        store,
        small: format!("{FOLDER}/{id:016x}-small"),
        large: format!("{FOLDER}/{id:016x}-large"),
        content: pattern.repeat(PART_BYTES / SMALL_BYTES).into(),
    };
    for (number, (step, run)) in STEPS.into_iter().enumerate() {
        let started = store.clock.monotonic();
        if let Err(cause) = run(&check) {
            if number > 0 {
                // The failure of the step is what the operator needs to know.
                let _ = store.delete(&[check.small, check.large]);
            }
            return Err(CheckFailure { step, cause });
        }
        passed(step, store.clock.monotonic().saturating_sub(started));
    }
    Ok(())
}

struct Check<'a> {
    store: &'a Store,
    small: String,
    large: String,
    /// A little more than one part.
    content: Bytes,
}

impl Check<'_> {
    fn expect(&self, name: &str, range: std::ops::Range<usize>) -> Result<(), StoreError> {
        let found = self.store.get(name, range.start as u64..range.end as u64)?;
        require(found == self.content[range], "the store returned other bytes than were written")
    }

    /// A 404 without the store's error code is an error too.
    fn expect_absent(&self) -> Result<(), StoreError> {
        let found = self.store.get_small(&self.small, self.store.patience.get())?;
        require(found.is_none(), "the deleted object is still served")
    }

    fn expect_listed(&self, is_expected: bool) -> Result<(), StoreError> {
        let is_listed = self.store.list(FOLDER)?.objects.contains(&self.small);
        require(is_listed == is_expected, "the listing does not show the last change")
    }

    fn upload_in_parts(&self) -> Result<(), StoreError> {
        let mut upload =
            self.store.start(Put, self.store.objects.begin_upload(&self.large)).wait()?;
        for part in [self.content.slice(..PART_BYTES), self.content.slice(PART_BYTES..)] {
            self.store.start(Put, upload.put_part(part)).wait()?;
        }
        self.store.start(Put, upload.complete()).wait()
    }

    /// A request is repeated when its response is lost. If the repeat then breaks off, the object
    /// must stay as it is.
    fn abort_repeats(&self) -> Result<(), StoreError> {
        let Self { store, large, content, .. } = self;
        let mut upload = store.start(Put, store.objects.begin_upload(large)).wait()?;
        store.start(Put, upload.put_part(content.slice(..SMALL_BYTES))).wait()?;
        store.start(Put, upload.abort()).wait()?;
        // A write to a directory cannot be interrupted, and would outlast the check.
        if matches!(store.url(), highwater_config::StoreUrl::Directory(_)) {
            return self.expect(large, 0..content.len());
        }
        let put = store.within(INTERRUPT_AFTER, store.objects.put(large, content.clone()));
        // Whether or not it was interrupted, the content is the same.
        let _ = store.runtime.spawn(put).recv();
        self.expect(large, 0..content.len())?;
        // The store may still be executing that request, which would undo the DELETE. An equal
        // request that starts now ends after it.
        store.put(large, content.clone())
    }
}

fn require(condition: bool, otherwise: &str) -> Result<(), StoreError> {
    if condition { Ok(()) } else { Err(StoreError::Rejected(otherwise.to_owned())) }
}
