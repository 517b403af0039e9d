//! Every command, flag, setting, metric, route and API version of the last release is still there.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::Stdio;

use highwater_config::table;
use highwater_kafka::api_table::APIS;
use serde_json::Value;

use crate::http::Http;
use crate::support::process::{Process, command, run_command, run_failing};
use crate::{LAST_RELEASE, fixture, in_repository};

/// The fields of the rows of one kind.
fn released(kind: &str) -> BTreeSet<Vec<String>> {
    let text = std::fs::read_to_string(fixture(LAST_RELEASE, "surface.tsv")).expect("a fixture");
    let rows = text.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix('\t'));
    let rows: BTreeSet<_> = rows.map(|row| row.split('\t').map(str::to_owned).collect()).collect();
    assert!(!rows.is_empty(), "no rows of kind {kind}");
    rows
}

#[test]
fn commands_and_their_flags_remain() {
    let flags = released("flag");
    for command in released("command") {
        let arguments: Vec<&str> = command[0].split_whitespace().chain(["--help"]).collect();
        let help = run_command(&arguments, "");
        let options = help.split("\nExample").next().expect("at least one part");
        let words: Vec<&str> = options.split([' ', '\n', ',', '[', ']']).collect();
        for flag in flags.iter().filter(|flag| flag[0] == command[0]) {
            assert!(words.contains(&flag[1].as_str()), "highwater {} lost {}", flag[0], flag[1]);
        }
    }
}

/// The help omits some aliases. The parser complains of the first argument that it does not know.
#[test]
fn aliases_of_flags_remain() {
    for row in released("alias") {
        let arguments: Vec<&str> =
            row[0].split_whitespace().chain([row[1].as_str(), "--unknown"]).collect();
        let (_, error) = run_failing(&arguments);
        assert!(error.contains("unexpected argument '--unknown'"), "{row:?}: {error}");
    }
}

#[test]
fn kafka_tools_and_their_options_remain() {
    for row in released("tool") {
        let output = command().arg0(&row[0]).arg("--help").output().expect("it runs");
        let help = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
        for option in &row[1..] {
            let mut words = help.split([' ', '\n', ',']);
            assert!(words.any(|word| word == option), "{} lost {option}", row[0]);
        }
    }
}

#[test]
fn settings_remain() {
    for row in released("group-setting") {
        assert!(table::group(&row[0]).is_some(), "{row:?}");
    }
    for row in released("broker-setting") {
        assert!(table::broker(&row[0]).is_some(), "{row:?}");
    }
    for row in released("topic-setting") {
        assert!(table::topic(&row[0]).is_some(), "{row:?}");
    }
}

#[test]
fn api_versions_remain() {
    for row in released("api") {
        let api = APIS.iter().find(|api| api.name == row[0]).expect(&row[0]);
        for version in &row[1..] {
            assert!(api.versions.contains(&version.parse().expect("a number")), "{row:?}");
        }
    }
}

#[cfg(feature = "gateway")]
#[test]
fn routes_and_metrics_remain() {
    let data = tempfile::tempdir().expect("a directory");
    let ports = ["HIGHWATER_HTTP_LISTEN", "HIGHWATER_GATEWAY_LISTEN"];
    let broker = Process::start(data.path(), &ports.map(|name| (name, "127.0.0.1:0")));
    verify_monitoring(&Http::of(&broker, "http"));
}

#[cfg(feature = "gateway")]
fn verify_monitoring(http: &Http) {
    for row in released("route") {
        assert_eq!(http.request("GET", &row[0], "").status, 200, "{row:?}");
    }
    let metrics = http.request("GET", "/metrics", "").body;
    for row in released("metric") {
        assert!(metrics.contains(&format!("# TYPE {} {}\n", row[0], row[1])), "{row:?}");
    }
}

/// Labels, and some metrics, appear only under load. Another test keeps the page equal to a scrape
/// of a broker that has them all.
#[test]
fn documented_metrics_keep_their_types_and_labels() {
    let page = std::fs::read_to_string(in_repository("docs/reference/metrics.md")).expect("a page");
    for row in released("documented-metric") {
        let (_, rest) = page.split_once(&format!("| `{}` | {} |", row[0], row[1])).expect(&row[0]);
        let (labels, _) = rest.split_once('|').expect("a table row");
        for name in &row[2..] {
            let mut words = labels.split([' ', '`', ',', ';']);
            assert!(words.any(|word| word == name), "{} lost {name}", row[0]);
        }
    }
}

/// The gateway builds its router and its OpenAPI description from the same declarations.
#[cfg(feature = "gateway")]
#[test]
fn gateway_routes_and_their_parameters_remain() {
    let data = tempfile::tempdir().expect("a directory");
    let broker = Process::start(data.path(), &[("HIGHWATER_GATEWAY_LISTEN", "127.0.0.1:0")]);
    let gateway = Http::of(&broker, "gateway");
    verify_monitoring(&gateway);
    let description = gateway.get("/openapi.json");
    for row in released("gateway-route") {
        let operation = &description["paths"][&row[1]][&row[0]];
        assert!(operation.is_object(), "{row:?}");
        for name in &row[2..] {
            let mut parameters = operation["parameters"].as_array().into_iter().flatten();
            assert!(parameters.any(|parameter| parameter["name"] == *name), "{row:?}: {name}");
        }
    }
}

#[test]
fn control_routes_remain() {
    let mut dev = command();
    dev.args(["dev", "--ready-file", "-", "--exit-on-stdin-close"]);
    let mut dev = dev.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut lines = BufReader::new(dev.stdout.take().expect("it is piped")).lines();
    let ready = lines.next().expect("the ready file").expect("text");
    let ready: Value = serde_json::from_str(&ready).expect("JSON");
    let controls = Http::at(ready["control"].as_str().expect("a URL"));
    assert_eq!(controls.get("/status")["running"], true);
    for row in released("control-route") {
        // No control has this method, so the response lists the supported ones and has no effect.
        let response = controls.request("TRACE", &row[0].replace("{id}", "1"), "");
        let allowed = response.head.lines().find_map(|line| line.strip_prefix("allow: "));
        let allowed = allowed.expect(&row[0]);
        assert!(row[1..].iter().all(|method| allowed.contains(method)), "{row:?}: {allowed}");
    }
    assert!(dev.wait().expect("it is our child").success());
}

#[test]
fn loggers_remain() {
    let data = tempfile::tempdir().expect("a directory");
    let broker = Process::start(data.path(), &[]);
    let address = broker.address().to_string();
    let listed = run_command(&["config", "get", "--loggers", "--broker", &address], "");
    for row in released("logger") {
        assert!(listed.split_whitespace().any(|word| word == row[0]), "{row:?}");
    }
}
