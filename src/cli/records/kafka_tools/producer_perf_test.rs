//! `kafka-producer-perf-test`: runs the workload of `highwater bench produce` with one producer.

use std::io::Write;

use clap::Parser;
use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    BOOTSTRAP_SERVER, ClientConfig, Failure, Flag, Flags, Properties, Tool, flag, unsupported,
};

use super::console_producer::sender_options;
use crate::bench::{Workload, run_workload};

pub const TOOL: Tool = Tool {
    uses_argparse: true,
    ..Tool::new("kafka-producer-perf-test", "Measure the throughput of a producer.", FLAGS, run)
};

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    flag("topic", "<topic>", "The topic to produce to."),
    flag("num-records", "<count>", "The number of records."),
    flag("record-size", "<bytes>", "The size of each value."),
    flag("throughput", "<count>", "Records per second; -1 for no limit."),
    flag("command-config|producer.config", "<file>", "Producer properties."),
    flag("command-property|producer-props", "<name=value>...", "Producer properties."),
    unsupported("payload-file|payload-delimiter|payload-monotonic|print-metrics"),
    unsupported("transactional-id|transaction-duration-ms|warmup-records|reporting-interval"),
];

const RENAMED: [(&str, &str); 2] =
    [("producer-props", "command-property"), ("producer.config", "command-config")];

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let mut properties = Properties::load(flags, "command-config", "command-property")?;
    // One option takes several properties.
    for operand in &flags.operands {
        let invalid = || Failure::illegal_argument(format!("Invalid property: {operand}"));
        let (key, value) = operand.split_once('=').ok_or_else(invalid)?;
        properties.set(key, Some(value));
    }
    let workload = workload(flags, &mut properties)?;
    properties.set("bootstrap.servers", flags.value("bootstrap-server")?);
    let bootstrap = properties.take("bootstrap.servers").ok_or_else(|| {
        Failure::usage("--bootstrap-server or bootstrap.servers must be specified")
    })?;
    let config = ClientConfig::take_for(&bootstrap, &mut properties, "perf-producer-client")?;
    properties.finish()?;
    for (old, new) in RENAMED.into_iter().filter(|(old, _)| flags.has_spelling(old)) {
        let notice = "has been deprecated and will be removed in a future version";
        writeln!(out, "Option --{old} {notice}. Use --{new} instead.")?;
    }
    connect::run(async { Ok(run_workload(config.connect().await?, &workload, out).await?) })
}

fn workload(flags: &Flags, properties: &mut Properties) -> Result<Workload, Failure> {
    let options = sender_options(flags.required("topic")?, properties)?;
    let mut words = vec![TOOL.name.to_owned(), "--producers=1".to_owned()];
    for name in ["num-records", "record-size", "throughput"] {
        words.push(format!("--{name}={}", flags.required(name)?));
    }
    words.extend(options.batch_bytes_max.map(|bytes| format!("--batch-size={bytes}")));
    words.extend(["--", options.topic].map(str::to_owned));
    let invalid = |error: clap::Error| {
        Failure::Message(error.to_string().lines().next().unwrap_or_default().to_owned())
    };
    let mut workload = Workload::try_parse_from(words).map_err(invalid)?;
    workload.codec = options.codec;
    workload.acks = options.acks;
    Ok(workload)
}
