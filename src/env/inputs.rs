//! Access to what a configuration refers to: files, which may be pipes, and host names. Every call
//! blocks.

#![allow(unsafe_code, reason = "system calls")]

use std::ffi::{CStr, CString};
use std::io::{self, Read};
use std::net::{IpAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

/// Reads to the end of the file without trusting its size, which is 0 for pipes and for files in
/// `/proc`. More than `bytes_max` is an error.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn read_to_end(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let reason = format!("it is larger than the limit of {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    Ok(bytes)
}

/// Like [`read_to_end`], but rejects pipes and devices, which could block for ever. For files that
/// are read repeatedly or that a request names.
pub fn read_regular_file(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    if !path.metadata()?.is_file() {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file"));
    }
    read_to_end(path, bytes_max)
}

/// Returns the absolute path with `..` and symbolic links resolved.
pub fn real_path(path: &Path) -> io::Result<PathBuf> {
    std::fs::canonicalize(path)
}

pub fn resolve_host(host: &str) -> io::Result<Vec<IpAddr>> {
    Ok((host, 0).to_socket_addrs()?.map(|address| address.ip()).collect())
}

/// Returns the fully qualified name of a host (`hostname -f`), or `None` if it does not resolve.
pub fn canonical_host_name(host: &str) -> Option<String> {
    let host = CString::new(host).ok()?;
    // SAFETY: addrinfo is a plain C struct for which all zeros is a valid value.
    let mut hints: libc::addrinfo = unsafe { std::mem::zeroed() };
    hints.ai_flags = libc::AI_CANONNAME;
    hints.ai_socktype = libc::SOCK_STREAM;
    let mut found = std::ptr::null_mut();
    // SAFETY: all pointers outlive the call.
    let status = unsafe {
        libc::getaddrinfo(host.as_ptr(), std::ptr::null(), &raw const hints, &raw mut found)
    };
    if status != 0 || found.is_null() {
        return None;
    }
    // SAFETY: `found` is the list that getaddrinfo returned. Its name is null or a C string, and
    // is copied before the list is freed.
    unsafe {
        let name = (*found).ai_canonname;
        let name = (!name.is_null()).then(|| CStr::from_ptr(name).to_string_lossy().into_owned());
        libc::freeaddrinfo(found);
        name.filter(|name| !name.is_empty())
    }
}
