//! The embedded files. A test fails if one in `console/src` is missing here.

use std::hash::{DefaultHasher, Hasher as _};

#[derive(Debug)]
pub(super) struct File {
    path: &'static str,
    pub(super) text: &'static str,
}

macro_rules! embed {
    ($path:literal) => {
        File { path: $path, text: include_str!(concat!("src/", $path)) }
    };
}

/// The page. Its relative links work only at `/`, so it is not among the other files.
pub(super) const INDEX: File = embed!("index.html");

static FILES: &[File] = &[
    embed!("api/broker.js"),
    embed!("api/clients.js"),
    embed!("api/groups.js"),
    embed!("api/history.js"),
    embed!("api/http.js"),
    embed!("api/queues.js"),
    embed!("api/records.js"),
    embed!("api/schedules.js"),
    embed!("api/schemas.js"),
    embed!("api/security.js"),
    embed!("api/topics.js"),
    embed!("api/transactions.js"),
    embed!("icon.svg"),
    embed!("lib/bytes.js"),
    embed!("lib/csv.js"),
    embed!("lib/diff.js"),
    embed!("lib/dom.js"),
    embed!("lib/fields.js"),
    embed!("lib/format.js"),
    embed!("lib/histogram.js"),
    embed!("lib/json.js"),
    embed!("lib/location.js"),
    embed!("lib/units.js"),
    embed!("main.js"),
    embed!("pages/clients/connections.js"),
    embed!("pages/clients/metrics.js"),
    embed!("pages/clients/page.js"),
    embed!("pages/finder.js"),
    embed!("pages/groups/group.js"),
    embed!("pages/groups/lag.js"),
    embed!("pages/groups/list.js"),
    embed!("pages/groups/parts.js"),
    embed!("pages/groups/reset.js"),
    embed!("pages/overview/brokers.js"),
    embed!("pages/overview/busiest.js"),
    embed!("pages/overview/charts.js"),
    embed!("pages/overview/page.js"),
    embed!("pages/overview/status.js"),
    embed!("pages/queues/dead-letters.js"),
    embed!("pages/queues/list.js"),
    embed!("pages/queues/queue.js"),
    embed!("pages/schedules/list.js"),
    embed!("pages/schedules/topic.js"),
    embed!("pages/schemas/contract.js"),
    embed!("pages/schemas/dialogs.js"),
    embed!("pages/schemas/list.js"),
    embed!("pages/schemas/names.js"),
    embed!("pages/schemas/subject.js"),
    embed!("pages/schemas/verdict.js"),
    embed!("pages/security/acls.js"),
    embed!("pages/security/page.js"),
    embed!("pages/security/quotas.js"),
    embed!("pages/security/users.js"),
    embed!("pages/topics/conditions.js"),
    embed!("pages/topics/export.js"),
    embed!("pages/topics/list.js"),
    embed!("pages/topics/message-query.js"),
    embed!("pages/topics/messages.js"),
    embed!("pages/topics/partitions.js"),
    embed!("pages/topics/produce.js"),
    embed!("pages/topics/topic.js"),
    embed!("pages/transactions.js"),
    embed!("shell.js"),
    embed!("styles/charts.css"),
    embed!("styles/content.css"),
    embed!("styles/controls.css"),
    embed!("styles/layout.css"),
    embed!("styles/records.css"),
    embed!("styles/tables.css"),
    embed!("ui/amounts.js"),
    embed!("ui/chart.js"),
    embed!("ui/code.js"),
    embed!("ui/configs.js"),
    embed!("ui/dialog.js"),
    embed!("ui/focus.js"),
    embed!("ui/form.js"),
    embed!("ui/icons.js"),
    embed!("ui/live.js"),
    embed!("ui/parts.js"),
    embed!("ui/preview.js"),
    embed!("ui/record.js"),
    embed!("ui/scan.js"),
    embed!("ui/table.js"),
    embed!("ui/topic-input.js"),
];

pub(super) fn find(path: &str) -> Option<&'static File> {
    FILES.iter().find(|file| file.path == path)
}

impl File {
    pub(super) fn media_type(&self) -> &'static str {
        match self.path.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/plain; charset=utf-8",
        }
    }

    /// The value of `ETag`. The files have a few kilobytes each, so it is not cached.
    pub(super) fn entity_tag(&self) -> String {
        let mut hasher = DefaultHasher::new();
        hasher.write(self.text.as_bytes());
        format!("\"{:016x}\"", hasher.finish())
    }
}
