//! A snapshot of a directory, for tests that assert that it is not modified.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::SystemTime;

/// Returns every path under `root`, with the content and modification time of each file.
pub fn snapshot_directory(root: &Path) -> BTreeMap<String, Option<(Vec<u8>, SystemTime)>> {
    let mut found = BTreeMap::new();
    let mut left = vec![root.to_owned()];
    while let Some(directory) = left.pop() {
        for entry in fs::read_dir(directory).expect("readable") {
            let path = entry.expect("readable").path();
            let name = path.strip_prefix(root).expect("below").to_str().expect("text").to_owned();
            if path.is_dir() {
                found.insert(name, None);
                left.push(path);
            } else {
                let changed = fs::metadata(&path).and_then(|of| of.modified()).expect("a time");
                found.insert(name, Some((fs::read(&path).expect("readable"), changed)));
            }
        }
    }
    found
}
