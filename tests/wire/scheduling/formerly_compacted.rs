//! A schedule topic that was compacted before: its gaps are no losses, and hide none.

use std::fs;

use highwater_records::scan::scan;

use super::index::repair;
use super::{BEFORE_BACKUPS_MS, Fixture, HOUR_MS, SCHEDULE, wait_until};
use crate::support::scheduling::Message;

/// Two batches fill a segment, so the first key that is repeated leaves a gap at the end of the
/// first segment, or at its start.
const KEYS: [[&str; 5]; 2] = [["a", "b", "b", "c", "d"], ["b", "a", "b", "c", "d"]];
const REMAINING: [&str; 4] = ["a", "b", "c", "d"];

/// Its records are due in an hour.
fn formerly_compacted(keys: [&str; 5]) -> Fixture {
    let fixture = Fixture::start_at(BEFORE_BACKUPS_MS, &[("log.cleaner.backoff.ms", "0")]);
    fixture.create("orders", &[]);
    let configs = [
        ("cleanup.policy", "compact"),
        ("message.timestamp.type", "LogAppendTime"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("internal.segment.bytes", "2500"),
    ];
    fixture.create("timers", &configs);
    for key in keys {
        let message = Message::after(HOUR_MS, key).with("padding", "x".repeat(1_000));
        fixture.send("timers", &[Message { key: Some(key.into()), ..message }]);
    }
    // The records are gone before the round ends, while segments are still being renamed.
    let checkpoint = fixture.broker.data_dir().join("cleaner-offset-checkpoint");
    wait_until(|| {
        fixture.advance(1);
        fs::read_to_string(&checkpoint).is_ok_and(|text| text.contains("timers 0 4\n"))
    });
    assert_eq!(fixture.values("timers"), REMAINING);
    assert!(fixture.broker.data_dir().join("timers-0/00000000000000000002.log").exists());
    let target = ("highwater.delivery.target.topic", "orders");
    for (key, value) in [("cleanup.policy", "delete"), SCHEDULE, target] {
        assert_eq!(fixture.configure("timers", key, value), 0, "{key}");
    }
    fixture
}

fn fire_all(fixture: &Fixture) {
    fixture.advance(0);
    fixture.advance(HOUR_MS);
    wait_until(|| {
        fixture.advance(1);
        fixture.values("orders") == REMAINING
    });
}

#[test]
fn its_records_fire_also_after_a_restart_or_a_restore() {
    let interruptions: [fn(&Fixture); 3] = [
        |_| {},
        |fixture| fixture.broker.restart().unwrap(),
        |fixture| {
            fixture.replace_by_restore("");
            fixture.check().unwrap();
            fixture.broker.restart().unwrap();
        },
    ];
    for keys in KEYS {
        for interrupt in interruptions {
            let fixture = formerly_compacted(keys);
            interrupt(&fixture);
            fire_all(&fixture);
        }
    }
}

#[test]
fn a_later_loss_stops_the_firing_until_it_is_repaired() {
    for keys in KEYS {
        let fixture = formerly_compacted(keys);
        fire_all(&fixture);
        let [_, end] = fixture.offsets("timers");
        fixture.broker.stop().unwrap();
        // The segment of the last record loses the firing log.
        let path = fixture.broker.data_dir().join("timers-0/00000000000000000004.log");
        let bytes = fs::read(&path).unwrap();
        fs::write(&path, &bytes[..scan(&bytes).nth(1).unwrap().0]).unwrap();
        fs::remove_file(path.with_extension("timeindex")).unwrap();
        fs::write(path.with_file_name(format!("{end:020}.log")), []).unwrap();
        fixture.check().unwrap_err();
        fixture.broker.restart().unwrap();
        fixture.advance(1);
        assert!(fixture.http("/readyz").contains(" 503 "), "{keys:?}");
        fixture.broker.stop().unwrap();
        repair(&fixture, "--drop-damaged");
        fixture.send("timers", &[Message::after(1, "e")]);
        fixture.advance(1);
        assert_eq!(fixture.values("orders"), ["a", "b", "c", "d", "e"], "{keys:?}");
    }
}
