//! The logging macros, which wrap those of `tracing` to give each event its target.
//!
//! Users select events by targets such as `highwater::log::recovery`. `tracing` would take the
//! module path, `highwater_log::recovery`, so these macros turn the underscores in the name of the
//! crate into `::` at compile time.

/// The beginnings of module paths that have a shorter target, and what replaces them. The names of
/// loggers, such as `highwater.broker.partition`, do not depend on how the code is grouped.
pub(crate) const SHORTENED: [(&str, &str); 3] = [
    ("highwater_broker_partitions", "highwater_broker"),
    ("highwater_broker_operations", "highwater_broker"),
    ("highwater_coordinator::groups", "highwater_coordinator"),
];

/// Returns the name of the crate as the target has it, and the rest of the path.
const fn split(module_path: &str) -> (&[u8], &[u8]) {
    let path = module_path.as_bytes();
    let mut row = 0;
    while row < SHORTENED.len() {
        let (long, short) = SHORTENED[row];
        if let Some((start, rest)) = path.split_at_checked(long.len())
            && start.eq_ignore_ascii_case(long.as_bytes())
        {
            return (short.as_bytes(), rest);
        }
        row += 1;
    }
    let mut at = 0;
    while at < path.len() && path[at] != b':' {
        at += 1;
    }
    path.split_at(at)
}

pub const fn target_len(module_path: &str) -> usize {
    let (name, rest) = split(module_path);
    let mut len = name.len() + rest.len();
    let mut at = 0;
    while at < name.len() {
        len += (name[at] == b'_') as usize;
        at += 1;
    }
    len
}

/// Returns the target for a module path. `LEN` must be its [`target_len`].
pub const fn target_bytes<const LEN: usize>(module_path: &str) -> [u8; LEN] {
    let (name, rest) = split(module_path);
    let mut target = [b':'; LEN];
    let mut from = 0;
    let mut to = 0;
    while from < name.len() {
        if name[from] == b'_' {
            to += 2;
        } else {
            target[to] = name[from];
            to += 1;
        }
        from += 1;
    }
    target.split_at_mut(to).1.copy_from_slice(rest);
    target
}

/// Converts the result of [`target_bytes`].
pub const fn target_str(target: &[u8]) -> &str {
    match str::from_utf8(target) {
        Ok(target) => target,
        Err(_) => panic!("only ASCII characters are replaced"),
    }
}

/// The target of events in the current module.
#[macro_export]
macro_rules! target {
    () => {{
        const BYTES: [u8; $crate::events::target_len(module_path!())] =
            $crate::events::target_bytes(module_path!());
        const TARGET: &str = $crate::events::target_str(&BYTES);
        TARGET
    }};
}

/// Logs an event at the level `DEBUG`. The arguments are those of [`tracing::debug`].
#[macro_export]
macro_rules! debug {
    (target: $($event:tt)+) => { $crate::tracing::debug!(target: $($event)+) };
    ($($event:tt)+) => { $crate::tracing::debug!(target: $crate::target!(), $($event)+) };
}

/// Logs an event at the level `INFO`. The arguments are those of [`tracing::info`].
#[macro_export]
macro_rules! info {
    (target: $($event:tt)+) => { $crate::tracing::info!(target: $($event)+) };
    ($($event:tt)+) => { $crate::tracing::info!(target: $crate::target!(), $($event)+) };
}

/// Logs an event at the level `WARN`. The arguments are those of [`tracing::warn`].
#[macro_export]
macro_rules! warn {
    (target: $($event:tt)+) => { $crate::tracing::warn!(target: $($event)+) };
    ($($event:tt)+) => { $crate::tracing::warn!(target: $crate::target!(), $($event)+) };
}

/// Logs an event at the level `ERROR`. The arguments are those of [`tracing::error`].
#[macro_export]
macro_rules! error {
    (target: $($event:tt)+) => { $crate::tracing::error!(target: $($event)+) };
    ($($event:tt)+) => { $crate::tracing::error!(target: $crate::target!(), $($event)+) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_name_of_the_crate_is_split() {
        const PATH: &str = "highwater_gateway_rest::dead_letters";
        let target: [u8; target_len(PATH)] = target_bytes(PATH);
        assert_eq!(target_str(&target), "highwater::gateway::rest::dead_letters");
        assert_eq!(target!(), "highwater::observe::events::tests");
    }

    #[test]
    fn a_grouping_that_loggers_do_not_name_is_left_out() {
        const CRATE: &str = "highwater_broker_partitions::log_dir::space";
        let target: [u8; target_len(CRATE)] = target_bytes(CRATE);
        assert_eq!(target_str(&target), "highwater::broker::log_dir::space");
        const FOLDER: &str = "highwater_coordinator::groups::classic::join";
        let target: [u8; target_len(FOLDER)] = target_bytes(FOLDER);
        assert_eq!(target_str(&target), "highwater::coordinator::classic::join");
    }
}
