//! `kafka-broker-api-versions`: prints the API versions that each broker supports.

use std::collections::BTreeMap;
use std::io::Write;

use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, Failure, Flag, Flags, Tool,
};
use highwater_cli_base::output::table::printable;
use highwater_kafka_client::{BrokerAddress, Client, Topics};

use super::admin_config;

pub(super) const TOOL: Tool =
    Tool::new("kafka-broker-api-versions", "Print the API versions of each broker.", FLAGS, run);

const FLAGS: &[Flag] = &[BOOTSTRAP_SERVER, COMMAND_CONFIG];

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let config = admin_config(flags)?;
    connect::run(async {
        let mut cluster = config.connect().await?;
        let brokers = cluster.describe(Topics::None).await?.brokers;
        for (id, versions) in cluster.on_every_broker(Client::api_versions).await? {
            let Some(broker) = brokers.iter().find(|broker| broker.id == id) else { continue };
            let BrokerAddress { host, port, rack, .. } = broker;
            let rack = rack.as_deref().unwrap_or("null");
            // Metadata responses omit fenced brokers.
            let node = format!("{host}:{port} (id: {id} rack: {rack} isFenced: false)");
            writeln!(out, "{} -> (\n\t{}\n)", printable(&node), lines(&versions).join(",\n\t"))?;
        }
        Ok(())
    })
}

fn lines(versions: &BTreeMap<i16, (i16, i16)>) -> Vec<String> {
    let mut lines = BTreeMap::new();
    for (key, both) in versions {
        lines.insert(*key, format!("UNKNOWN({key}): {}", format_range(*both)));
    }
    for &(key, name, newest) in APIS {
        let support = match versions.get(&key).copied() {
            None => "UNSUPPORTED".to_owned(),
            Some(both) if both.0 > newest => {
                format!("{} [unusable: node too new]", format_range(both))
            }
            Some(both) => format!("{} [usable: {}]", format_range(both), both.1.min(newest)),
        };
        lines.insert(key, format!("{name}({key}): {support}"));
    }
    lines.into_values().collect()
}

fn format_range((min, max): (i16, i16)) -> String {
    if min == max { min.to_string() } else { format!("{min} to {max}") }
}

/// The key, name and newest version of each API that Kafka 4.4's client knows.
const APIS: &[(i16, &str, i16)] = &[
    (0, "Produce", 13),
    (1, "Fetch", 18),
    (2, "ListOffsets", 11),
    (3, "Metadata", 13),
    (8, "OffsetCommit", 10),
    (9, "OffsetFetch", 10),
    (10, "FindCoordinator", 6),
    (11, "JoinGroup", 9),
    (12, "Heartbeat", 4),
    (13, "LeaveGroup", 5),
    (14, "SyncGroup", 5),
    (15, "DescribeGroups", 6),
    (16, "ListGroups", 5),
    (17, "SaslHandshake", 1),
    (18, "ApiVersions", 5),
    (19, "CreateTopics", 7),
    (20, "DeleteTopics", 6),
    (21, "DeleteRecords", 2),
    (22, "InitProducerId", 5),
    (23, "OffsetForLeaderEpoch", 4),
    (24, "AddPartitionsToTxn", 5),
    (25, "AddOffsetsToTxn", 4),
    (26, "EndTxn", 5),
    (27, "WriteTxnMarkers", 2),
    (28, "TxnOffsetCommit", 6),
    (29, "DescribeAcls", 3),
    (30, "CreateAcls", 3),
    (31, "DeleteAcls", 3),
    (32, "DescribeConfigs", 4),
    (33, "AlterConfigs", 2),
    (34, "AlterReplicaLogDirs", 2),
    (35, "DescribeLogDirs", 5),
    (36, "SaslAuthenticate", 2),
    (37, "CreatePartitions", 3),
    (38, "CreateDelegationToken", 3),
    (39, "RenewDelegationToken", 2),
    (40, "ExpireDelegationToken", 2),
    (41, "DescribeDelegationToken", 3),
    (42, "DeleteGroups", 3),
    (43, "ElectLeaders", 2),
    (44, "IncrementalAlterConfigs", 1),
    (45, "AlterPartitionReassignments", 1),
    (46, "ListPartitionReassignments", 0),
    (47, "OffsetDelete", 0),
    (48, "DescribeClientQuotas", 1),
    (49, "AlterClientQuotas", 1),
    (50, "DescribeUserScramCredentials", 0),
    (51, "AlterUserScramCredentials", 0),
    (55, "DescribeQuorum", 2),
    (57, "UpdateFeatures", 2),
    (60, "DescribeCluster", 2),
    (61, "DescribeProducers", 0),
    (64, "UnregisterBroker", 0),
    (65, "DescribeTransactions", 0),
    (66, "ListTransactions", 2),
    (68, "ConsumerGroupHeartbeat", 1),
    (69, "ConsumerGroupDescribe", 1),
    (71, "GetTelemetrySubscriptions", 0),
    (72, "PushTelemetry", 0),
    (74, "ListConfigResources", 1),
    (75, "DescribeTopicPartitions", 0),
    (76, "ShareGroupHeartbeat", 1),
    (77, "ShareGroupDescribe", 1),
    (78, "ShareFetch", 2),
    (79, "ShareAcknowledge", 2),
    (80, "AddRaftVoter", 1),
    (81, "RemoveRaftVoter", 0),
    (83, "InitializeShareGroupState", 0),
    (84, "ReadShareGroupState", 0),
    (85, "WriteShareGroupState", 1),
    (86, "DeleteShareGroupState", 0),
    (87, "ReadShareGroupStateSummary", 1),
    (88, "StreamsGroupHeartbeat", 1),
    (89, "StreamsGroupDescribe", 1),
    (90, "DescribeShareGroupOffsets", 1),
    (91, "AlterShareGroupOffsets", 0),
    (92, "DeleteShareGroupOffsets", 0),
    (93, "StreamsGroupTopologyDescriptionUpdate", 0),
    (94, "UnregisterController", 0),
];
