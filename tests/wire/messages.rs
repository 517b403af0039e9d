//! Decodes any message by API key, using the generated codec or, for versions that it lacks, the
//! broker's own.

use bytes::{Buf, Bytes, BytesMut};
use highwater::kafka::codec::fetch::GENERATED_VERSION_MAX;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::support::streams_schema::Schema;
use crate::{lifted, share_delivery, topic_ids, txn_markers, txn_offsets};

// The generated codec lacks UnregisterController, which has the layout of UnregisterBroker.
type UnregisterControllerRequest = UnregisterBrokerRequest;
type UnregisterControllerResponse = UnregisterBrokerResponse;

type StreamsGroupHeartbeatRequest = BySchema<88, true>;
type StreamsGroupHeartbeatResponse = BySchema<88, false>;
type StreamsGroupDescribeRequest = BySchema<89, true>;
type StreamsGroupDescribeResponse = BySchema<89, false>;
type StreamsGroupTopologyDescriptionUpdateRequest = BySchema<93, true>;
type StreamsGroupTopologyDescriptionUpdateResponse = BySchema<93, false>;

/// A decoded message.
pub(crate) struct Decoded {
    /// The number of trailing bytes.
    pub(crate) rest: usize,
    /// The message, re-encoded.
    pub(crate) encoded: Bytes,
    /// The `Debug` output, for assertion messages.
    pub(crate) text: String,
}

trait Message {
    fn re_encode(body: Bytes, version: i16) -> Result<Decoded, String>;
}

/// A message that is decoded by Kafka's schema for it.
struct BySchema<const KEY: i16, const IS_REQUEST: bool>;

impl<const KEY: i16, const IS_REQUEST: bool> Message for BySchema<KEY, IS_REQUEST> {
    fn re_encode(body: Bytes, version: i16) -> Result<Decoded, String> {
        let schema = if IS_REQUEST { Schema::request } else { Schema::response }(KEY, version);
        let (message, rest) = schema.decode(&body).map_err(|error| error.to_string())?;
        // Error codes are found by the name that the generated messages give them.
        let text = message.to_string().replace("\"ErrorCode\":", "error_code: ").replace('}', " }");
        Ok(Decoded { rest, encoded: schema.encode(&message).into(), text })
    }
}

impl<M: Decodable + Encodable + std::fmt::Debug> Message for M {
    fn re_encode(mut body: Bytes, version: i16) -> Result<Decoded, String> {
        let message = M::decode(&mut body, version).map_err(|error| format!("{error:#}"))?;
        let mut encoded = BytesMut::new();
        message.encode(&mut encoded, version).map_err(|error| format!("{error:#}"))?;
        Ok(Decoded {
            rest: body.remaining(),
            encoded: encoded.freeze(),
            text: format!("{message:?}"),
        })
    }
}

/// Returns the generated codec's version with the same layout as `version`, apart from fields that
/// these tests decode separately.
pub(crate) fn generated_version(key: i16, version: i16) -> i16 {
    const FETCH: i16 = 1;
    match key {
        FETCH => version.min(GENERATED_VERSION_MAX),
        lifted::LIST_OFFSETS => version.min(10),
        lifted::API_VERSIONS => version.min(4),
        lifted::WRITE_TXN_MARKERS => version.min(1),
        lifted::DESCRIBE_LOG_DIRS => version.min(4),
        lifted::DELETE_GROUPS => version.min(2),
        lifted::ADD_RAFT_VOTER | lifted::DESCRIBE_SHARE_GROUP_OFFSETS => 0,
        share_delivery::SHARE_FETCH | share_delivery::SHARE_ACKNOWLEDGE => 1,
        _ => version,
    }
}

macro_rules! by_key {
    ($($key:literal => $request:ident, $response:ident;)*) => {
        /// Decodes the body of a request.
        pub(crate) fn request(key: i16, version: i16, body: Bytes) -> Result<Decoded, String> {
            let own =
                [topic_ids::request, txn_markers::request, txn_offsets::request, lifted::request];
            if let Some(decoded) = own.iter().find_map(|read| read(key, version, &body)) {
                return decoded;
            }
            let version = generated_version(key, version);
            match key {
                $($key => <$request>::re_encode(body, version),)*
                _ => Err(format!("API {key} has no row here")),
            }
        }

        /// Decodes the body of a response.
        pub(crate) fn response(key: i16, version: i16, body: Bytes) -> Result<Decoded, String> {
            let own = [txn_offsets::response, lifted::response];
            if let Some(decoded) = own.iter().find_map(|read| read(key, version, &body)) {
                return decoded;
            }
            let version = generated_version(key, version);
            match key {
                $($key => <$response>::re_encode(body, version),)*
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
