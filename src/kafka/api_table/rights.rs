//! The rights that each API needs. Every row of the API table names one of these, and
//! `docs/reference/rights.md` is generated from them. `Session` makes the checks.

use highwater_broker::session::ApiRights;
use highwater_security::acl::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
    IdempotentWrite, Read, TwoPhaseCommit, Write,
};
use highwater_security::acl::ResourceType::{self, Cluster, Group, Topic, TransactionalId};

type Checks = &'static [(Operation, ResourceType)];

/// The rights whose lack fails a request or a part of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rights {
    /// In the order of checking.
    pub(super) checks: Checks,
    /// Alternatives, conditions and filtering.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the generated page shows it"))]
    pub(super) note: &'static str,
}

impl Rights {
    pub(super) const fn of(self, api: &'static str) -> ApiRights {
        ApiRights { api, checks: self.checks }
    }

    const fn note(self, note: &'static str) -> Self {
        Self { note, ..self }
    }
}

const fn needs(checks: Checks) -> Rights {
    Rights { checks, note: "" }
}

pub(super) const NONE: Rights = needs(&[]);
pub(super) const PRODUCE: Rights = needs(&[(Write, TransactionalId), (Write, Topic)]).note(
    "The transactional id is checked if any batch is transactional. With `acks=0` a denial \
     closes the connection. A record for a schedule topic also needs Write on its target.",
);
pub(super) const FETCH: Rights = needs(&[(Read, Topic), (ClusterAction, Cluster)]).note(
    "A consumer needs the first, on every request of a fetch session. A replica needs only \
     the second.",
);
pub(super) const SHARE_RECORDS: Rights =
    needs(&[(Read, Group), (Read, Topic)]).note("On every request of a share session.");
pub(super) const LIST_OFFSETS: Rights = needs(&[(Describe, Topic)]);
pub(super) const METADATA: Rights = needs(&[(Describe, Topic), (Create, Topic)]).note(
    "A list of all topics is filtered. Create on the topic or the cluster is needed only for \
     auto-creation.",
);
pub(super) const OFFSET_COMMIT: Rights = needs(&[(Read, Group), (Read, Topic)]);
pub(super) const OFFSET_FETCH: Rights =
    needs(&[(Describe, Group), (Describe, Topic)]).note("A list of all topics is filtered.");
pub(super) const FIND_COORDINATOR: Rights =
    needs(&[(Describe, Group), (Describe, TransactionalId), (ClusterAction, Cluster)])
        .note("One of them, by the type of the key.");
pub(super) const READ_GROUP: Rights = needs(&[(Read, Group)]);
pub(super) const DESCRIBE_GROUP: Rights = needs(&[(Describe, Group)]);
pub(super) const LIST_GROUPS: Rights = needs(&[])
    .note("Lists all groups with Describe on the cluster, otherwise those with Describe.");
pub(super) const CREATE_TOPICS: Rights = needs(&[(Create, Topic)]).note(
    "Or Create on the cluster. The response has the configs only with DescribeConfigs on the \
     topic.",
);
pub(super) const DELETE_TOPICS: Rights = needs(&[(Describe, Topic), (Delete, Topic)])
    .note("Or Delete on the cluster. A topic given by id needs only Delete.");
pub(super) const DELETE_RECORDS: Rights = needs(&[(Delete, Topic)]);
pub(super) const INIT_PRODUCER_ID: Rights = needs(&[
    (Write, TransactionalId),
    (TwoPhaseCommit, TransactionalId),
    (IdempotentWrite, Cluster),
])
.note(
    "The first with a transactional id, and the second too for two-phase commit. Without an \
         id, the third or Write on any topic.",
);
pub(super) const OFFSET_FOR_LEADER_EPOCH: Rights =
    needs(&[(Describe, Topic)]).note("Or ClusterAction on the cluster.");
pub(super) const ADD_PARTITIONS_TO_TXN: Rights =
    needs(&[(Write, TransactionalId), (Write, Topic), (ClusterAction, Cluster)]).note(
        "The first two up to version 3. Later versions are for brokers and need only the third.",
    );
