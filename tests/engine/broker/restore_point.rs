//! What `highwater restore --at` reports if producers' timestamps are out of order.

use highwater::broker::Acks;
use highwater::cli::CommandLine;

use crate::support::batches::batch;
use crate::support::broker::Node;

async fn output_of(line: &[&str]) -> String {
    let command = CommandLine::try_parse_from(line).unwrap().command.unwrap();
    let run = move || {
        let mut out = Vec::new();
        command.run(&mut out).unwrap();
        String::from_utf8(out).unwrap()
    };
    tokio::task::spawn_blocking(run).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn later_records_that_are_kept_are_reported_whether_or_not_their_log_is_truncated() {
    let node = Node::new();
    let run = node.start();
    let now = node.clock.wall().get();
    for (topic, delays) in [("whole", &[60_000, -1, -1][..]), ("cut", &[60_000, -1, -1, 60_000])] {
        run.create(topic, 1, &[]);
        for delay in delays {
            run.send(topic, 0, Acks::All, &batch(&[(b"v", now + delay)], None)).await.unwrap();
        }
    }
    let at = jiff::Timestamp::from_millisecond(node.clock.wall().get()).unwrap().to_string();
    run.stop().await;
    let work = tempfile::tempdir().unwrap();
    let paths = [node.path().to_owned(), work.path().join("a.tar.zst"), work.path().join("new")];
    let [source, archive, target] = paths.each_ref().map(|path| path.to_str().unwrap());
    output_of(&["highwater", "backup", archive, "--data-dir", source]).await;
    let report =
        output_of(&["highwater", "restore", archive, "--data-dir", target, "--at", &at]).await;
    for topic in ["whole", "cut"] {
        let line = format!("{topic}-0: 1 records with later timestamps were kept");
        assert!(report.contains(&line), "{report}");
    }
}
