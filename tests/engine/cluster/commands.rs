//! `highwater cluster migrate`, `export` and `recover`.

use std::fs;
use std::process::Command;

use highwater_metadata::ConfigResource;

use super::failover::produce_transactions;
use super::{Cluster, SHORT_LOG, empty_node};
use crate::support::contents::snapshot_directory;
use crate::tiering::client::TIERED;
use crate::tiering::commands::{new_producer_id, run, word};
use crate::tiering::node::{Node, name_of};
use crate::tiering::reads::assert_committed_records;

impl Cluster {
    pub(super) fn run(&self, words: &[&str]) -> Result<String, String> {
        let settings = self.location().map(|(key, value)| format!("--set={key}={value}"));
        run(&[&["cluster"], words, &[&settings[0], &settings[1]]].concat())
    }

    /// Returns a running single node.
    fn export(&self, leader: &Node) -> Node {
        let mut node = empty_node();
        self.run(&["export", word(&node.data())]).unwrap();
        run(&["check", word(&node.data())]).unwrap();
        node.produced.clone_from(&leader.produced);
        node.start_with(&[]).unwrap();
        node
    }
}

#[test]
fn a_node_with_open_transactions_becomes_a_cluster_and_does_not_start_again() {
    let cluster = Cluster::new(&[]);
    let mut single = empty_node();
    single.start_with(&[]).unwrap();
    let migrate = |mut node: Node| {
        if cluster.etcd.backup().is_empty() {
            node.stop();
            let data = node.data();
            let files = || {
                let mut files = snapshot_directory(&data);
                files.retain(|name, file| file.is_some() && !name.ends_with(".lock"));
                files
            };
            let before = files();
            cluster.run(&["migrate", word(&node.data())]).unwrap();
            let refusal = node.start_with(&[]).unwrap_err();
            assert!(refusal.contains("its data was migrated"), "{refusal}");
            fs::remove_file(node.data().join("highwater-migrated")).unwrap();
            assert!(files() == before, "the directory was changed");
            let again = cluster.run(&["migrate", word(&node.data())]).unwrap_err();
            assert!(again.contains("already holds a cluster"), "{again}");
        }
        cluster.replace(&node)
    };
    let leader = produce_transactions(single, migrate);
    assert_committed_records(&leader);
    leader.assert_whole_from(0);
}

#[test]
fn a_migration_takes_over_tiered_topics_and_several_directories() {
    let cluster = Cluster::new(&[]);
    let mut node = empty_node();
    let [(key, url), _] = cluster.location();
    let directories = ["metadata", "data"].map(|name| node.root.path().join(name));
    let [metadata, data] = directories.each_ref().map(|path| word(path));
    let settings = [(key, url.as_str()), ("metadata.log.dir", metadata)];
    node.start_with(&settings).unwrap();
    let mut node = node.filled(TIERED);
    node.stop();
    cluster.run(&["migrate", metadata, data]).unwrap();
    let refusal = node.start_with(&settings).unwrap_err();
    assert!(refusal.contains("it belongs to a cluster"), "{refusal}");
    let mut leader = cluster.replace(&node);
    leader.produce(5);
    cluster.replace(&leader).assert_whole_from(0);
}

#[test]
fn a_copy_from_before_an_upload_is_not_migrated() {
    let cluster = Cluster::new(&[]);
    let mut node = empty_node();
    let [(key, url), _] = cluster.location();
    node.start_with(&[(key, url.as_str())]).unwrap();
    let mut node = node.filled(TIERED);
    node.settle_after(60_000);
    // Less time passes from one of these to the next than a claim lasts.
    let upload = |node: &mut Node| {
        node.produce(8);
        node.settle();
    };
    upload(&mut node);
    let copy = empty_node();
    let copied = Command::new("cp").arg("-a").arg(node.data()).arg(copy.data()).status();
    assert!(copied.unwrap().success());
    upload(&mut node);
    let before = cluster.objects("");
    let refusal = cluster.run(&["migrate", word(&copy.data())]).unwrap_err();
    assert!(refusal.contains("another copy of this log directory"), "{refusal}");
    assert_eq!(cluster.objects(""), before);
}

