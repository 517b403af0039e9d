//! The options that select dead letters.

use clap::{Args, ValueEnum};
use highwater_broker::redrive::{Cause, Filter};

/// A dead letter must meet all conditions.
#[derive(Debug, Args)]
pub(super) struct FilterArguments {
    /// Only records from this topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Only records with this cause
    #[arg(long, value_enum)]
    cause: Option<CauseName>,
    /// Only records with this key
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
    /// Only records whose value contains this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    contains: Option<String>,
    /// Only records with this header
    #[arg(long, value_name = "NAME[=VALUE]")]
    header: Option<String>,
    /// Only records whose reason or value contains this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    text: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum CauseName {
    /// A member rejected it
    Rejected,
    /// It reached share.delivery.count.limit
    DeliveryLimit,
}

impl FilterArguments {
    pub(super) fn to_filter(&self) -> Filter {
        Filter {
            topic: self.topic.clone(),
            cause: self.cause.map(|cause| match cause {
                CauseName::Rejected => Cause::Rejected,
                CauseName::DeliveryLimit => Cause::DeliveryLimit,
            }),
            key: self.key.clone(),
            contains: self.contains.clone(),
            header: self.header.clone(),
            text: self.text.clone(),
            at: None,
        }
    }
}
