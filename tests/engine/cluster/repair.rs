//! Damage in the store stays with its partitions, and a command gives up only that.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use highwater_records::builder::BatchTemplate;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use uuid::Uuid;

use super::{Cluster, SHORT_LOG, empty_node, is_summary};
use crate::support::contents::snapshot_directory;
use crate::support::group_requests::text;
use crate::support::scheduling::{Message, encode};
use crate::support::share::{ShareMember, acquired, start_at};
use crate::support::tier;
use crate::tiering::commands::{run, word};
use crate::tiering::node::{DELETE_DELAY_MS, Node};

const LARGE_SEGMENTS: [(&str, &str); 1] = [("internal.segment.bytes", "100000")];

pub(super) fn produce_to(node: &Node, topic: &str) {
    let named = MetadataRequestTopic::default().with_name(Some(text(topic).into()));
    node.call(12, &MetadataRequest::default().with_topics(Some(vec![named])));
    let batch = encode(&[Message::new(topic)], BatchTemplate::default());
    assert_eq!(node.connect().produce(topic, batch).unwrap().error_code, 0);
}

/// Six objects: one record of `early`, four of `t` and one of `late`.
fn stopped_cluster() -> Cluster {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    produce_to(&leader, "early");
    leader.create(&LARGE_SEGMENTS);
    leader.produce(4);
    produce_to(&leader, "late");
    leader.stop_without_summary();
    assert_eq!(cluster.log_objects().len(), 6);
    cluster
}

fn flip_bit(object: &Path, from_end: usize) {
    let mut bytes = fs::read(object).unwrap();
    let at = bytes.len() - from_end;
    bytes[at] ^= 1;
    fs::write(object, bytes).unwrap();
}

pub(super) fn leaderless(node: &Node) -> Vec<String> {
    let image = node.broker().metadata.image();
    let topics = image.topics.values().filter(|topic| topic.partitions[0].leader.get() == -1);
    let mut names = Vec::from_iter(topics.map(|topic| topic.name.to_string()));
    names.sort();
    names
}

pub(super) fn offsets(node: &Node) -> Vec<i64> {
    node.messages().iter().map(|message| message.offset).collect()
}

#[test]
fn only_what_may_be_damaged_has_no_leader_and_a_repair_gives_up_only_what_is() {
    type Damage = fn(&Path);
    /// The object, its damage, the topics without a leader, the offsets of `t`, and its next one.
    type Case = (usize, Damage, &'static [&'static str], [i64; 3], i64);
    let in_a_record: Damage = |object| flip_bit(object, 30);
    let lost: Damage = |object| fs::remove_file(object).unwrap();
    let cases: [Case; 4] = [
        (2, in_a_record, &["t"], [0, 2, 3], 4),
        (4, in_a_record, &["t"], [0, 1, 2], 4),
        (2, lost, &["early", "t"], [0, 2, 3], 4),
        (4, lost, &["early", "t"], [0, 1, 2], 100_000_003),
    ];
    for (number, damage, offline, kept, next) in cases {
        let cluster = stopped_cluster();
        cluster.run(&["check"]).unwrap();
        damage(&cluster.log_objects()[number]);
        let mut running = cluster.start();
        assert_eq!(leaderless(&running), offline);
        assert!(cluster.run(&["check"]).unwrap_err().contains(&format!(": {}.", offline.len())));

        let mut exported = empty_node();
        let refusal = cluster.run(&["export", word(&exported.data())]).unwrap_err();
        assert!(refusal.contains("--skip-damaged"), "{refusal}");
        cluster.run(&["export", word(&exported.data()), "--skip-damaged"]).unwrap();
        exported.start_with(&[]).unwrap();
        assert_eq!(offsets(&exported), kept);

        running.stop();
        let before = snapshot_directory(&cluster.store());
        let report = cluster.run(&["repair"]).unwrap();
        assert!(report.contains(&format!("t-0: offsets {0} to {0}", number - 1)) || next > 4);
        assert!(snapshot_directory(&cluster.store()) == before, "a dry run changes nothing");
        cluster.run(&["repair", "--execute"]).unwrap();
        cluster.run(&["check"]).unwrap();
        let repaired = cluster.start();
        assert_eq!((leaderless(&repaired).len(), offsets(&repaired)), (0, kept.into()));
        assert_eq!(repaired.connect().read_all("early", 0).unwrap().len(), 1);
        let batch = encode(&[Message::new("next")], BatchTemplate::default());
        assert_eq!(repaired.connect().produce("t", batch).unwrap().base_offset, next);
    }
}

