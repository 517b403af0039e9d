//! Generates `docs/reference/configs.md` from the table of settings.

use std::fmt::Write as _;

use super::load::accepted;
use super::setting::{Scope, Setting, Status, Update};
use super::table;

const HEAD: &str = "\
# Settings reference

This page is generated from `src/config/table`. `highwater config explain KEY` prints the same information together with the
effective value.

Precedence: flags, then environment variables, then the properties file. [Configuration](../operations/configuration.md) describes these
sources and the configurations that fail startup.

Kafka's settings take plain numbers. `highwater.*` settings also accept units: `64KiB`, `256MiB`, `2GiB`; `500ms`, `30s`, `5m`.

Highwater listens on 127.0.0.1:9092 and stores its data in `./highwater-data`, unless the properties file is that of a Kafka node.
Without a properties file, it also uses replication factor 1
for internal topics, has no initial rebalance delay and uses the system's default socket buffers.

A default that is marked \"Kafka\" applies with `highwater.defaults=kafka`.

| status | meaning |
|---|---|
| supported | The setting works as in Kafka, or as described. |
| not yet | The value is validated and reported, but the feature is not implemented yet. |
| ignored | The value is accepted, but does not apply to Highwater. |

If a setting is not supported and its value would make a difference in Kafka, the broker logs a warning at startup.

A topic or group without an override uses the first of its broker synonyms that has a value. A dynamic broker setting can be
changed without a restart.
";

/// Renders `docs/reference/configs.md`.
pub fn settings_page() -> String {
    let mut page = HEAD.to_owned();
    page.push_str("\n## Topics\n\n");
    page.push_str("| setting | accepts | default | broker synonyms | status | description |\n|---|---|---|---|---|---|\n");
    for row in table::TOPIC {
        resource_row(&mut page, row);
    }
    page.push_str("\n## Groups\n\n");
    page.push_str("| setting | accepts | default | broker synonym | status | description |\n|---|---|---|---|---|---|\n");
    for row in table::GROUP {
        resource_row(&mut page, row);
    }
    for (group, rows) in table::BROKER_GROUPS {
        // Writing to a string cannot fail.
        let _ = write!(
            page,
            "\n## {group}\n\n| setting | accepts | default | dynamic | status | description |\n|---|---|---|---|---|---|\n"
        );
        for row in *rows {
            broker_row(&mut page, row);
        }
    }
    page
}

fn resource_row(page: &mut String, row: &Setting) {
    let synonyms: Vec<String> = row.synonyms().iter().map(|name| format!("`{name}`")).collect();
    write_row(page, row, &synonyms.join(", "));
}

fn broker_row(page: &mut String, row: &Setting) {
    let update = match row.scope {
        Scope::Broker(Update::ReadOnly) | Scope::Topic { .. } | Scope::Group { .. } => "no",
        Scope::Broker(Update::PerBroker) => "no (per broker in Kafka)",
        Scope::Broker(Update::ClusterWide) => "yes",
    };
    write_row(page, row, update);
}

fn write_row(page: &mut String, row: &Setting, synonyms_or_dynamic: &str) {
    let mut default = shown_default(row.default);
    if row.kafka_default != row.default {
        let _ = write!(default, " (Kafka: {})", shown_default(row.kafka_default));
    }
    let status = match row.status {
        Status::Acts => "supported",
        Status::Later => "not yet",
        Status::NotHere => "ignored",
    };
    let _ = writeln!(
        page,
        "| `{}` | {} | {default} | {synonyms_or_dynamic} | {status} | {} |",
        row.name,
        accepted(row),
        row.doc
    );
}

fn shown_default(default: Option<&str>) -> String {
    match default {
        None => "not set".to_owned(),
        Some("") => "empty".to_owned(),
        Some(text) => format!("`{text}`"),
    }
}
