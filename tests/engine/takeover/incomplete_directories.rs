//! Starts a broker on partition directories that a killed Kafka left incomplete. They must be
//! served, and completed so that Kafka does not treat them as strays after a rollback.

use std::fs;
use std::path::Path;

use highwater_cli::CommandLine;
use serde_json::Value;

use crate::support::golden::Golden;
use crate::support::serving::{open_all, serve};

/// Non-empty partitions and the contents of their `partition.metadata`; `None` if the file is
/// missing.
const INCOMPLETE: [(&str, Option<&[u8]>); 3] =
    [("plain-0", None), ("txn-0", Some(b"")), ("idempotent-0", Some(b"version: 0\ntopic"))];

fn metadata(root: &Path, partition: &str) -> std::path::PathBuf {
    root.join(partition).join("partition.metadata")
}

fn strays(root: &Path) -> Vec<String> {
    let names = fs::read_dir(root).unwrap();
    let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.ends_with("-stray")).collect()
}

fn repairs(root: &Path) -> Vec<String> {
    let open = "--set=highwater.allow.unenforced.acls=true";
    let words = ["highwater", "check", "--json", open, root.to_str().unwrap()];
    let mut out = Vec::new();
    CommandLine::try_parse_from(&Vec::from_iter(words))
        .unwrap()
        .command
        .unwrap()
        .run(&mut out)
        .unwrap();
    let found: Value = serde_json::from_slice(&out).unwrap();
    let text = |repair: &Value| repair.as_str().unwrap().to_owned();
    found["repairs"].as_array().unwrap().iter().map(text).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_or_torn_partition_metadata_files_are_restored() {
    let golden = Golden::unpack("killed-4.4", "data.tar.gz");
    let root = golden.root();
    let original: Vec<Vec<u8>> =
        INCOMPLETE.iter().map(|(name, _)| fs::read(metadata(root, name)).unwrap()).collect();
    for (name, left) in INCOMPLETE {
        match left {
            None => fs::remove_file(metadata(root, name)).unwrap(),
            Some(bytes) => fs::write(metadata(root, name), bytes).unwrap(),
        }
    }
    let reported = tokio::task::spawn_blocking({
        let root = root.to_owned();
        move || repairs(&root)
    });
    let reported = reported.await.unwrap();
    for (name, _) in INCOMPLETE {
        let wanted = format!("write {}, without which", metadata(root, name).display());
        assert!(
            reported.iter().any(|repair| repair.starts_with(&wanted)),
            "{wanted}: {reported:#?}"
        );
    }

    let running = serve(root).await;
    assert_eq!(open_all(&running), Vec::<String>::new());
    let topic = |name: &str| golden.expected["afterKafkaStart"]["loaded"][name].clone();
    for (name, _) in INCOMPLETE {
        let (topic_name, index) = name.rsplit_once('-').unwrap();
        let index = highwater_types::PartitionIndex::new(index.parse().unwrap());
        let highwater_broker::Lookup::Open(partition) =
            running.broker().partitions.find_by_name(topic_name, index)
        else {
            panic!("{name} is not open");
        };
        assert_eq!(partition.offsets().view.log_end.get(), topic(name)["logEndOffset"], "{name}");
    }
    running.stop().await.unwrap();

    for ((name, _), original) in INCOMPLETE.iter().zip(original) {
        assert_eq!(fs::read(metadata(root, name)).unwrap(), original, "{name}");
    }
    assert_eq!(strays(root), Vec::<String>::new());
}
