//! Disk and loopback latency without a broker, so that results from different machines can be
//! compared.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::batches::value;
use crate::open_loop::sleep_until;
use crate::report::Report;

const SYNCS: usize = 1_000;
const ROUND_TRIPS: usize = 20_000;
const MESSAGE_BYTES: usize = 128;

pub(crate) fn measure(directory: Option<&Path>) -> io::Result<Report> {
    Ok(Report::default()
        .percentiles("fdatasync_after_4k_append_", syncs(directory)?)
        .percentiles("loopback_round_trip_", echoes()?))
}

/// Measures `fdatasync` on a file that grows by 4 KiB before each call.
pub(crate) fn syncs(directory: Option<&Path>) -> io::Result<Vec<Duration>> {
    let mut file = temporary_file(directory)?;
    let page = [7; 4096];
    let sync = |_| {
        file.write_all(&page)?;
        let started = Instant::now();
        file.sync_data()?;
        Ok(started.elapsed())
    };
    (0..SYNCS).map(sync).collect()
}

/// Measures one write and its `fdatasync` each millisecond, in a file that is overwritten. Between
/// them the machine is idle, as it is between the requests of an open loop.
pub(crate) fn paced_syncs(directory: Option<&Path>, bytes: usize) -> io::Result<Vec<Duration>> {
    let file = temporary_file(directory)?;
    let block = value(bytes, 0);
    let write = |number: usize| file.write_all_at(&block, (number * bytes) as u64);
    (0..SYNCS).try_for_each(write)?;
    file.sync_all()?;
    let first_due = Instant::now();
    let sync = |number| {
        sleep_until(first_due + Duration::from_millis(number as u64));
        let started = Instant::now();
        write(number)?;
        file.sync_data()?;
        Ok(started.elapsed())
    };
    (0..SYNCS).map(sync).collect()
}

pub(crate) fn temporary_file(directory: Option<&Path>) -> io::Result<File> {
    directory.map_or_else(tempfile::tempfile, tempfile::tempfile_in)
}

/// Measures loopback round trips between two blocking threads, a lower bound for any broker.
fn echoes() -> io::Result<Vec<Duration>> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut near = TcpStream::connect(listener.local_addr()?)?;
    near.set_nodelay(true)?;
    let echo = thread::spawn(move || -> io::Result<()> {
        let (mut far, _) = listener.accept()?;
        far.set_nodelay(true)?;
        let mut message = [0; MESSAGE_BYTES];
        while far.read_exact(&mut message).is_ok() {
            far.write_all(&message)?;
        }
        Ok(())
    });
    let mut message = [0; MESSAGE_BYTES];
    let mut times = Vec::with_capacity(ROUND_TRIPS);
    for _ in 0..ROUND_TRIPS {
        let started = Instant::now();
        near.write_all(&message)?;
        near.read_exact(&mut message)?;
        times.push(started.elapsed());
    }
    drop(near);
    echo.join().expect("the echo does not panic")?;
    Ok(times)
}
