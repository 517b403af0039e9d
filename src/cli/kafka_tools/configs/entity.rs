//! The entity whose configs `kafka-configs` describes or changes.

use highwater_cli_base::kafka_tools::{Failure, Flags};
use highwater_cli_base::output::table::printable;
use highwater_kafka_client::ConfigResource;

use super::message;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Topic,
    Broker,
    BrokerLogger,
    Group,
    ClientMetrics,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Entity<'a> {
    pub(super) kind: Kind,
    /// `None` for all entities of the kind.
    pub(super) resource: Option<ConfigResource<'a>>,
}

impl Kind {
    const ALL: [Self; 5] =
        [Self::Topic, Self::Broker, Self::BrokerLogger, Self::Group, Self::ClientMetrics];

    /// The option that selects an entity of this kind.
    fn option(self) -> String {
        if self == Self::ClientMetrics { self.plural() } else { self.singular().to_owned() }
    }

    /// The name in messages.
    fn singular(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Broker => "broker",
            Self::BrokerLogger => "broker-logger",
            Self::Group => "group",
            Self::ClientMetrics => "client-metric",
        }
    }

    /// The value of `--entity-type`.
    pub(super) fn plural(self) -> String {
        format!("{}s", self.singular())
    }

    fn parse(text: &str) -> Result<Self, Failure> {
        Self::ALL.into_iter().find(|kind| kind.plural() == text).ok_or_else(|| {
            let all = Self::ALL.map(Self::plural).join(", ");
            message(&format!("Invalid entity type {text}, the entity type must be one of {all}, users, clients, ips"))
        })
    }

    pub(super) fn named(self, name: &str) -> Result<ConfigResource<'_>, Failure> {
        let id = || {
            name.parse().map_err(|_| {
                let kind = self.plural();
                message(&format!(
                    "The entity name for {kind} must be a valid integer broker id, \
                     but it is: {name}"
                ))
            })
        };
        Ok(match self {
            Self::Topic => ConfigResource::Topic(name),
            Self::Broker => ConfigResource::Broker(id()?),
            Self::BrokerLogger => ConfigResource::BrokerLogger(id()?),
            Self::Group => ConfigResource::Group(name),
            Self::ClientMetrics => ConfigResource::ClientMetrics(name),
        })
    }
}

impl<'a> Entity<'a> {
    pub(super) fn parse(flags: &'a Flags) -> Result<Self, Failure> {
        let types = flags.values("entity-type").into_iter().map(Kind::parse);
        let mut kinds = types.collect::<Result<Vec<_>, _>>()?;
        // `None` is the default entity.
        let mut names: Vec<_> = flags.values("entity-name").into_iter().map(Some).collect();
        names.extend(flags.has("entity-default").then_some(None));
        for kind in Kind::ALL {
            for name in flags.values(&kind.option()) {
                kinds.push(kind);
                names.push(Some(name));
            }
        }
        if flags.has("broker-defaults") {
            kinds.push(Kind::Broker);
            names.push(None);
        }
        let (kind, resource) = match (&kinds[..], &names[..]) {
            ([], _) => return Err(message("At least one entity type must be specified")),
            ([Kind::BrokerLogger], []) => {
                return Err(message("An entity name must be specified with broker-loggers"));
            }
            ([kind], []) => (*kind, None),
            ([kind], [Some(name)]) => (*kind, Some(kind.named(name)?)),
            ([Kind::Broker], [None]) => (Kind::Broker, Some(ConfigResource::ClusterDefault)),
            ([kind], [None]) => {
                return Err(message(&format!(
                    "--entity-default must not be specified with {}",
                    kind.plural()
                )));
            }
            _ => return Err(message("Only one entity may be specified")),
        };
        Ok(Self { kind, resource })
    }
}

/// The kind and name of a resource as messages show them; `None` for the defaults of all brokers.
pub(super) fn label(resource: ConfigResource<'_>) -> Option<(&'static str, String)> {
    let (kind, name) = match resource {
        ConfigResource::Topic(name) => (Kind::Topic, printable(name).into_owned()),
        ConfigResource::Broker(id) => (Kind::Broker, id.to_string()),
        ConfigResource::BrokerLogger(id) => (Kind::BrokerLogger, id.to_string()),
        ConfigResource::Group(name) => (Kind::Group, printable(name).into_owned()),
        ConfigResource::ClientMetrics(name) => (Kind::ClientMetrics, printable(name).into_owned()),
        ConfigResource::ClusterDefault => return None,
    };
    Some((kind.singular(), name))
}
