//! The report of `highwater check`, and its text and JSON formats.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::PathBuf;

use highwater_cli_base::output::table::{Table, printable};
use highwater_cli_base::output::{format_count, write_json};
use highwater_metadata::METADATA_VERSION;
use highwater_types::{BrokerId, DirectoryId};
use serde_json::{Value, json};

use super::releases::{OldestKafka, release};

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) enforces_acls: bool,
    /// `None` if the metadata could not be read.
    pub(super) metadata: Option<MetadataSummary>,
    pub(super) directories: Vec<DirectorySummary>,
    pub(super) opened: PartitionTotals,
    pub(super) groups: Vec<GroupSummary>,
    /// Whether `__consumer_offsets` has records of share groups, even of deleted ones.
    pub(super) has_share_records: bool,
    /// The transactions that are not complete.
    pub(super) transactions: Vec<TransactionSummary>,
    /// The ids of those that an external system decides.
    pub(super) two_phase_transactions: Vec<String>,
    /// The delay and schedule topics.
    pub(super) timed_topics: Vec<String>,
    /// The topics of a mirror that have not been promoted.
    pub(super) read_only_topics: Vec<String>,
    pub(super) refusals: Vec<String>,
    /// The partitions, coordinators and log directories that would be offline.
    pub(super) failures: Vec<String>,
    /// Damaged and missing records, whether or not startup would detect them.
    pub(super) damage: Vec<String>,
    /// Conditions that startup would handle and list in `/readyz`.
    pub(super) notes: Vec<String>,
    /// The repairs that startup would make.
    pub(super) repairs: Vec<String>,
    /// The number of index files that startup rebuilds after any unclean shutdown.
    pub(super) rebuilt_indexes: usize,
    /// The batches that startup would restore from the write-ahead journals.
    pub(super) batches_only_in_journal: u64,
}

#[derive(Debug)]
pub(super) struct MetadataSummary {
    pub(super) cluster_id: String,
    pub(super) node_id: BrokerId,
    pub(super) written_by: String,
    pub(super) features: BTreeMap<String, i16>,
    pub(super) topics: usize,
    pub(super) tiered_topics: BTreeSet<String>,
    /// Whether the share group state topic exists.
    pub(super) share_groups: bool,
    pub(super) acls: usize,
    pub(super) scram_credentials: usize,
    pub(super) quotas: usize,
    pub(super) tokens: usize,
}

#[derive(Debug)]
pub(super) struct DirectorySummary {
    pub(super) path: PathBuf,
    pub(super) id: Option<DirectoryId>,
    /// `clean`, `unclean`, `empty` or `metadata only`.
    pub(super) last_shutdown: &'static str,
    pub(super) partitions: usize,
}

#[derive(Debug)]
pub(super) struct GroupSummary {
    pub(super) name: String,
    pub(super) group_type: &'static str,
    pub(super) state: &'static str,
    pub(super) members: usize,
    /// The number of partitions with a committed offset.
    pub(super) offsets: usize,
}

#[derive(Debug)]
pub(super) struct TransactionSummary {
    pub(super) id: String,
    pub(super) state: String,
}

/// The result of opening every partition.
#[derive(Debug, Default)]
pub(super) struct PartitionTotals {
    pub(super) partitions: usize,
    /// The sum of log end offset minus log start offset over all partitions.
    pub(super) offsets: u64,
    pub(super) bytes: u64,
    /// The size of the segments that are only in the object store.
    pub(super) remote_bytes: u64,
    /// Partitions that cannot be served, and why.
    pub(super) failures: Vec<String>,
}

impl Report {
    /// Fails with a summary if anything is damaged or would not be served.
    pub(super) fn verdict(&self) -> Result<(), String> {
        if !self.refusals.is_empty() {
            return Err("the broker would refuse to start, without changing anything".to_owned());
        }
        match self.failures.len() {
            0 if self.damage.is_empty() => Ok(()),
            0 => Err("logs are damaged: `highwater repair` shows the options".to_owned()),
            count => Err(format!(
                "the broker would start with {}",
                format_count(count as u64, "failure")
            )),
        }
    }