#[test]
fn a_share_group_continues_after_the_offsets_that_a_repair_leaves_out() {
    let cluster = stopped_cluster();
    fs::remove_file(&cluster.log_objects()[4]).unwrap();
    cluster.run(&["repair", "--execute"]).unwrap();
    let repaired = cluster.start();
    // The group has consumed the lost record.
    assert_eq!(repaired.call(0, &start_at("g", "t", 0, 4)).error_code, 0);
    produce_to(&repaired, "t");
    let topic_id = repaired.broker().metadata.image().topic("t").unwrap().id;
    let mut member = ShareMember::new("g", "m", Uuid::from_bytes(topic_id.to_bytes()), 0);
    let fetched = repaired.call(1, &member.fetch(100, &[]).with_max_wait_ms(30_000));
    assert_eq!(acquired(&fetched.responses[0].partitions[0]), [(100_000_003..=100_000_003, 1)]);
}

#[test]
fn no_changed_byte_of_an_object_loses_a_record_silently() {
    let cluster = stopped_cluster();
    let object = &cluster.log_objects()[4];
    let intact = fs::read(object).unwrap();
    // The last nine bytes are the section that ends the object.
    for at in (0..intact.len() - 9).step_by(tier::sweep_stride()) {
        let mut bytes = intact.clone();
        bytes[at] ^= 1 << (at % 8);
        fs::write(object, bytes).unwrap();
        let report = cluster.run(&["repair"]).unwrap();
        let loses_last = ["t-0: offsets 3 to 3 ", "t-0: any records from offset 3 "];
        assert!(loses_last.iter().any(|loss| report.contains(loss)), "byte {at}: {report}");
        assert!(!report.contains("late-0"), "byte {at}: {report}");
    }
}

#[test]
fn a_lost_marker_needs_the_consent_of_the_operator() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&LARGE_SEGMENTS);
    leader.produce_in_transaction(7, 0..2);
    leader.end_transaction(7, false);
    leader.produce(1);
    leader.stop_without_summary();
    let objects = cluster.log_objects();
    flip_bit(&objects[1], 30);
    assert!(!cluster.run(&["repair"]).unwrap().contains("marker"));
    flip_bit(&objects[2], 20);
    assert!(cluster.run(&["repair"]).unwrap().contains("a transaction marker of producer 7"));
    cluster.run(&["repair", "--execute"]).unwrap_err();
    assert_eq!(leaderless(&cluster.start()), ["t"]);
    cluster.run(&["repair", "--execute", "--leave-undecided"]).unwrap();
    assert_eq!(leaderless(&cluster.start()).len(), 0);
}

#[test]
fn the_log_of_a_running_broker_is_repaired_only_by_its_clean_stop() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&LARGE_SEGMENTS);
    leader.produce(2);
    flip_bit(&cluster.log_objects()[0], 30);
    let before = cluster.objects("");
    assert!(cluster.run(&["repair"]).unwrap().contains("still has these records"));
    cluster.run(&["repair", "--execute"]).unwrap_err();
    assert_eq!(cluster.objects(""), before);
    leader.produce(1);

    leader.stop();
    cluster.run(&["check"]).unwrap();
    cluster.replace(&leader).assert_whole_from(0);
}

/// Has 18 records, of which each segment in the store has four.
pub(super) fn tiered_cluster() -> Cluster {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(18);
    cluster.replace_after_uploads(leader).stop();
    cluster.run(&["check"]).unwrap();
    cluster
}

