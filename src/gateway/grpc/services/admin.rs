//! `highwater.v1.Admin`.

use std::collections::BTreeSet;

use highwater_broker::OffsetQuery;
use highwater_broker::topics::TopicSpec;
use highwater_gateway_service::admin::configs::{self, ConfigOwner};
use highwater_gateway_service::admin::topics::{self, TopicSummary};
use highwater_gateway_service::admin::{describe_cluster, mode, offsets};
use highwater_gateway_service::error::ApiError;
use highwater_types::PartitionIndex;
use tonic::{Request, Status};

use super::Services;
use super::api::Admin;
use super::convert::{self, count, invalid};
use crate::proto::config_resource::Resource;
use crate::proto::list_offsets_request::Query;
use crate::proto::*;
use crate::transport::{Call, Encoded, Reply};

impl Admin for Services {
    async fn describe_cluster(
        &self,
        request: Request<Encoded<DescribeClusterRequest>>,
    ) -> Reply<DescribeClusterResponse> {
        let (call, _) = Call::unary(request).await?;
        let cluster = describe_cluster(&call.session);
        let brokers = cluster.brokers.into_iter();
        let brokers = brokers.map(|broker| Broker {
            id: broker.id,
            host: broker.host,
            port: broker.port.into(),
            rack: broker.rack,
        });
        call.reply(DescribeClusterResponse {
            cluster_id: cluster.id,
            controller_id: cluster.controller,
            brokers: brokers.collect(),
        })
        .await
    }

    async fn list_topics(
        &self,
        request: Request<Encoded<ListTopicsRequest>>,
    ) -> Reply<ListTopicsResponse> {
        let (call, request) = Call::unary(request).await?;
        let topics = topics::list(&call.session).await.into_iter();
        let topics = topics.filter(|topic| request.include_internal || !topic.is_internal);
        call.reply(ListTopicsResponse { topics: topics.map(Into::into).collect() }).await
    }

    async fn describe_topic(
        &self,
        request: Request<Encoded<DescribeTopicRequest>>,
    ) -> Reply<DescribeTopicResponse> {
        let (call, DescribeTopicRequest { topic }) = Call::unary(request).await?;
        let summary = topics::summarize(&call.session, &topic)?;
        let described = topics::describe(&call.session, &topic)?.partitions.into_iter();
        let offsets = offsets::of_topic(&call.session, &topic).await?;
        let partitions = described.zip(offsets).map(|(partition, offsets)| Partition {
            partition: partition.partition,
            leader: partition.leader,
            replicas: partition.replicas,
            in_sync_replicas: partition.isr,
            start_offset: offsets.start_offset,
            end_offset: offsets.end_offset,
            size_bytes: offsets.size_bytes,
        });
        let partitions = partitions.collect();
        call.reply(DescribeTopicResponse { topic: Some(summary.into()), partitions }).await
    }

