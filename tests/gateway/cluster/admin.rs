//! Brokers, leaders, statistics and configs.

use axum::body::Body;

use super::*;

#[test]
fn all_brokers_and_their_leaderships_are_shown() {
    let (mut cluster, client) = start(&[]);
    assert_eq!(client.get("/brokers").ok(), json!({ "brokers": [1, 2, 3] }));
    let brokers = client.get(&v3(&client, "/brokers")).ok()["data"].take();
    let ports = [1, 2, 3].map(|id| cluster.running(id).addresses()[0].port());
    assert_eq!(column(&brokers, "port"), json!(ports));
    let controller = client.get(&v3(&client, "")).ok()["controller"]["related"].take();
    assert!(controller.as_str().unwrap().ends_with("/brokers/1"), "{controller}");
    assert_eq!(column(&client.get("/topics/t/partitions").ok(), "leader"), json!([1, 2, 3]));

    cluster.stop(3);
    assert_eq!(client.get("/brokers").ok(), json!({ "brokers": [1, 2] }));
    // The leader is not among the stored replicas now.
    let leader = cluster.leader("t", 2);
    let replica = client.get(&v3(&client, &format!("/topics/t/partitions/2/replicas/{leader}")));
    assert_eq!(replica.ok()["is_leader"], true);
    let overview = client.get("/api/v1/overview").ok();
    let members = &overview["stats"]["cluster"]["brokers"];
    assert_eq!(column(members, "is_fenced"), json!([false, false, true]));
    assert_eq!(column(members, "is_controller"), json!([true, false, false]));
    assert_eq!(members[2]["address"], format!("127.0.0.1:{}", ports[2]));
    let led = [0, 1, 2].map(|index| members[index]["partitions_led"].as_i64().unwrap());
    assert_eq!((led[1], led[2]), (1 + i64::from(leader == 2), 0));
    assert_eq!(overview["partitions"], led[0] + led[1]);
}

#[test]
fn offsets_and_sizes_come_from_the_leaders() {
    let (_cluster, client) = start(&[]);
    for partition in [0, 1, 1, 2, 2, 2] {
        write(&client, partition, "v");
    }
    let deletions = [1, 2]
        .map(|partition| json!({ "partition": partition, "before_offset": partition * 2 - 1 }));
    let delete = |deletions: Value| {
        let body = json!({ "partitions": deletions });
        client.post("/api/v1/topics/t/delete-records", JSON, &body).ok()["partitions"].take()
    };
    let beyond = delete(json!([{ "partition": 2, "before_offset": 9 }]));
    assert_eq!(beyond[0]["error"]["error_code"], 40002);
    assert_eq!(column(&delete(json!(deletions)), "start_offset"), json!([1, 3]));

    let topic = client.get("/api/v1/topics/t").ok();
    assert_eq!(column(&topic["partitions"], "start_offset"), json!([0, 1, 3]));
    assert_eq!(column(&topic["partitions"], "end_offset"), json!([1, 2, 3]));
    let sizes = [0, 1].map(|index| topic["partitions"][index]["size_bytes"].as_u64().unwrap());
    assert!(sizes[0] > 0 && sizes[1] == 2 * sizes[0], "{sizes:?}");
    let listed = client.get("/api/v1/topics?sort=size").ok()["topics"][0].take();
    assert_eq!((&listed["name"], &listed["records"]), (&json!("t"), &json!(2)));
    assert!(listed["size_bytes"].as_u64().unwrap() >= 3 * sizes[0], "{listed}");
}

#[test]
fn each_broker_has_its_own_configs() {
    let (_cluster, client) = start(&[]);
    let config = |id: i32, name: &str| v3(&client, &format!("/brokers/{id}/configs/{name}"));
    let set = |value: &str| {
        let body = Body::from(json!({ "value": value }).to_string());
        client
            .with("content-type", JSON)
            .send("PUT", &config(3, "message.max.bytes"), body)
            .unwrap()
    };
    assert_eq!(client.get(&config(3, "node.id")).ok()["value"], "3");
    assert_eq!(set("many").error(), (400, 40002));
    assert_eq!(set("500000").status, 204);
    let changed = client.get(&config(3, "message.max.bytes")).ok();
    assert_eq!(changed["value"], "500000");
    assert_eq!(changed["source"], "DYNAMIC_BROKER_CONFIG");
    assert_eq!(client.get(&config(1, "message.max.bytes")).ok()["source"], "DEFAULT_CONFIG");
    assert_eq!(client.get(&config(4, "node.id")).status, 404);
    client.get(&v3(&client, "/brokers/-/configs")).ok();
}

#[test]
fn the_metrics_of_a_broker_cover_its_own_partitions() {
    let (cluster, client) = start(&[]);
    (0..3).for_each(|partition| assert_eq!(write(&client, partition, "v"), 0));
    let controllers = "kafka_controller_kafkacontroller_activecontrollercount";
    assert_eq!([1, 2, 3].map(|id| metric(&cluster, id, controllers)), [1, 0, 0]);
    assert_eq!(metric(&cluster, 3, "kafka_brokers"), 3);
    assert_eq!(metric(&cluster, 3, "kafka_server_replicamanager_leadercount"), 1);
    assert_eq!(metric(&cluster, 3, "kafka_controller_kafkacontroller_offlinepartitionscount"), 0);
    let page = Client::new(cluster.running(3).http_address().unwrap()).get("/metrics");
    let series: Vec<_> = page.text().lines().filter(|line| line.contains("partition=\"")).collect();
    assert!(series.contains(&"kafka_topic_partition_leader{topic=\"t\",partition=\"2\"} 3"));
    assert!(series.iter().all(|line| line.contains("topic=\"t\",partition=\"2\"")), "{series:?}");
}

#[test]
fn every_broker_shows_the_history_and_the_connections_of_all() {
    let (cluster, client) = start(&[]);
    for (partition, count) in [(0, 1), (1, 2), (2, 4)] {
        (0..count).for_each(|_| drop(send(&client, partition, "v").ok()));
    }
    let records = |client: &Client, query: &str| -> i64 {
        let history = client.get(&format!("/api/v1/history?{query}")).ok();
        let samples = history["samples"].as_array().unwrap().iter();
        samples.map(|sample| sample["records_in"].as_i64().unwrap()).sum()
    };
    cluster.wait_until("the interval has ended", || records(&client, "") == 7);
    let mut connections = [1, 2, 3].map(|id| cluster.connect(id));
    for connection in &mut connections {
        let request = kafka_protocol::messages::ApiVersionsRequest::default()
            .with_client_software_name("probe".into())
            .with_client_software_version("1".into());
        connection.call(3, &request).unwrap();
    }
    for client in [1, 2, 3].map(|id| client_of(&cluster, id)) {
        assert_eq!([1, 2, 3].map(|id| records(&client, &format!("broker={id}"))), [1, 2, 4]);
        let topic = client.get("/api/v1/history/busiest").ok()["topics"][0].take();
        assert_eq!(json!([topic["topic"], topic["total"]["count"]]), json!(["t", 7]));
        let listed = client.get("/api/v1/connections?filter=probe").ok();
        assert_eq!(column(&listed["connections"], "broker"), json!([1, 2, 3]));
        assert_eq!(client.get("/api/v1/history?broker=9").ok()["missing_brokers"], json!([9]));
        assert_eq!(client.get("/api/v1/subjects").ok()["total"], 0);
    }
}
