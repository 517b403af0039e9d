//! Input that has two readings is refused, and the files of other tools are understood.

use serde_json::json;

use super::Console;

#[test]
fn text_and_base64_must_agree_and_a_null_base64_field_is_absent() {
    let console = Console::start(&[]);
    console.succeed("produce t --json", br#"{"value":"lamp","valueBase64":null}"#);
    let refused = console.fail("produce t --json", br#"{"value":"masked","valueBase64":"/w=="}"#);
    assert!(refused.contains("line 1: value and valueBase64 disagree"), "{refused}");
    assert_eq!(console.records("t", ["key", "value"]), json!([[null, "lamp"]]));
}

#[test]
fn a_timestamp_in_seconds_is_refused_unless_the_record_is_a_copy() {
    let console = Console::start(&[]);
    let refused = console.fail("produce t --json", br#"{"timestamp":1777622400}"#);
    assert!(refused.contains("not seconds"), "{refused}");
    let copied = console.succeed("produce t --json", br#"{"offset":7,"timestamp":1777622400}"#);
    assert!(copied.error.contains("not seconds"), "{}", copied.error);
    assert_eq!(console.records("t", ["offset", "timestamp"]), json!([[0, 1_777_622_400]]));
    for words in ["consume t --from @1777622400", "topic trim t --before @1777622400000000"] {
        let output = console.run(words, b"");
        assert!(output.code == Some(2) && output.error.contains("Unix milliseconds"), "{words}");
    }
    assert!(console.fail("consume t --group g --from 20260501", b"").contains("out of range"));
}

#[test]
fn two_inputs_that_disagree_are_refused() {
    let console = Console::start(&[]);
    console.succeed("topic create t --partitions 2", b"");
    for (words, input, cause) in [
        ("produce t --json", r#"{"value":"a","value":null}"#, "\"value\" occurs twice"),
        ("produce t --json -p 0", r#"{"partition":1}"#, "--partition is 0"),
        ("topic create u --set retention.ms=1d --set retention.ms=2d", "", "two values"),
        ("consume t --from 40 --until 10", "", "--until is before --from"),
        ("consume t --from -1 --until -5", "", "--until is before --from"),
        ("consume t --from 1h --until 2h", "", "--until is before --from"),
    ] {
        let output = console.run(words, input.as_bytes());
        assert!(output.code != Some(0) && output.error.contains(cause), "{}", output.error);
    }
    console.succeed("produce t --json -p 0", br#"{"partition":1,"offset":7}"#);
    assert_eq!(console.records("t", ["partition", "offset"]), json!([[0, 0]]));
}

#[test]
fn durations_have_one_syntax() {
    let console = Console::start(&[]);
    for timeout in ["60", "60s", "60000ms", "1m", "1min", "0.5min30s", "PT1M"] {
        console.succeed(&format!("topic list --timeout {timeout}"), b"");
    }
    console.succeed("queue alter q --set share.auto.offset.reset=by_duration:15m", b"");
    console.succeed("txn find-hanging --max-transaction-timeout 15m", b"");
    assert_eq!(console.run("topic list --timeout 0s", b"").code, Some(2));
}

#[test]
fn config_set_changes_the_log_level() {
    let console = Console::start(&[]);
    console.succeed("config set highwater.log.level=error", b"");
    assert_eq!(console.json("config get --loggers root")[0]["value"], "ERROR");
    assert!(console.fail("config unset highwater.log.level", b"").contains("choose a level"));
}
