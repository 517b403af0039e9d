//! The commands `highwater mirror`. `describe` is served at any time. The others run one at a time,
//! and interrupt the refresh.

pub(crate) mod copy;
mod describe;
mod omissions;
mod promote;
mod start;
mod stop;

use std::cell::Cell;
use std::time::Duration;

use highwater_broker::mirror::{MirrorCall, MirrorRequest, MirrorResponse};
use highwater_types::TopicName;
use tokio::sync::mpsc;

use crate::context::Context;
use crate::patterns::Patterns;
use crate::problem::Problem;
use crate::refresh::{GroupRefresher, Refresher};

/// The most reasons that a refusal lists.
const REASONS_MAX: usize = 100;
const BUSY: &str = "another `highwater mirror stop` or `start` is running; wait for it, or interrupt it unless it \
     has begun to change topics";

/// Why a command has changed nothing.
#[derive(Debug, Default)]
pub(crate) struct Refusal(Vec<String>);

impl<E: Into<Problem>> From<E> for Refusal {
    fn from(error: E) -> Self {
        Self(vec![error.into().to_string()])
    }
}

impl Refusal {
    fn add(&mut self, subject: impl std::fmt::Display, reason: impl std::fmt::Display) {
        self.0.push(format!("{subject}: {reason}"));
    }

    fn into_result(self) -> Result<(), Self> {
        if self.0.is_empty() { Ok(()) } else { Err(self) }
    }

    fn into_reasons(self) -> Vec<String> {
        abridged(self.0, REASONS_MAX, "")
    }
}

/// Keeps `max` lines, and counts the others in one that ends with `hint`.
fn abridged(mut lines: Vec<String>, max: usize, hint: &str) -> Vec<String> {
    let more = lines.len().saturating_sub(max);
    lines.truncate(max);
    lines.extend((more > 0).then(|| format!("and {more} more{hint}")));
    lines
}

/// Serves the commands, and refreshes between them, until the broker has gone.
pub(crate) async fn serve(context: &Context, mut calls: mpsc::Receiver<MirrorCall>) {
    let (changes, mut queued) = mpsc::channel(1);
    let is_busy = Cell::new(false);
    let dispatch = async {
        while let Some((request, response)) = calls.recv().await {
            // The caller may have gone.
            if request.command == MirrorRequest::DESCRIBE {
                let _ = response.send(describe::all(context));
            } else if is_busy.replace(true) {
                let _ = response.send(MirrorResponse::refusal(vec![BUSY.to_owned()]));
            } else {
                let _ = changes.try_send((request, response));
            }
        }
    };
    let control = async {
        let mut refresher = Refresher::new(context);
        let mut groups = GroupRefresher::new(context);
        loop {
            let refresh = async {
                promote::resume(context).await;
                refresher.step(&mut groups).await;
            };
            let call = tokio::select! {
                biased;
                Some(call) = queued.recv() => call,
                () = refresh => continue,
            };
            run(&mut refresher, &mut groups, call).await;
            is_busy.set(false);
        }
    };
    tokio::select! {
        () = dispatch => {}
        () = control => {}
    }
}

async fn run(
    refresher: &mut Refresher<'_>,
    groups: &mut GroupRefresher<'_>,
    (request, mut response): MirrorCall,
) {
    let outcome = async {
        let patterns =
            Patterns::parse(request.topics.iter().map(String::as_str)).map_err(Problem::other)?;
        let cancelled = response.closed();
        match request.command {
            MirrorRequest::STOP if request.force => stop::force(refresher, &patterns).await,
            MirrorRequest::STOP => {
                let wait = Duration::from_millis(request.wait_ms.max(0).unsigned_abs().into());
                stop::planned(refresher, groups, &patterns, wait, cancelled).await
            }
            MirrorRequest::START => {
                start::run(refresher, &patterns, request.force, cancelled).await
            }
            other => Err(Problem::other(format!("unknown command {other}")).into()),
        }
    };
    let outcome = outcome.await;
    if outcome.is_ok() {
        refresher.restart();
        groups.forget_offsets();
        groups.source.disconnect();
    }
    let _ = response
        .send(outcome.unwrap_or_else(|refusal| MirrorResponse::refusal(refusal.into_reasons())));
}

/// Without any pattern, a command covers all topics.
fn covers(patterns: &Patterns, topic: &TopicName) -> bool {
    patterns.is_empty() || patterns.matches(topic.as_str())
}

/// Names each pattern of `--topics` that matches none of `topics`.
fn refuse_unmatched<'a>(
    patterns: &Patterns,
    topics: impl Iterator<Item = &'a TopicName>,
) -> Refusal {
    let mut refusal = Refusal::default();
    for pattern in patterns.unmatched(topics.map(TopicName::as_str)) {
        refusal.add(pattern, "no topic matches this pattern of --topics");
    }
    refusal
}

/// Runs the part of a command that changes nothing, unless its caller goes away.
async fn unless_cancelled<T>(
    cancelled: impl Future<Output = ()>,
    work: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Refusal> {
    tokio::select! {
        biased;
        () = cancelled => Err(Refusal::default()),
        outcome = work => outcome,
    }
}