    pub(super) fn write_json(&self, out: &mut dyn Write) -> io::Result<()> {
        let metadata = self.metadata.as_ref().map(|found| {
            let oldest = OldestKafka::of(&found.features, self.has_share_records);
            json!({
                "oldestKafka": { "release": oldest.release, "reasons": oldest.reasons },
                "clusterId": found.cluster_id, "nodeId": found.node_id.get(), "writtenBy": found.written_by,
                "features": found.features, "topics": found.topics, "shareGroups": found.share_groups, "acls": found.acls,
                "scramCredentials": found.scram_credentials, "quotas": found.quotas,
                "delegationTokens": found.tokens, "tieredTopics": found.tiered_topics,
            })
        });
        let all: Value = json!({
            "served": self.verdict().is_ok(),
            "metadata": metadata,
            "directories": self.directories.iter().map(directory_json).collect::<Vec<_>>(),
            "partitions": self.opened.partitions,
            "offsets": self.opened.offsets,
            "bytes": self.opened.bytes,
            "remoteBytes": self.opened.remote_bytes,
            "groups": self.groups.iter().map(group_json).collect::<Vec<_>>(),
            "twoPhaseTransactions": self.two_phase_transactions,
            "delayAndScheduleTopics": self.timed_topics,
            "mirroredTopics": self.read_only_topics,
            "openTransactions": self.transactions.iter().map(transaction_json).collect::<Vec<_>>(),
            "refusals": self.refusals,
            "notServed": self.failures,
            "losses": self.damage,
            "notes": self.notes,
            "repairs": self.repairs,
            "indexesRebuilt": self.rebuilt_indexes,
            "batchesOnlyInJournal": self.batches_only_in_journal,
        });
        write_json(out, &all)
    }

    pub(super) fn write_text(&self, out: &mut dyn Write) -> io::Result<()> {
        self.write_directories(out)?;
        self.write_content(out)?;
        write_list(out, "Damaged or missing (see `highwater repair`)", &self.damage)?;
        write_list(out, "Notes", &self.notes)?;
        write_list(out, "Repairs at startup", &self.repairs)?;
        write_list(out, "Offline after startup", &self.failures)?;
        write_list(out, "Startup would be refused", &self.refusals)?;
        if self.verdict().is_ok() {
            writeln!(out, "\nThe broker would start and serve everything. Nothing was changed.")?;
        }
        let tiered = self.metadata.as_ref().map_or(0, |found| found.tiered_topics.len());
        if tiered > 0 {
            writeln!(
                out,
                "\nKafka needs `highwater tier recall` first: {tiered} topics are tiered. {} bytes \
                 are only in the object store, and were not read.",
                self.opened.remote_bytes
            )?;
        }
        if self.batches_only_in_journal > 0 {
            writeln!(
                out,
                "\nHighwater must start first: {} batches are only in its write-ahead journal, \
                 and Kafka would lose them.",
                self.batches_only_in_journal
            )?;
        }
        Ok(())
    }