pub(super) fn copies_of_segment(cluster: &Cluster, base_offset: i64) -> Vec<PathBuf> {
    let part = format!("-{base_offset:020}-");
    let has_first_record = |path: &&PathBuf| {
        String::from_utf8_lossy(&fs::read(path).unwrap()).contains(&"0".repeat(100))
    };
    let segments = cluster.objects("log/");
    let folder = segments.iter().find(has_first_record).unwrap().parent();
    let is_wanted =
        |path: &&PathBuf| path.parent() == folder && path.to_string_lossy().contains(&part);
    // Two leaders may have uploaded it.
    let copies = Vec::from_iter(segments.iter().filter(is_wanted).cloned());
    assert!(!copies.is_empty());
    copies
}

pub(super) fn remove_segment(cluster: &Cluster, base_offset: i64) {
    copies_of_segment(cluster, base_offset).iter().for_each(|copy| fs::remove_file(copy).unwrap());
}

/// Makes it two hours older. It must be full, and still active.
pub(super) fn age_first_segment(leader: &Node) {
    let directory = leader.broker().partitions.directories()[0].path().join("t-0");
    let first = fs::File::open(directory.join(format!("{:020}.log", 0))).unwrap();
    first.set_modified(SystemTime::now() - Duration::from_secs(2 * 60 * 60)).unwrap();
}

pub(super) fn damage_summaries(cluster: &Cluster) {
    for summary in cluster.objects("wal/").iter().filter(|path| is_summary(path)) {
        flip_bit(summary, fs::read(summary).unwrap().len());
    }
}

/// Exports the cluster to a node, which must find no damage.
pub(super) fn exported(cluster: &Cluster, flags: &[&str]) -> Node {
    let mut exported = empty_node();
    let data = exported.data();
    cluster.run(&[&["export", word(&data)], flags].concat()).unwrap();
    run(&["check", word(&data)]).unwrap();
    exported.start_with(&[]).unwrap();
    exported
}

pub(super) fn exported_offsets(cluster: &Cluster, flags: &[&str]) -> Vec<i64> {
    offsets(&exported(cluster, flags))
}

#[test]
fn a_lost_segment_takes_only_its_own_records() {
    for base_offset in [0, 4, 12] {
        let cluster = tiered_cluster();
        remove_segment(&cluster, base_offset);
        let lost = base_offset..base_offset + 4;
        let kept = Vec::from_iter((0..18).filter(|offset| !lost.contains(offset)));
        cluster.run(&["check"]).unwrap_err();
        let loss = format!("t-0: offsets {base_offset} to {} are missing", lost.end - 1);
        let report = cluster.run(&["repair"]).unwrap();
        assert!(report.contains(&loss), "{report}");
        let refusal = cluster.run(&["export", word(&empty_node().data())]).unwrap_err();
        assert!(refusal.contains(&loss), "{refusal}");
        assert_eq!(exported_offsets(&cluster, &["--skip-damaged"]), kept);

        let mut running = cluster.start();
        assert!(cluster.run(&["repair"]).unwrap().contains("stop all brokers"));
        cluster.run(&["repair", "--execute"]).unwrap_err();
        running.stop();
        cluster.run(&["repair", "--execute"]).unwrap();
        cluster.run(&["check"]).unwrap();
        let mut repaired = cluster.start();
        assert_eq!(offsets(&repaired), kept);
        assert_eq!(repaired.list_offset(0), kept[0], "the first record by time");
        repaired.stop();
        assert_eq!(exported_offsets(&cluster, &[]), kept);
    }
}

#[test]
fn a_lost_segment_with_an_abort_marker_needs_the_consent_of_the_operator() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce_in_transaction(7, 0..6);
    leader.end_transaction(7, false);
    leader.produce(11);
    cluster.replace_after_uploads(leader).stop();
    remove_segment(&cluster, 4);
    assert!(cluster.run(&["repair"]).unwrap().contains("with markers of aborted transactions"));
    cluster.run(&["repair", "--execute"]).unwrap_err();
    cluster.run(&["repair", "--execute", "--leave-undecided"]).unwrap();
}