#[test]
fn an_export_of_a_running_cluster_is_a_complete_single_node() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader =
        produce_transactions(cluster.start(), |leader| cluster.replace_after_uploads(leader));
    leader.settle();
    let segments = cluster.objects("log/");
    let exported = cluster.export(&leader);
    exported.assert_whole_from(0);
    assert_committed_records(&exported);
    assert!(exported.files("highwater-tier").is_empty());
    assert_eq!(
        cluster.objects("log/").iter().filter(|object| segments.contains(object)).count(),
        segments.len()
    );
    leader.produce(1);

    let refusal = cluster.run(&["export", word(&exported.data())]).unwrap_err();
    assert!(refusal.contains("name a new directory"), "{refusal}");
}

#[test]
fn an_export_that_cannot_read_a_segment_leaves_no_directory() {
    let cluster = Cluster::new(&[]);
    let mut leader = empty_node();
    leader.start_with(&[]).unwrap();
    let mut leader = leader.filled(&[]);
    leader.stop();
    cluster.run(&["migrate", word(&leader.data())]).unwrap();
    let segment = &cluster.objects("log/")[0];
    let mut bytes = fs::read(segment).unwrap();
    bytes[70] ^= 1;
    fs::write(segment, bytes).unwrap();
    let target = empty_node();
    let before = snapshot_directory(target.root.path()).len();
    let error = cluster.run(&["export", word(&target.data())]).unwrap_err();
    assert!(error.contains("cannot download t"), "{error}");
    assert_eq!(snapshot_directory(target.root.path()).len(), before);
}

#[test]
fn dev_reports_a_missing_etcd_and_a_bad_setting() {
    let dev = |more| run(&["cluster", "dev", "--listen=127.0.0.1:0", more]).unwrap_err();
    let error = dev("--etcd-program=/nonexistent/etcd");
    assert!(error.contains("install etcd 3.4 or later"), "{error}");
    let error = dev("--set=num.partitions=none");
    assert!(error.contains("num.partitions"), "{error}");
}

#[test]
fn a_lost_or_outdated_etcd_is_recovered_without_a_loss() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    assert!(
        cluster
            .run(&["recover", "--brokers-are-stopped"])
            .unwrap_err()
            .contains("holds no cluster")
    );
    let mut leader = cluster.start();
    let backup = cluster.etcd.backup();
    leader.create(&[]);
    for content in [&Default::default(), &backup] {
        leader.produce(40);
        leader.stop();
        cluster.etcd.restore(content);
        cluster.run(&["recover", "--brokers-are-stopped"]).unwrap();
        leader = cluster.replace(&leader);
        leader.assert_whole_from(0);
    }
}

#[test]
fn an_export_and_a_recovery_from_an_older_store_skip_the_ids_that_were_issued_later() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    let exported = cluster.export(&leader);
    let entries = cluster.objects("meta/");
    let issued = new_producer_id(&leader);
    assert_ne!(new_producer_id(&exported), issued);
    assert!(!skips_schema_ids(&leader) && skips_schema_ids(&exported));

    leader.stop_without_summary();
    let later = cluster.objects("meta/").into_iter().filter(|entry| !entries.contains(entry));
    later.for_each(|entry| fs::remove_file(entry).unwrap());
    cluster.etcd.restore(&Default::default());
    cluster.run(&["recover", "--brokers-are-stopped"]).unwrap();
    let recovered = cluster.replace(&leader);
    assert_ne!(new_producer_id(&recovered), issued);
    assert!(skips_schema_ids(&recovered));
}

fn skips_schema_ids(node: &Node) -> bool {
    let image = node.broker().metadata.image();
    let defaults = image.configs.get(&ConfigResource::ClusterDefault);
    defaults.is_some_and(|defaults| defaults.contains_key("highwater.schema.id.gap"))
}

#[test]
fn recovery_names_the_brokers_that_it_fences() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let _running = cluster.start();
    let report = cluster.run(&["recover", "--brokers-are-stopped"]).unwrap();
    assert!(report.contains("Broker 1 was still registered."), "{report}");
}

#[test]
fn recovery_does_not_roll_back_a_change_that_etcd_names() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(3);
    leader.stop();
    let newest = cluster.objects("meta/").pop().unwrap();
    let aside = cluster.root.path().join("aside");
    fs::rename(&newest, &aside).unwrap();
    let keys = cluster.etcd.backup();
    let refusal = cluster.run(&["recover", "--brokers-are-stopped"]).unwrap_err();
    assert!(refusal.contains(name_of(&newest)), "{refusal}");
    assert_eq!(cluster.etcd.backup(), keys);
    fs::rename(&aside, &newest).unwrap();
    cluster.run(&["recover", "--brokers-are-stopped"]).unwrap();
    cluster.replace(&leader).assert_whole_from(0);
}
