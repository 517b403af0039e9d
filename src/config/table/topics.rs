//! Creation and deletion of topics.

use crate::setting::valid::*;
use crate::setting::{Setting, settings};

pub(super) const ROWS: &[Setting] = settings! {
    "alter.config.policy.class.name": Class = null, ANY, read_only, not_yet
        => "A Java class that validates config changes. Java classes cannot be loaded, so setting it fails startup.";
    "auto.create.topics.enable": Boolean = "true", ANY, read_only, supported
        => "Creates a missing topic when a client's metadata request names it and allows auto-creation.";
    "create.topic.policy.class.name": Class = null, ANY, read_only, not_yet
        => "A Java class that validates new topics. Java classes cannot be loaded, so setting it fails startup.";
    "default.replication.factor": Int = "1", ANY, read_only, supported
        => "The default replication factor of new topics. Topic creation fails for a value above the number of brokers, unless highwater.replication.factor.cap is set.";
    "delete.topic.enable": Boolean = "true", ANY, read_only, supported
        => "Whether topics can be deleted.";
    "min.insync.replicas": Int = "1", at_least(1), cluster_wide, supported
        => "The minimum number of in-sync replicas for acks=all. It never rejects a write: a single node has one replica, and a cluster relies on its object store.";
    "num.partitions": Int = "1", at_least(1), read_only, supported
        => "The default number of partitions of new topics.";
    "unclean.leader.election.enable": Boolean = "false", ANY, cluster_wide, ignored
        => "Whether an out-of-sync replica may become leader. Each partition has one replica.";
};