/// The first offset of each transaction that a `read_committed` consumer is told to skip.
pub(super) fn aborted(node: &Node) -> Vec<i64> {
    let mut all = Vec::new();
    for message in node.messages() {
        let listed = node.fetch(message.offset).aborted_transactions.unwrap_or_default();
        all.extend(listed.iter().map(|transaction| transaction.first_offset));
    }
    all.sort_unstable();
    all.dedup();
    all
}

/// The lost segment has the offsets 4 to 7. An export derives the outcomes from the markers.
#[test]
fn a_transaction_before_a_lost_segment_keeps_its_outcome() {
    // The records of the first transaction, its outcome, and the start of each aborted one.
    let cases: [(i32, bool, &[i64]); 3] =
        [(6, true, &[9]), (10, true, &[13]), (10, false, &[0, 13])];
    for (records, commits, expected) in cases {
        let cluster = Cluster::new(&[SHORT_LOG]);
        let mut leader = cluster.start();
        leader.create(&[]);
        leader.produce_in_transaction(7, 0..records);
        leader.end_transaction(7, commits);
        leader.produce(2);
        leader.produce_in_transaction(7, records..records + 1);
        leader.end_transaction(7, false);
        leader.produce(7);
        cluster.replace_after_uploads(leader).stop();
        remove_segment(&cluster, 4);
        assert_eq!(aborted(&exported(&cluster, &["--skip-damaged"])), expected, "{records}");
        cluster.run(&["repair", "--execute"]).unwrap();
        assert_eq!(aborted(&exported(&cluster, &[])), expected, "{records}");
        let repaired = cluster.start();
        assert_eq!(aborted(&repaired), expected, "{records}");
        assert_eq!(repaired.broker().health.notes(), []);
    }
}

/// Five producers have a transaction open before a lost segment with four offsets.
#[test]
fn only_the_transactions_that_need_a_marker_take_the_offsets_of_a_lost_segment() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(3);
    (1..=5).for_each(|producer| leader.produce_in_transaction(producer, 0..1));
    leader.end_transaction(5, true);
    // The other transactions hide this marker from the reader that records it.
    leader.produced.push(Vec::new());
    leader.produce(3);
    (1..=4).for_each(|producer| leader.end_transaction(producer, true));
    leader.produce_in_transaction(5, 1..2);
    leader.end_transaction(5, false);
    leader.produce(10);
    cluster.replace_after_uploads(leader).stop();
    remove_segment(&cluster, 8);
    cluster.run(&["repair", "--execute"]).unwrap();
    assert_eq!(aborted(&exported(&cluster, &[])), [16]);
}

#[test]
fn a_transaction_keeps_its_outcome_for_as_long_as_it_may_be_open() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce_in_transaction(7, 0..1);
    leader.produce(3);
    age_first_segment(&leader);
    leader.produce(5);
    leader.end_transaction(7, true);
    leader.produce(3);
    leader.produce_in_transaction(7, 1..2);
    leader.end_transaction(7, false);
    leader.produce(7);
    cluster.replace_after_uploads(leader).stop();
    remove_segment(&cluster, 8);
    cluster.run(&["repair", "--execute", "--set=transaction.max.timeout.ms=36000000"]).unwrap();
    assert_eq!(aborted(&exported(&cluster, &[])), [13]);
}

#[test]
fn a_damaged_transaction_index_decides_no_outcome() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce_in_transaction(7, 0..10);
    leader.end_transaction(7, false);
    leader.produce(11);
    cluster.replace_after_uploads(leader).stop();
    remove_segment(&cluster, 4);
    // The last byte of the producer id, 25 bytes before the trailer.
    copies_of_segment(&cluster, 8).iter().for_each(|copy| flip_bit(copy, 125));
    assert!(cluster.run(&["repair"]).unwrap().contains("has a wrong checksum"));
    cluster.run(&["repair", "--execute"]).unwrap_err();
}

