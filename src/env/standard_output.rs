//! Where standard output goes.

use std::io::{self, IsTerminal};

use rustix::fs::{FileType, fstat};

/// False if it may reach a terminal, directly or through a pipe.
pub(crate) fn is_standard_output_stored() -> bool {
    let kind = fstat(io::stdout()).map(|stat| FileType::from_raw_mode(stat.st_mode));
    matches!(kind, Ok(FileType::RegularFile | FileType::CharacterDevice))
        && !io::stdout().is_terminal()
}
