//! A whole broker on a failing disk: power cuts, resource exhaustion, I/O errors and corruption at
//! every step. Most tests run the same `workload`, then restart the broker and verify with the
//! `ledger` that everything acknowledged still holds.

mod cleaning;
mod clock_jumps;
mod corruption;
mod directory_moves;
pub mod file_kinds;
mod full_volume;
mod io_errors;
mod journal;
mod ledger;
mod panics;
mod power_cuts;
mod removed_files;
mod resource_exhaustion;
mod workload;
