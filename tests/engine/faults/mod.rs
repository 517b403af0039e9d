//! A whole broker while its disk fails: power cuts, no room, errors and damage at every step. Every test runs the same life (see
//! `life`), and every one asks the same of the next life: what clients were told still holds.

mod captured_log;
mod cleaning;
mod clock_jumps;
mod corruption;
mod directory_moves;
mod full_volume;
mod io_errors;
mod ledger;
mod panics;
mod power_cuts;
mod removed_files;
mod resource_exhaustion;
mod workload;
