//! A partition directory that an operator has moved to another log directory.

use std::fs;
use std::time::Duration;

use highwater::broker::DeleteRecords;
use highwater::types::Offset;

use crate::support::broker::{Node, only};

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_stay_deleted() {
    for is_clean in [true, false] {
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
        let mut places: Vec<_> = node.paths().iter().map(|root| root.join("t-0")).collect();
        places.sort_by_key(|place| !place.exists());
        fs::rename(&places[0], &places[1]).unwrap();
        // The first start removes the entries of the previous directory.
        node.start().crash().await;
        let run = node.start();
        assert_eq!(run.values("t", 0, 2).await, [(2, "c".to_owned())]);
        let partition = run.broker.partitions.open_partitions().remove(0);
        assert_eq!(partition.offsets().view.log_start, Offset::new(2), "{is_clean}");
        run.stop().await;
    }
}
