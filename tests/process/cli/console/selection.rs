//! The options that select records, topics, groups and members.

use serde_json::json;

use super::{Console, lines};

const RECORDS: &[u8] = br#"{"timestamp":1000,"key":"a","value":"lamp","headers":[["h","1"]]}
{"timestamp":9000,"key":"b","value":"desk","headers":[["h","2"]]}
{"timestamp":2000,"key":"a","value":"late lamp"}"#;

#[test]
fn consume_selects_records_by_position_and_content() {
    let console = Console::start(&[]);
    console.succeed("produce t --json", RECORDS);
    console.succeed("produce u", b"lamp\n");
    for (words, expected) in [
        ("t --until 2", "lamp\ndesk\n"),
        ("t --from 1 --until -1", "desk\n"),
        ("t --until @9000", "lamp\nlate lamp\n"),
        ("t --key b", "desk\n"),
        ("t --grep ^late --max 1", "late lamp\n"),
        ("t --header h", "lamp\ndesk\n"),
        ("t --header h=1 --key a", "lamp\n"),
        ("t u t --grep ^lamp --print topic", "t\tlamp\nu\tlamp\n"),
        ("t --max 1 --hex --print time,key", "1970-01-01T00:00:01.000Z\t61\t6c616d70\n"),
    ] {
        assert_eq!(console.succeed(&format!("consume {words}"), b"").out, expected, "{words}");
    }
    assert_eq!(console.run("consume t --group g --key a", b"").code, Some(2));
    assert!(console.fail("consume t --until 1777622400", b"").contains("out of range"));
}

#[test]
fn topics_are_selected_by_a_pattern_and_sorted_by_size() {
    let console = Console::start(&[]);
    for (topic, bytes) in [("test-a", 1), ("test-b", 1000), ("latest-c", 1)] {
        console.succeed(&format!("produce {topic}"), "x".repeat(bytes).as_bytes());
    }
    let listed = console.json("topic list --pattern test-.* --sizes");
    assert_eq!([&listed[0]["topic"], &listed[1]["topic"]], ["test-b", "test-a"]);
    assert!(listed[0]["bytes"].as_i64().unwrap() > 1000 && listed[2].is_null(), "{listed}");
    let shown = console.succeed("topic delete --pattern test-.*", b"").out;
    assert!(shown.starts_with("test-a\ntest-b\ndry run"), "{shown}");
    let deleted = console.succeed("topic delete --pattern test-.* --execute", b"").out;
    assert_eq!(deleted, "deleted test-a\ndeleted test-b\n");
    assert!(console.fail("topic delete --pattern test-.*", b"").contains("matches no topic"));
}

#[test]
fn offsets_are_copied_from_another_group() {
    let console = Console::start(&[]);
    console.succeed("produce t --json", RECORDS);
    console.succeed("group reset-offsets old --topic t --to-offset 2 --execute", b"");
    console.succeed("group reset-offsets new --from-group old --execute", b"");
    let export = "group reset-offsets new --all-topics --to-current --export";
    assert_eq!(console.succeed(export, b"").out, "t,0,2\n");
    console.succeed("topic create u", b"");
    assert_eq!(console.json("group list --topic t").as_array().unwrap().len(), 2);
    assert_eq!(console.json("group list --topic u"), json!([]));
    assert!(console.fail("group list --topic typo", b"").contains("no such topic"));
    assert!(console.fail("group reset-offsets new --from-group typo", b"").contains("typo"));
    let refused = console.fail("group reset-offsets new --from-group old --topic u", b"");
    assert!(refused.contains("lacks committed offsets for u"), "{refused}");
}

#[test]
fn offsets_can_be_reset_once_a_dead_member_is_removed() {
    let console = Console::start(&[]);
    console.succeed("produce t", b"x\n");
    let mut member = console.spawn("consume t --group g --follow");
    let mut printed = lines(&mut member);
    assert_eq!(printed.next().as_deref(), Some("x"));
    member.kill().unwrap();
    member.wait().unwrap();
    assert!(console.fail("group remove-members g --member typo", b"").contains("no member typo"));
    console.succeed("group remove-members g", b"");
    assert_eq!(console.json("group list")[0]["memberCount"], json!(0));
    console.succeed("group reset-offsets g --topic t --to-earliest --execute", b"");
}
