//! A deliberate difference from Kafka: if a request names an item twice, Kafka responds to it twice
//! and Highwater once. This module converts a recorded Kafka response into the expected one.

use std::collections::HashSet;
use std::hash::Hash;

use bytes::Bytes;
use kafka_protocol::messages::{
    ConsumerGroupDescribeResponse, DescribeGroupsResponse, FindCoordinatorResponse,
    OffsetFetchResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::peer::encoded;
use crate::recording::decoded;

pub(crate) fn deduplicate(key: i16, version: i16, body: Bytes) -> Bytes {
    match key {
        9 => re_encode(version, &body, offsets),
        10 => re_encode(version, &body, |found: &mut FindCoordinatorResponse| {
            keep_first(&mut found.coordinators, |coordinator| coordinator.key.clone());
        }),
        15 => re_encode(version, &body, |described: &mut DescribeGroupsResponse| {
            keep_first(&mut described.groups, |group| group.group_id.clone());
        }),
        69 => re_encode(version, &body, |described: &mut ConsumerGroupDescribeResponse| {
            keep_first(&mut described.groups, |group| group.group_id.clone());
        }),
        _ => body,
    }
}

fn re_encode<M: Decodable + Encodable>(version: i16, body: &Bytes, change: fn(&mut M)) -> Bytes {
    let mut message: M = decoded(version, body);
    change(&mut message);
    encoded(&message, version).into()
}

fn offsets(fetched: &mut OffsetFetchResponse) {
    merge_by_key(&mut fetched.topics, |topic| topic.name.clone(), |topic| &mut topic.partitions);
    for topic in &mut fetched.topics {
        keep_first(&mut topic.partitions, |partition| partition.partition_index);
    }
    merge_by_key(&mut fetched.groups, |group| group.group_id.clone(), |group| &mut group.topics);
    for group in &mut fetched.groups {
        merge_by_key(
            &mut group.topics,
            |t| (t.name.clone(), t.topic_id),
            |topic| &mut topic.partitions,
        );
        for topic in &mut group.topics {
            keep_first(&mut topic.partitions, |partition| partition.partition_index);
        }
    }
}

fn keep_first<T, K: Eq + Hash>(items: &mut Vec<T>, key: fn(&T) -> K) {
    let mut seen = HashSet::new();
    items.retain(|item| seen.insert(key(item)));
}

fn merge_by_key<T, K: Eq, P>(
    items: &mut Vec<T>,
    key: fn(&T) -> K,
    parts: fn(&mut T) -> &mut Vec<P>,
) {
    for mut item in std::mem::take(items) {
        match items.iter_mut().find(|first| key(first) == key(&item)) {
            Some(first) => parts(first).append(parts(&mut item)),
            None => items.push(item),
        }
    }
}
