//! Producing and consuming on every leader.

use super::*;
use crate::client::base64;
use crate::grpc::call::Channel;

#[test]
fn every_broker_writes_and_reads_every_partition() {
    let (cluster, client) = start(&[]);
    for id in 1..=3 {
        for partition in 0..3 {
            let offset = write(&client_of(&cluster, id), partition, &format!("from {id}"));
            assert_eq!(offset, i64::from(id) - 1);
        }
    }
    for partition in 0..3 {
        assert_eq!(values(&client.http2(), partition), json!(["from 1", "from 2", "from 3"]));
        assert_eq!(cluster.read_all("t", partition).len(), 3);
        let offsets = client.get(&format!("/topics/t/partitions/{partition}/offsets")).ok();
        assert_eq!(offsets, json!({ "beginning_offset": 0, "end_offset": 3 }));
        assert_eq!(fetch(&client, partition, "offset=9").error(), (416, 41601));
    }
    assert_eq!(fetch(&client, 3, "offset=0").error(), (404, 40402));
}

#[test]
fn writes_and_half_messages_succeed_once_while_partitions_and_coordinators_move() {
    let (mut cluster, client) = start(&THREE_SHARDS);
    cluster.transaction_coordinator("any");
    let move_all = || {
        for round in 1..=6 {
            for partition in 0..3 {
                cluster.set_replicas("t", partition, &[(partition + round) % 3 + 1]);
            }
            cluster.place_shards("__transaction_state", &[round % 3 + 1]);
        }
    };
    let write_to_all = |writer: i32, id: &str| {
        if writer % 2 == 0 {
            return (0..3).for_each(|partition| _ = write(&client, partition, id));
        }
        begin_half_message(&client, id);
        assert_eq!(end_half_message(&client, id, "commit"), "committed");
    };
    let mut written = std::thread::scope(|scope| {
        let mover = scope.spawn(move_all);
        let write_while_moving = |writer: i32| {
            let ids = (0..).map(|number| format!("{writer}-{number}"));
            let ids = ids.take_while(|_| !mover.is_finished());
            Vec::from_iter(ids.inspect(|id| write_to_all(writer, id)))
        };
        std::thread::scope(|scope| {
            let writers =
                [0, 1, 2, 3].map(|writer| scope.spawn(move || write_while_moving(writer)));
            writers.map(|writer| writer.join().unwrap()).concat()
        })
    });
    written.sort();
    for partition in 0..3 {
        let records = cluster.read_all("t", partition).into_iter();
        let mut stored = Vec::from_iter(records.filter_map(|record| record.value));
        stored.sort();
        assert_eq!(stored, written);
    }
}

/// The coordinator has written the producer id to the store, but not responded.
#[test]
fn a_transaction_begins_although_the_response_with_its_producer_id_is_lost() {
    let (mut cluster, client) = start(&THREE_SHARDS);
    cluster.transaction_coordinator("any");
    cluster.place_shards("__transaction_state", &[3]);
    begin_half_message(&client, "first");
    end_half_message(&client, "first", "rollback");
    // It has the same shard, which is loaded and writable by now.
    let id = "firsw";
    let wal = cluster.wal_of(3);
    cluster.etcd.hold_next_confirmation_of(&wal);
    std::thread::scope(|scope| {
        scope.spawn(|| begin_half_message(&client, id));
        cluster.etcd.wait_until_holding();
        // The first confirmation is for the check that the id is new.
        cluster.etcd.hold_next_confirmation_of(&wal);
        cluster.etcd.release();
        cluster.etcd.wait_until_holding();
        cluster.kill(3);
        cluster.etcd.release();
    });
    assert_eq!(end_half_message(&client, id, "commit"), "committed");
    (0..3).for_each(|partition| assert_eq!(values(&client, partition), json!([id])));
}

#[test]
fn large_records_pass_both_hops() {
    let (_cluster, client) = start(&[]);
    let value = "v".repeat(900_000);
    for offset in 0..3 {
        assert_eq!(write(&client, 2, &value), offset);
    }
    for offset in 0..3 {
        let read = fetch(&client, 2, &format!("offset={offset}")).ok();
        assert!(read[0]["value"] == base64(&value) && read[0]["offset"] == offset);
    }
}

#[test]
fn a_leader_rejects_a_batch_with_the_error_of_a_single_node() {
    let (mut cluster, client) = start(&[]);
    cluster.create_topic("keyed", &[1, 3], &[("cleanup.policy", "compact")]);
    let [local, remote] = [0, 1].map(|partition| {
        let body = json!({ "records": [{ "value": "no key" }] });
        let reply = client.post(&format!("/topics/keyed/partitions/{partition}"), TEXT, &body);
        (reply.status, reply.json()["offsets"][0]["error"].take())
    });
    assert!(remote.1.as_str().unwrap().contains("without key"), "{remote:?}");
    assert_eq!(local.0, remote.0);
}