    async fn create_topic(
        &self,
        request: Request<Encoded<CreateTopicRequest>>,
    ) -> Reply<CreateTopicResponse> {
        let (call, request) = Call::unary(request).await?;
        let replication_factor = i16::try_from(request.replication_factor.unwrap_or(-1));
        let spec = TopicSpec {
            name: request.topic,
            partitions: request.partition_count.unwrap_or(-1),
            replication_factor: replication_factor
                .map_err(|_| invalid("replication_factor is out of range"))?,
            assignments: Vec::new(),
            configs: request.configs.into_iter().map(|(name, value)| (name, Some(value))).collect(),
        };
        match topics::create(&call.session, spec, mode(request.dry_run)).await {
            Ok(topic) => call.reply(CreateTopicResponse { topic: Some(topic.into()) }).await,
            Err(error) if error.error_code == topics::ALREADY_EXISTS => {
                Err(Status::already_exists(error.message))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn delete_topic(
        &self,
        request: Request<Encoded<DeleteTopicRequest>>,
    ) -> Reply<DeleteTopicResponse> {
        let (call, request) = Call::unary(request).await?;
        topics::delete(&call.session, &request.topic).await?;
        call.reply(DeleteTopicResponse {}).await
    }

    async fn create_partitions(
        &self,
        request: Request<Encoded<CreatePartitionsRequest>>,
    ) -> Reply<CreatePartitionsResponse> {
        let (call, request) = Call::unary(request).await?;
        topics::add_partitions(&call.session, &request.topic, request.partition_count).await?;
        call.reply(CreatePartitionsResponse {}).await
    }

    async fn list_offsets(
        &self,
        request: Request<Encoded<ListOffsetsRequest>>,
    ) -> Reply<ListOffsetsResponse> {
        let (call, ListOffsetsRequest { topic, partitions, query }) = Call::unary(request).await?;
        let query = match query.ok_or_else(|| invalid("give either boundary or timestamp"))? {
            Query::Boundary(boundary) => convert::boundary(boundary)?,
            Query::Timestamp(time) => {
                let time = convert::timestamp(time)?;
                time.check_unit(call.session.clock().wall()).map_err(ApiError::from)?;
                OffsetQuery::At(time)
            }
        };
        let selected = select(&topics::summarize(&call.session, &topic)?, partitions)?;
        let asked: Vec<_> = selected.iter().map(|partition| (topic.as_str(), *partition)).collect();
        let found = offsets::find(&call.session, &asked, query).await;
        let offsets = selected.into_iter().zip(found).map(|(partition, found)| match found {
            Ok(offset) => ListedOffset { partition, offset, error: None },
            Err(error) => ListedOffset { partition, offset: None, error: Some((&error).into()) },
        });
        call.reply(ListOffsetsResponse { offsets: offsets.collect() }).await
    }

    async fn describe_configs(
        &self,
        request: Request<Encoded<DescribeConfigsRequest>>,
    ) -> Reply<DescribeConfigsResponse> {
        let (call, request) = Call::unary(request).await?;
        let described = configs::describe_any(&call.session, &owner(request.resource)?).await?;
        let configs = described.into_iter().map(|config| Config {
            name: config.name.into_owned(),
            value: config.value,
            source: configs::source_name(config.source).to_owned(),
            read_only: config.read_only,
            sensitive: config.sensitive,
        });
        call.reply(DescribeConfigsResponse { configs: configs.collect() }).await
    }

    async fn alter_configs(
        &self,
        request: Request<Encoded<AlterConfigsRequest>>,
    ) -> Reply<AlterConfigsResponse> {
        let (call, AlterConfigsRequest { resource, set, unset, dry_run }) =
            Call::unary(request).await?;
        let set = set.into_iter().map(|(name, value)| (name, Some(value)));
        let changes = set.chain(unset.into_iter().map(|name| (name, None))).collect();
        configs::alter(&call.session, &owner(resource)?, changes, mode(dry_run)).await?;
        call.reply(AlterConfigsResponse {}).await
    }
}

/// The given partitions, or all if none is given.
fn select(topic: &TopicSummary, given: Vec<i32>) -> Result<BTreeSet<i32>, ApiError> {
    let all = 0..count(topic.partitions);
    if let Some(unknown) = given.iter().find(|partition| !all.contains(partition)) {
        return Err(ApiError::unknown_partition(&topic.name, PartitionIndex::new(*unknown)));
    }
    Ok(if given.is_empty() { all.collect() } else { given.into_iter().collect() })
}

fn owner(resource: Option<ConfigResource>) -> Result<ConfigOwner, ApiError> {
    match resource.and_then(|resource| resource.resource) {
        Some(Resource::Topic(name)) => Ok(ConfigOwner::Topic(name)),
        Some(Resource::Group(name)) => Ok(ConfigOwner::Group(name)),
        Some(Resource::Broker(id)) => Ok(ConfigOwner::Broker(id)),
        Some(Resource::AllBrokers(_)) => Ok(ConfigOwner::Cluster),
        None => Err(invalid("resource is required")),
    }
}

impl From<TopicSummary> for Topic {
    fn from(topic: TopicSummary) -> Self {
        Self {
            name: topic.name,
            id: topic.id,
            internal: topic.is_internal,
            partition_count: count(topic.partitions),
            replication_factor: count(topic.replication_factor),
        }
    }
}
