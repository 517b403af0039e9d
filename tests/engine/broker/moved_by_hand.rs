//! A partition directory that an operator has moved to another log directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater::broker::DeleteRecords;
use highwater::cli::CommandLine;
use highwater::types::Offset;

use crate::support::broker::{Node, only};

const LOG_STARTS: &str = "log-start-offset-checkpoint";

/// Whether the broker was stopped cleanly, and whether the new directory has a checkpoint. One that
/// has not been written to has none until a minute has passed.
const CASES: [(bool, bool); 3] = [(true, true), (false, true), (false, false)];

/// Deletes two of three records, and moves their partition.
async fn moved(is_clean: bool, has_checkpoint: bool) -> Node {
    let node = Node::with_directories(2);
    let run = node.start();
    run.create("t", 1, &[]);
    for value in ["a", "b", "c"] {
        run.send_value("t", value).await;
    }
    let request = DeleteRecords { partition: run.find("t", 0), before: Offset::new(2) };
    let deleted = run.broker.delete_records(vec![request], Duration::from_secs(60));
    only(deleted.finish().await).unwrap();
    if is_clean {
        run.stop().await
    } else {
        run.crash().await
    }
    let mut roots = node.paths();
    roots.sort_by_key(|root| !root.join("t-0").exists());
    fs::rename(roots[0].join("t-0"), roots[1].join("t-0")).unwrap();
    fs::write(roots[1].join(LOG_STARTS), "0\n0\n").unwrap();
    if !has_checkpoint {
        fs::remove_file(roots[1].join(LOG_STARTS)).unwrap();
    }
    node
}

async fn run_on(command: &str, archive: &Path, roots: &[PathBuf]) {
    let mut line = vec!["highwater", command, archive.to_str().unwrap()];
    line.extend(roots.iter().flat_map(|root| ["--data-dir", root.to_str().unwrap()]));
    let command = CommandLine::try_parse_from(&line).unwrap().command.unwrap();
    let run = move || command.run(&mut Vec::new()).map_err(|error| error.to_string());
    tokio::task::spawn_blocking(run).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_stay_deleted() {
    for case in CASES {
        let node = moved(case.0, case.1).await;
        // The first start removes the entries of the previous directory.
        node.start().crash().await;
        let run = node.start();
        assert_eq!(run.values("t", 0, 2).await, [(2, "c".to_owned())]);
        let partition = run.broker.partitions.open_partitions().remove(0);
        assert_eq!(partition.offsets().view.log_start, Offset::new(2), "{case:?}");
        run.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_before_the_next_start_has_the_log_start_offset() {
    for case in CASES {
        let node = moved(case.0, case.1).await;
        let work = tempfile::tempdir().unwrap();
        let archive = work.path().join("backup.tar.zst");
        let roots = ["a", "b"].map(|name| work.path().join(name));
        run_on("backup", &archive, &node.paths()).await;
        run_on("restore", &archive, &roots).await;
        let root = roots.iter().find(|root| root.join("t-0").exists()).unwrap();
        assert_eq!(fs::read_to_string(root.join(LOG_STARTS)).unwrap(), "0\n1\nt 0 2\n", "{case:?}");
        node.start().stop().await;
    }
}