#[test]
fn a_poll_of_a_group_member_waits_for_all_leaders() {
    let (cluster, client) = start(&[]);
    let config = json!({ "name": "c", "format": "text", "auto.offset.reset": "earliest" });
    let created = client.post("/consumers/g", V2, &config).ok();
    let base = "/consumers/g/instances/c";
    assert_eq!(created["base_uri"], format!("http://{}{base}", client.address));
    let subscribed = client.post(&format!("{base}/subscription"), V2, &json!({ "topics": ["t"] }));
    assert_eq!(subscribed.status, 204);
    // The instance is the same through every broker.
    let other = client_of(&cluster, 3);
    for partition in [2, 0, 1] {
        let polled = std::thread::scope(|scope| {
            let poll = scope.spawn(|| other.get(&format!("{base}/records?timeout=60000")));
            let is_waiting = || metric(&cluster, partition + 1, "highwater_fetches_waiting") > 0;
            cluster.wait_until("the poll waits on the leader", is_waiting);
            write(&client, partition, "new");
            poll.join().unwrap().ok()
        });
        assert_eq!(column(&polled, "partition"), json!([partition]));
    }
    assert!(client.post(&format!("{base}/offsets"), V2, &json!({})).status < 300);
    (0..3).for_each(|partition| assert_eq!(write(&client, partition, "behind"), 1));
    assert_eq!(client.get("/api/v1/groups").ok()["groups"][0]["lag"], 3);
    assert_eq!(column(&client.get("/api/v1/groups/g").ok()["partitions"], "lag"), json!([1, 1, 1]));
}

#[test]
fn a_half_message_spans_the_leaders() {
    let (_cluster, client) = start(&[]);
    begin_half_message(&client, "undone");
    begin_half_message(&client, "done");
    assert_eq!(end_half_message(&client, "undone", "rollback"), "rolled_back");
    (0..3).for_each(|partition| assert_eq!(values(&client, partition), json!([])));
    assert_eq!(end_half_message(&client, "done", "commit"), "committed");
    (0..3).for_each(|partition| assert_eq!(values(&client, partition), json!(["done"])));
}

#[test]
fn grpc_streams_keep_the_order_of_each_partition() {
    let (_cluster, client) = start(&[]);
    let channel = Channel::at(client.address);
    let mut producer = channel.open("Producer/ProduceStream");
    for round in 0..20_u8 {
        let record = |partition| json!({ "partition": partition, "value": base64([round]) });
        producer.send(&json!({ "topic": "t", "records": ([0, 1, 2].map(record)) }));
    }
    for round in 0..20 {
        let results = producer.next().unwrap()["results"].take();
        // The JSON mapping leaves out zeros, and quotes 64-bit numbers.
        let offset = if round == 0 { Value::Null } else { round.to_string().into() };
        assert_eq!(column(&results, "offset"), json!([offset, offset, offset]), "{results}");
        assert_eq!(column(&results, "error"), json!([null, null, null]));
    }
    let mut consumer = channel.open("Consumer/Consume");
    let reset = "OFFSET_RESET_EARLIEST";
    let open = json!({ "group": "g", "topics": ["t"], "credits": 60, "offset_reset": reset });
    consumer.send(&json!({ "open": open }));
    let mut received = vec![Vec::new(); 3];
    while received.iter().map(Vec::len).sum::<usize>() < 60 {
        let batch = consumer.next().unwrap()["batch"].take();
        let partition = batch["partition"].as_u64().unwrap_or(0) as usize;
        for record in batch["records"].as_array().into_iter().flatten() {
            received[partition].push(record["value"].as_str().unwrap().to_owned());
        }
    }
    assert_eq!(received, vec![Vec::from_iter((0..20_u8).map(|round| base64([round]))); 3]);
}

#[test]
fn a_cursor_from_before_a_failover_and_a_migration_goes_back_to_the_end_of_its_epoch() {
    let (_cluster, client) = start(&[]);
    for value in ["a", "b"] {
        write(&client, 0, value);
    }
    let tail = |query: &str| {
        client.get(&format!("/api/v1/topics/t/tail?partitions=0&{query}")).text().to_owned()
    };
    let opened = tail("limit=0");
    let (topic_id, _) = opened.split_once("id: ").unwrap().1.split_once('.').unwrap();
    let valid = tail(&format!("cursor={topic_id}.0-1_0&limit=1&timeout=30000"));
    assert!(valid.contains(r#""offset":1,"#) && !valid.contains("truncated"), "{valid}");
    let ahead = tail(&format!("cursor={topic_id}.0-5_0&timeout=1000"));
    assert!(ahead.contains("event: truncated") && ahead.contains(r#""offset":2"#), "{ahead}");
}