    fn write_directories(&self, out: &mut dyn Write) -> io::Result<()> {
        let Some(found) = &self.metadata else { return Ok(()) };
        writeln!(
            out,
            "node {} of cluster {}, last run by {}",
            found.node_id,
            printable(&found.cluster_id),
            found.written_by
        )?;
        let level = found.features.get(METADATA_VERSION).copied().unwrap_or(0);
        let features: Vec<String> =
            found.features.iter().map(|(name, level)| format!("{name}={level}")).collect();
        writeln!(
            out,
            "feature levels of Kafka {}, which are not upgraded: {}",
            release(level),
            printable(&features.join(" "))
        )?;
        let OldestKafka { release, reasons } =
            OldestKafka::of(&found.features, self.has_share_records);
        let because = if reasons.is_empty() { "" } else { ", because of " };
        writeln!(out, "oldest Kafka that can take over: {release}{because}{}", reasons.join(", "))?;
        for directory in &self.directories {
            let stop = match directory.last_shutdown {
                "clean" => "clean shutdown",
                "metadata only" => "holds only the metadata log",
                "unclean" => "unclean shutdown: log recovery will run at startup",
                _ => "empty: will be formatted",
            };
            let id = directory.id.map_or("none".to_owned(), |id| id.to_string());
            writeln!(
                out,
                "{}: id {id}, {} partitions, {stop}",
                printable(&directory.path.to_string_lossy()),
                directory.partitions
            )?;
        }
        Ok(())
    }

    fn write_content(&self, out: &mut dyn Write) -> io::Result<()> {
        let Some(found) = &self.metadata else { return Ok(()) };
        let PartitionTotals { partitions, offsets, bytes, .. } = self.opened;
        writeln!(
            out,
            "\n{} topics with {partitions} partitions, {offsets} offsets in {bytes} bytes",
            found.topics
        )?;
        if self.enforces_acls {
            writeln!(out, "{} ACLs: enforced", found.acls)?;
        } else if found.acls > 0 {
            let status = "preserved for a rollback to Kafka, but not enforced";
            writeln!(out, "{} ACLs: {status}", found.acls)?;
        }
        if found.quotas > 0 {
            writeln!(out, "{} quotas: enforced", found.quotas)?;
        }
        if found.scram_credentials > 0 {
            writeln!(
                out,
                "{} SCRAM credentials: valid on SASL listeners",
                found.scram_credentials
            )?;
        }
        if found.tokens > 0 {
            let condition = "valid with the delegation.token.secret.key that created them";
            writeln!(out, "{} delegation tokens: {condition}", found.tokens)?;
        }
        if self.rebuilt_indexes > 0 {
            writeln!(
                out,
                "{} index files will be rebuilt, as after any unclean shutdown",
                self.rebuilt_indexes
            )?;
        }
        self.write_groups(out)?;
        let open: Vec<String> =
            self.transactions.iter().map(|open| format!("{} ({})", open.id, open.state)).collect();
        write_list(out, "Open transactions", &open)?;
        let title = "Two-phase transactions, which Kafka cannot recover";
        write_list(out, title, &self.two_phase_transactions)?;
        let title = "Delay and schedule topics, whose waiting records Kafka would expose or delete";
        write_list(out, title, &self.timed_topics)?;
        let title = "Mirrored topics, which need `highwater mirror stop` before Kafka takes over";
        write_list(out, title, &self.read_only_topics)
    }

    fn write_groups(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.groups.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(["group", "type", "state", "members", "offsets"]);
        for GroupSummary { name, group_type, state, members, offsets } in &self.groups {
            table.push([name, group_type, state, members, offsets]);
        }
        writeln!(out)?;
        table.write(out)
    }
}

fn transaction_json(open: &TransactionSummary) -> Value {
    json!({ "id": open.id, "state": open.state })
}

fn group_json(group: &GroupSummary) -> Value {
    json!({
        "name": group.name, "type": group.group_type, "state": group.state,
        "members": group.members, "offsets": group.offsets,
    })
}

fn directory_json(found: &DirectorySummary) -> Value {
    json!({
        "path": found.path, "directoryId": found.id.map(|id| id.to_string()), "stop": found.last_shutdown,
        "partitions": found.partitions,
    })
}

fn write_list(out: &mut dyn Write, heading: &str, items: &[String]) -> io::Result<()> {
    if items.is_empty() {
        return Ok(());
    }
    writeln!(out, "\n{heading}:")?;
    items.iter().try_for_each(|item| writeln!(out, "  {}", printable(item)))
}
