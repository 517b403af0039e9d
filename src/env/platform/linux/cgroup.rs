//! The memory limit of the process's cgroup.

use std::path::{Path, PathBuf};

/// The mount points and the limit files of cgroup v1 and v2. Above `memory.high`, which systemd's
/// `MemoryHigh=` sets, a process is throttled until it has freed memory.
const HIERARCHIES: [(&str, &str); 3] = [
    ("/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
    ("/sys/fs/cgroup", "memory.max"),
    ("/sys/fs/cgroup", "memory.high"),
];

/// Returns the lowest limit of the cgroup and its ancestors.
pub(super) fn memory_limit() -> Option<u64> {
    let groups = read("/proc/self/cgroup".as_ref()).unwrap_or_default();
    let limits = HIERARCHIES.iter().flat_map(|(root, file)| {
        let paths = cgroup_paths(&groups, root);
        paths.into_iter().filter_map(move |path| read(&path.join(file))?.trim().parse::<u64>().ok())
    });
    // cgroup v1 reports "unlimited" as a huge number.
    limits.min().filter(|limit| *limit < 1 << 50)
}

/// Returns this process's cgroup under `root` and its ancestors. A container sees its own cgroup as
/// the root.
fn cgroup_paths(groups: &str, root: &str) -> Vec<PathBuf> {
    let is_v1 = root.ends_with("memory");
    // `number:controllers:path`
    let own = groups.lines().find_map(|line| {
        let (_, rest) = line.split_once(':')?;
        let (controllers, path) = rest.split_once(':')?;
        let is_match = if is_v1 {
            controllers.split(',').any(|controller| controller == "memory")
        } else {
            controllers.is_empty()
        };
        is_match.then(|| Path::new(root).join(path.trim_start_matches('/')))
    });
    let root = Path::new(root);
    let own = own.unwrap_or_else(|| root.to_owned());
    own.ancestors().take_while(|path| path.starts_with(root)).map(Path::to_owned).collect()
}

fn read(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cgroup_is_found_in_v1_and_v2() {
        let groups = "12:cpu,cpuacct:/docker/a\n7:memory:/docker/a\n1:name=systemd:/\n0::/user/b\n";
        let paths = |root| -> Vec<String> {
            let paths = cgroup_paths(groups, root);
            paths.iter().map(|path| path.display().to_string()).collect()
        };
        let first = [
            "/sys/fs/cgroup/memory/docker/a",
            "/sys/fs/cgroup/memory/docker",
            "/sys/fs/cgroup/memory",
        ];
        assert_eq!(paths("/sys/fs/cgroup/memory"), first);
        let second = ["/sys/fs/cgroup/user/b", "/sys/fs/cgroup/user", "/sys/fs/cgroup"];
        assert_eq!(paths("/sys/fs/cgroup"), second);
        assert_eq!(cgroup_paths("", "/sys/fs/cgroup"), [Path::new("/sys/fs/cgroup")]);
    }
}