pub(super) const ADD_OFFSETS_TO_TXN: Rights = needs(&[(Write, TransactionalId), (Read, Group)]);
pub(super) const END_TXN: Rights = needs(&[(Write, TransactionalId)]);
pub(super) const WRITE_TXN_MARKERS: Rights =
    needs(&[(ClusterAction, Cluster)]).note("Or Alter on the cluster.");
pub(super) const TXN_OFFSET_COMMIT: Rights =
    needs(&[(Write, TransactionalId), (Read, Group), (Read, Topic)]);
pub(super) const DESCRIBE_CLUSTER: Rights = needs(&[(Describe, Cluster)]);
pub(super) const ALTER_CLUSTER: Rights = needs(&[(Alter, Cluster)]);
pub(super) const MIRROR: Rights = needs(&[(Describe, Cluster), (Alter, Cluster)]);
pub(super) const DESCRIBE_CONFIGS: Rights =
    needs(&[(DescribeConfigs, Topic), (DescribeConfigs, Group), (DescribeConfigs, Cluster)]).note(
        "One of them for each resource. Brokers, loggers and client metrics belong to the \
     cluster.",
    );
pub(super) const ALTER_CONFIGS: Rights =
    needs(&[(AlterConfigs, Topic), (AlterConfigs, Group), (AlterConfigs, Cluster)]).note(
        "One of them for each resource, as for DescribeConfigs. Setting the mode or target of a \
     schedule topic also needs the last.",
    );
pub(super) const CREATE_PARTITIONS: Rights = needs(&[(Alter, Topic)]);
pub(super) const CREATE_DELEGATION_TOKEN: Rights =
    needs(&[(Operation::CreateTokens, ResourceType::User)]).note("Only for another owner.");
pub(super) const CHANGE_DELEGATION_TOKEN: Rights =
    needs(&[]).note("The caller must be the token's owner or one of its renewers.");
pub(super) const DESCRIBE_DELEGATION_TOKEN: Rights = needs(&[]).note(
    "Lists the tokens that the caller owns, has requested or may renew, and those with Describe \
     on the token or DescribeTokens on its owner.",
);
pub(super) const DELETE_GROUPS: Rights = needs(&[(Delete, Group)]);
pub(super) const OFFSET_DELETE: Rights = needs(&[(Delete, Group), (Read, Topic)]);
pub(super) const DESCRIBE_CLIENT_QUOTAS: Rights = needs(&[(DescribeConfigs, Cluster)]);
pub(super) const ALTER_CLIENT_QUOTAS: Rights = needs(&[(AlterConfigs, Cluster)]);
pub(super) const DESCRIBE_PRODUCERS: Rights = needs(&[(Read, Topic)]);
pub(super) const DESCRIBE_TRANSACTIONS: Rights =
    needs(&[(Describe, TransactionalId)]).note("Topics without Describe are omitted.");
pub(super) const LIST_TRANSACTIONS: Rights =
    needs(&[]).note("Lists the transactional ids with Describe.");
pub(super) const CONSUMER_GROUP_HEARTBEAT: Rights = needs(&[(Read, Group), (Describe, Topic)])
    .note("A regular expression matches only the topics with Describe.");
pub(super) const CONSUMER_GROUP_DESCRIBE: Rights =
    needs(&[(Describe, Group)]).note("Also Describe on every assigned topic.");
pub(super) const SHARE_GROUP_HEARTBEAT: Rights = needs(&[(Read, Group), (Describe, Topic)]);
pub(super) const STREAMS_GROUP_HEARTBEAT: Rights =
    needs(&[(Read, Group), (Describe, Topic), (Create, Topic)]).note(
        "Describe on every topic of the topology. Create, on the topic or the cluster, only for \
         missing internal topics.",
    );
pub(super) const STREAMS_GROUP_DESCRIBE: Rights =
    needs(&[(Describe, Group)]).note("Also Describe on every topic of the topology.");
pub(super) const LIST_CONFIG_RESOURCES: Rights = needs(&[(DescribeConfigs, Cluster)]);
pub(super) const DESCRIBE_TOPIC_PARTITIONS: Rights =
    needs(&[(Describe, Topic)]).note("A list of all topics is filtered.");
