//! Generates `docs/reference/configs.md` from the table of settings.

use std::fmt::Write as _;

use super::load::accepted;
use super::setting::{Kind, Scope, Setting, Status, Update};
use super::table;

const HEAD: &str = "\
# Settings reference

This page is generated from `src/config/table`. `highwater config explain KEY` prints the same information together with the
effective value.

[Configuration](../operations/configuration.md) describes the sources of settings, their precedence, and the configurations that fail startup.

A range without a type is of plain integers. A size is in bytes, or has a unit such as `KiB`, `MiB` or `GiB`. A duration is in milliseconds, or has a unit
such as `ms`, `s`, `m`, `h` or `d`.

Highwater listens on 127.0.0.1:9092 and stores its data in `./highwater-data`, unless the properties file is that of a Kafka node.
Without a properties file, it also uses replication factor 1
for internal topics, has no initial rebalance delay and uses the system's default socket buffers.

A default that is marked \"Kafka\" applies with `highwater.defaults=kafka`.

A topic or group without an override uses the first of its broker synonyms that has a value. A broker setting that is marked
\"Dynamic\" can be changed without a restart. One that is marked \"Dynamic only in Kafka\" needs a restart here.

The broker settings in the tables are supported. The others are listed under [Settings without effect](#settings-without-effect).
";

const WITHOUT_EFFECT: &str = "
## Settings without effect

These broker settings are validated and reported, and `highwater config explain KEY` shows their values and defaults. If a value would make
a difference in Kafka, the broker logs a warning at startup.
";

/// Renders `docs/reference/configs.md`.
pub fn settings_page() -> String {
    let mut page = HEAD.to_owned();
    write_resource_table(&mut page, "Topics", table::TOPIC);
    write_resource_table(&mut page, "Groups", table::GROUP);
    for (title, settings) in table::BROKER_GROUPS {
        write_broker_table(&mut page, title, settings);
    }
    page.push_str(WITHOUT_EFFECT);
    page.push_str("\n### Ignored\n\nThese do not apply to Highwater's design.\n\n");
    write_names_by_reason(&mut page, Status::NotHere);
    page.push_str("\n### Not supported yet\n\n");
    write_names_by_reason(&mut page, Status::Later);
    page
}

fn write_resource_table(page: &mut String, title: &str, settings: &[Setting]) {
    // Writing to a string cannot fail.
    let _ = write!(
        page,
        "\n## {title}\n\n| setting | accepts | default | broker synonyms | description |\n|---|---|---|---|---|\n"
    );
    for setting in settings {
        let status = match setting.status {
            Status::Acts => "",
            Status::Later => "**Not supported yet.** ",
            Status::NotHere => "**Ignored.** ",
        };
        let synonyms = code_list(setting.synonyms());
        let _ = writeln!(page, "{} {synonyms} | {status}{} |", first_cells(setting), setting.doc);
    }
}

fn write_broker_table(page: &mut String, title: &str, settings: &[Setting]) {
    let _ = write!(
        page,
        "\n## {title}\n\n| setting | accepts | default | description |\n|---|---|---|---|\n"
    );
    for setting in settings.iter().filter(|setting| setting.status == Status::Acts) {
        let update = match setting.scope {
            Scope::Broker(Update::ReadOnly) | Scope::Topic { .. } | Scope::Group { .. } => "",
            Scope::Broker(Update::PerBroker) => " Dynamic only in Kafka.",
            Scope::Broker(Update::ClusterWide) => " Dynamic.",
        };
        let _ = writeln!(page, "{} {}{update} |", first_cells(setting), description(setting));
    }
}

/// A broker synonym refers to its topic or group setting instead of repeating the description.
fn description(setting: &Setting) -> String {
    let mut resources = table::TOPIC.iter().chain(table::GROUP);
    let described = resources
        .find(|other| other.doc == setting.doc && other.synonyms().contains(&setting.name));
    match described {
        Some(other) => {
            let scope =
                if matches!(other.scope, Scope::Topic { .. }) { "topics" } else { "groups" };
            format!("The default of [`{}`](#{scope}).", other.name)
        }
        None => setting.doc.to_owned(),
    }
}

/// Lists the broker settings of `status`. Those with the same description share an item.
fn write_names_by_reason(page: &mut String, status: Status) {
    let mut items: Vec<(&str, Vec<&str>)> = Vec::new();
    for setting in table::broker_settings().filter(|setting| setting.status == status) {
        match items.iter_mut().find(|(reason, _)| *reason == setting.doc) {
            Some((_, names)) => names.push(setting.name),
            None => items.push((setting.doc, vec![setting.name])),
        }
    }
    for (reason, names) in items {
        let _ = writeln!(page, "- {}: {reason}", code_list(&names));
    }
}

/// The name, the accepted values and the default, as the start of a table row.
fn first_cells(setting: &Setting) -> String {
    let mut default = shown_default(setting.default);
    if setting.kafka_default != setting.default {
        let _ = write!(default, " (Kafka: {})", shown_default(setting.kafka_default));
    }
    format!("| `{}` | {} | {default} |", setting.name, shown_values(setting))
}

/// The head of the page explains ranges and units, which `accepted` does for each setting.
fn shown_values(setting: &Setting) -> String {
    let bounds = setting.valid.to_string();
    let kind = match setting.kind {
        Kind::Short | Kind::Int | Kind::Long if !bounds.is_empty() => return bounds,
        Kind::Bytes => "a size",
        Kind::Millis => "a duration",
        _ => return accepted(setting),
    };
    if bounds.is_empty() { kind.to_owned() } else { format!("{kind}, {bounds}") }
}

fn code_list(names: &[&str]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    quoted.join(", ")
}

fn shown_default(default: Option<&str>) -> String {
    match default {
        None => "not set".to_owned(),
        Some("") => "empty".to_owned(),
        Some(text) => format!("`{text}`"),
    }
}
