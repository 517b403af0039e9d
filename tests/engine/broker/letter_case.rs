//! Topics whose names differ only in case, on a file system that ignores case.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_broker::topics::{CreateTopicError, CreateTopics, Mode, TopicSpec};
use highwater_env::{
    DirEntry, Disk, DiskSpace, File, FileLock, FileStat, FileSystem, LockError, OpenMode,
};
use highwater_metadata::ChangeError;

use crate::support::broker::{BrokerRun, Node};
use crate::support::faulty_files::Faults;

/// The real file system with the rules of APFS: names keep their case, and lookups ignore it.
#[derive(Debug)]
struct CaseInsensitive;

/// Replaces each component of `path` with the existing name that it matches.
fn resolve(path: &Path) -> PathBuf {
    path.iter().fold(PathBuf::new(), |parent, name| {
        let mut names = std::fs::read_dir(&parent).into_iter().flatten().flatten();
        let found = names.find(|entry| entry.file_name().eq_ignore_ascii_case(name));
        found.map_or_else(|| parent.join(name), |entry| entry.path())
    })
}

impl FileSystem for CaseInsensitive {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Disk.open(&resolve(path), mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        Disk.create_dir_all(&resolve(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        Disk.rename(&resolve(from), &resolve(to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        Disk.remove_file(&resolve(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        Disk.remove_dir_all(&resolve(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        Disk.sync_dir(&resolve(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        Disk.list(&resolve(path))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        Disk.stat(&resolve(path))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>, LockError> {
        Disk.lock(&resolve(path))
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        Disk.space(&resolve(path))
    }
}

fn ignoring_case(node: Node) -> Node {
    Node { faults: Arc::new(Faults::of(Arc::new(CaseInsensitive))), ..node }
}

/// Creates the topics in one request, and returns for each the topic that it collides with.
fn collisions(run: &BrokerRun, names: &[&str]) -> Vec<Option<String>> {
    let topics = names.iter().map(|name| TopicSpec::with_defaults(name)).collect();
    let outcomes = run.broker.admin().create_topics(CreateTopics { topics, mode: Mode::Apply });
    let collision = |error: ChangeError<CreateTopicError>| {
        assert!(error.to_string().contains("ignores case"), "{error}");
        let ChangeError::Failed(CreateTopicError::Collides { existing, .. }) = error else {
            panic!("{error}")
        };
        existing.to_string()
    };
    outcomes.into_iter().map(|outcome| outcome.result.err().map(collision)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_cannot_take_the_directory_of_another() {
    let node = ignoring_case(Node::new());
    let run = node.start();
    assert_eq!(collisions(&run, &["Orders", "ORDERS"]), [None, Some("Orders".to_owned())]);
    run.send_value("Orders", "kept").await;
    for taken in ["Orders", "__cluster_metadata", "__consumer_offsets"] {
        assert_eq!(collisions(&run, &[&taken.to_uppercase()]), [Some(taken.to_owned())]);
    }
    run.stop().await;

    let run = node.start();
    assert_eq!(collisions(&run, &["orders"]), [Some("Orders".to_owned())]);
    assert_eq!(run.values("Orders", 0, 0).await, [(0, "kept".to_owned())]);
    run.delete("Orders");
    assert_eq!(collisions(&run, &["orders"]), [None]);
    run.send_value("orders", "new").await;
    assert_eq!(run.values("orders", 0, 0).await, [(0, "new".to_owned())]);
    run.stop().await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn topics_that_need_a_case_sensitive_volume_fail_startup_on_another_and_are_kept() {
    let node = Node::new();
    let run = node.start();
    assert_eq!(collisions(&run, &["Orders", "orders"]), [None, None]);
    run.send_value("Orders", "upper").await;
    run.stop().await;

    let node = ignoring_case(node);
    let error = node.try_start().err().expect("refused").to_string();
    assert!(error.contains("the topics 'Orders' and 'orders' would share"), "{error}");

    let node = Node { faults: Arc::default(), ..node };
    let run = node.start();
    run.send_value("orders", "lower").await;
    assert_eq!(run.values("Orders", 0, 0).await, [(0, "upper".to_owned())]);
    run.stop().await;
}