#[test]
fn a_damaged_summary_loses_nothing_that_the_objects_before_it_have() {
    type Damage = fn(&Path);
    let damages: [Damage; 3] = [
        |summary| flip_bit(summary, fs::read(summary).unwrap().len()),
        |summary| flip_bit(summary, 60),
        |summary| fs::write(summary, []).unwrap(),
    ];
    for damage in damages {
        let cluster = Cluster::new(&[("log.segment.delete.delay.ms", "60000")]);
        let mut leader = cluster.start();
        produce_to(&leader, "early");
        leader.create(&LARGE_SEGMENTS);
        leader.produce(4);
        leader.stop();
        let mut summaries = cluster.objects("wal/");
        summaries.retain(|path| is_summary(path));
        damage(summaries.last().unwrap());
        cluster.run(&["check"]).unwrap_err();
        cluster.run(&["repair", "--execute"]).unwrap();
        let repaired = cluster.start();
        assert_eq!(offsets(&repaired), [0, 1, 2, 3]);
        assert_eq!(repaired.connect().read_all("early", 0).unwrap().len(), 1);
    }
}

#[test]
fn an_empty_object_counts_as_a_lost_segment() {
    let cluster = tiered_cluster();
    cluster.objects("log/").iter().for_each(|segment| fs::write(segment, []).unwrap());
    assert!(cluster.run(&["repair"]).unwrap().contains("t-0: offsets 4 to 7 are missing"));
}

#[test]
fn a_lost_list_of_segments_is_rebuilt_from_the_store() {
    for lost in [0..0, 4..8] {
        let cluster = tiered_cluster();
        damage_summaries(&cluster);
        lost.clone().step_by(4).for_each(|base_offset| remove_segment(&cluster, base_offset));
        let report = cluster.run(&["repair"]).unwrap();
        assert!(report.contains("the store has segments for offsets 0 to "), "{report}");
        assert_eq!(report.contains("offsets 4 to 7 are missing"), !lost.is_empty(), "{report}");
        let before = cluster.objects("");
        cluster.run(&["repair", "--execute"]).unwrap_err();
        assert_eq!(cluster.objects(""), before);

        // The last two records may have been in the summary.
        let kept = Vec::from_iter((0..16).filter(|offset| !lost.contains(offset)));
        assert!(exported_offsets(&cluster, &["--skip-damaged"]).starts_with(&kept));
        cluster.run(&["repair", "--execute", "--leave-undecided"]).unwrap();
        cluster.run(&["check"]).unwrap();
        let repaired = cluster.start();
        repaired.settle_after(DELETE_DELAY_MS);
        assert!(offsets(&cluster.replace(&repaired)).starts_with(&kept));
    }
}

#[test]
fn a_lost_list_of_segments_is_reported_also_if_the_store_lists_none() {
    let cluster = tiered_cluster();
    damage_summaries(&cluster);
    cluster.objects("log/").iter().for_each(|segment| fs::remove_file(segment).unwrap());
    let report = cluster.run(&["repair"]).unwrap();
    assert!(
        report.contains("t-0: its list of segments is lost, and the store lists none"),
        "{report}"
    );
}

#[test]
fn a_rebuilt_list_of_segments_keeps_their_open_transaction_hidden() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(14);
    leader.produce_in_transaction(7, 0..3);
    leader.end_transaction(7, false);
    cluster.replace_after_uploads(leader).stop();
    damage_summaries(&cluster);
    remove_segment(&cluster, 16);
    let report = cluster.run(&["repair"]).unwrap();
    assert!(report.contains("a transaction marker of producer 7"), "{report}");
    cluster.run(&["repair", "--execute", "--leave-undecided"]).unwrap();
    assert_eq!(cluster.start().fetch(0).last_stable_offset, 14);
}

#[test]
fn a_running_broker_replaces_the_damaged_metadata_when_another_joins() {
    let cluster = Cluster::new(&[]);
    let mut first = cluster.start();
    first.create(&LARGE_SEGMENTS);
    first.produce(2);
    cluster.objects("meta/").iter().for_each(|entry| flip_bit(entry, 20));
    cluster.run(&["check"]).unwrap_err();
    let mut second = cluster.start();
    cluster.run(&["check"]).unwrap();
    first.stop();
    second.stop();
    assert_eq!(offsets(&cluster.start()), [0, 1]);
}
