//! Decodes any message by API key, using the generated codec.

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable};

/// A decoded message.
pub(crate) struct Decoded {
    /// The number of trailing bytes.
    pub(crate) rest: usize,
    /// The message, re-encoded.
    pub(crate) encoded: Bytes,
    /// The `Debug` output, for assertion messages.
    pub(crate) text: String,
}

fn re_encode<M: Decodable + Encodable + std::fmt::Debug>(
    mut body: Bytes,
    version: i16,
) -> Result<Decoded, String> {
    let message = M::decode(&mut body, version).map_err(|error| format!("{error:#}"))?;
    let mut encoded = BytesMut::new();
    message.encode(&mut encoded, version).map_err(|error| format!("{error:#}"))?;
    Ok(Decoded { rest: body.remaining(), encoded: encoded.freeze(), text: format!("{message:?}") })
}

macro_rules! by_key {
    ($($key:literal => $request:ident, $response:ident;)*) => {
        /// Decodes the body of a request.
        pub(crate) fn request(key: i16, version: i16, body: Bytes) -> Result<Decoded, String> {
            match key {
                $($key => re_encode::<$request>(body, version),)*
                _ => Err(format!("API {key} has no row here")),
            }
        }

        /// Decodes the body of a response.
        pub(crate) fn response(key: i16, version: i16, body: Bytes) -> Result<Decoded, String> {
            match key {
                $($key => re_encode::<$response>(body, version),)*
                _ => Err(format!("API {key} has no row here")),
            }
        }
    };
}

by_key! {
    0 => ProduceRequest, ProduceResponse;
    1 => FetchRequest, FetchResponse;
    2 => ListOffsetsRequest, ListOffsetsResponse;
    3 => MetadataRequest, MetadataResponse;
    8 => OffsetCommitRequest, OffsetCommitResponse;
    9 => OffsetFetchRequest, OffsetFetchResponse;
    10 => FindCoordinatorRequest, FindCoordinatorResponse;
    11 => JoinGroupRequest, JoinGroupResponse;
    12 => HeartbeatRequest, HeartbeatResponse;
    13 => LeaveGroupRequest, LeaveGroupResponse;
    14 => SyncGroupRequest, SyncGroupResponse;
    15 => DescribeGroupsRequest, DescribeGroupsResponse;
    16 => ListGroupsRequest, ListGroupsResponse;
    17 => SaslHandshakeRequest, SaslHandshakeResponse;
    18 => ApiVersionsRequest, ApiVersionsResponse;
    19 => CreateTopicsRequest, CreateTopicsResponse;
    20 => DeleteTopicsRequest, DeleteTopicsResponse;
    21 => DeleteRecordsRequest, DeleteRecordsResponse;
    22 => InitProducerIdRequest, InitProducerIdResponse;
    23 => OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse;
    24 => AddPartitionsToTxnRequest, AddPartitionsToTxnResponse;
    25 => AddOffsetsToTxnRequest, AddOffsetsToTxnResponse;
    26 => EndTxnRequest, EndTxnResponse;
    27 => WriteTxnMarkersRequest, WriteTxnMarkersResponse;
    28 => TxnOffsetCommitRequest, TxnOffsetCommitResponse;
    29 => DescribeAclsRequest, DescribeAclsResponse;
    30 => CreateAclsRequest, CreateAclsResponse;
    31 => DeleteAclsRequest, DeleteAclsResponse;
    32 => DescribeConfigsRequest, DescribeConfigsResponse;
    33 => AlterConfigsRequest, AlterConfigsResponse;
    34 => AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse;
    35 => DescribeLogDirsRequest, DescribeLogDirsResponse;
    36 => SaslAuthenticateRequest, SaslAuthenticateResponse;
    37 => CreatePartitionsRequest, CreatePartitionsResponse;
    38 => CreateDelegationTokenRequest, CreateDelegationTokenResponse;
    39 => RenewDelegationTokenRequest, RenewDelegationTokenResponse;
    40 => ExpireDelegationTokenRequest, ExpireDelegationTokenResponse;
    41 => DescribeDelegationTokenRequest, DescribeDelegationTokenResponse;
    42 => DeleteGroupsRequest, DeleteGroupsResponse;
    43 => ElectLeadersRequest, ElectLeadersResponse;
    44 => IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse;
    45 => AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse;
    46 => ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse;
    47 => OffsetDeleteRequest, OffsetDeleteResponse;
    48 => DescribeClientQuotasRequest, DescribeClientQuotasResponse;
    49 => AlterClientQuotasRequest, AlterClientQuotasResponse;
    50 => DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse;
    51 => AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse;
    55 => DescribeQuorumRequest, DescribeQuorumResponse;
    57 => UpdateFeaturesRequest, UpdateFeaturesResponse;
    60 => DescribeClusterRequest, DescribeClusterResponse;
    61 => DescribeProducersRequest, DescribeProducersResponse;
    64 => UnregisterBrokerRequest, UnregisterBrokerResponse;
    65 => DescribeTransactionsRequest, DescribeTransactionsResponse;
    66 => ListTransactionsRequest, ListTransactionsResponse;
    68 => ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse;
    69 => ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse;
    71 => GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse;
    72 => PushTelemetryRequest, PushTelemetryResponse;
    74 => ListConfigResourcesRequest, ListConfigResourcesResponse;
    75 => DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse;
    76 => ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse;
    77 => ShareGroupDescribeRequest, ShareGroupDescribeResponse;
    78 => ShareFetchRequest, ShareFetchResponse;
    79 => ShareAcknowledgeRequest, ShareAcknowledgeResponse;
    80 => AddRaftVoterRequest, AddRaftVoterResponse;
    81 => RemoveRaftVoterRequest, RemoveRaftVoterResponse;
    88 => StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse;
    89 => StreamsGroupDescribeRequest, StreamsGroupDescribeResponse;
    90 => DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse;
    91 => AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse;
    92 => DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse;
    93 => StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse;
    94 => UnregisterControllerRequest, UnregisterControllerResponse;
}
