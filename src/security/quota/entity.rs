//! Whom a quota is set for (Kafka's `ClientQuotaEntity`), and the filter that selects entities for
//! DescribeClientQuotas (KIP-546).

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntityType {
    User,
    ClientId,
    Ip,
}

impl EntityType {
    pub const ALL: [Self; 3] = [Self::User, Self::ClientId, Self::Ip];

    /// The name in requests and metadata records.
    pub fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::ClientId => "client-id",
            Self::Ip => "ip",
        }
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|entity_type| entity_type.name() == name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    Named(String),
    /// Every name that has no quota of its own. It is null on the wire.
    Default,
}

impl Name {
    pub fn new(name: Option<&str>) -> Self {
        name.map_or(Self::Default, |name| Self::Named(name.to_owned()))
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Named(name) => Some(name),
            Self::Default => None,
        }
    }
}

/// A user, a client id, both, or an IP address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entity([Option<Name>; EntityType::ALL.len()]);

/// The messages are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEntity {
    #[error("Invalid empty client quota entity")]
    Empty,
    #[error("Unhandled client quota entity type: {0}")]
    UnknownType(String),
    #[error("Empty {} not supported", .0.name())]
    EmptyName(EntityType),
    #[error(
        "Invalid quota entity combination, IP entity should not be combined with User or ClientId"
    )]
    IpAndClient,
}

impl Entity {
    /// Parses pairs of a type and a name. As in Kafka, the last name of a type counts.
    pub fn parse<'a>(
        parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, InvalidEntity> {
        let mut names = [const { None }; EntityType::ALL.len()];
        for (entity_type, name) in parts {
            let entity_type = EntityType::parse(entity_type)
                .ok_or_else(|| InvalidEntity::UnknownType(entity_type.to_owned()))?;
            if name == Some("") {
                return Err(InvalidEntity::EmptyName(entity_type));
            }
            names[entity_type as usize] = Some(Name::new(name));
        }
        match names {
            [None, None, None] => Err(InvalidEntity::Empty),
            [_, _, None] | [None, None, _] => Ok(Self(names)),
            _ => Err(InvalidEntity::IpAndClient),
        }
    }

    pub fn get(&self, entity_type: EntityType) -> Option<&Name> {
        self.0[entity_type as usize].as_ref()
    }

    /// The inverse of [`Entity::parse`].
    pub fn parts(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        EntityType::ALL
            .into_iter()
            .filter_map(|entity_type| Some((entity_type.name(), self.get(entity_type)?.as_str())))
    }
}

/// For example `user="alice", client-id=<default>`.
impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (entity_type, name)) in self.parts().enumerate() {
            f.write_str(if position == 0 { "" } else { ", " })?;
            match name {
                Some(name) => write!(f, "{entity_type}={name:?}")?,
                None => write!(f, "{entity_type}=<default>")?,
            }
        }
        Ok(())
    }
}

const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
/// Any name, including the default.
pub const MATCH_ANY: i8 = 2;

/// A condition on one part of an entity, as it is on the wire.
#[derive(Clone, Copy, Debug)]
pub struct FilterComponent<'a> {
    pub entity_type: &'a str,
    pub match_type: i8,
    pub name: Option<&'a str>,
}

/// Conditions that must all hold.
#[derive(Debug)]
pub struct Filter {
    /// The parts that an entity must have, with their names if those matter.
    parts: Vec<(EntityType, Option<Name>)>,
    /// An entity must have no other parts.
    is_strict: bool,
}

/// The messages are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFilter {
    #[error("Invalid empty entity type.")]
    EmptyType,
    #[error("Unsupported entity type {0}")]
    UnknownType(String),
    #[error("Entity type {} cannot appear more than once in the filter.", .0.name())]
    RepeatedType(EntityType),
    #[error("Request specified MATCH_TYPE_EXACT, but set match string to null.")]
    MissingName,
    #[error("Request specified MATCH_TYPE_{0}, but also specified a match string.")]
    UnexpectedName(&'static str),
    #[error("Unknown match type {0}")]
    MatchType(i8),
    #[error(
        "Invalid entity filter component combination. IP filter component should not be used with \
         user or clientId filter component."
    )]
    IpAndClient,
}

impl Filter {
    pub fn parse<'a>(
        components: impl IntoIterator<Item = FilterComponent<'a>>,
        is_strict: bool,
    ) -> Result<Self, InvalidFilter> {
        let mut parts = Vec::new();
        for component in components {
            let entity_type = match EntityType::parse(component.entity_type) {
                Some(entity_type) => entity_type,
                None if component.entity_type.is_empty() => return Err(InvalidFilter::EmptyType),
                None => return Err(InvalidFilter::UnknownType(component.entity_type.to_owned())),
            };
            if parts.iter().any(|(earlier, _)| *earlier == entity_type) {
                return Err(InvalidFilter::RepeatedType(entity_type));
            }
            parts.push((entity_type, component.required_name()?));
        }
        if parts.len() > 1 && parts.iter().any(|(entity_type, _)| *entity_type == EntityType::Ip) {
            return Err(InvalidFilter::IpAndClient);
        }
        Ok(Self { parts, is_strict })
    }

    pub fn matches(&self, entity: &Entity) -> bool {
        let has = |(entity_type, required): &(EntityType, Option<Name>)| {
            let name = entity.get(*entity_type);
            name.is_some() && (required.is_none() || required.as_ref() == name)
        };
        self.parts.iter().all(has)
            && (!self.is_strict || entity.parts().count() == self.parts.len())
    }
}

impl<'a> FilterComponent<'a> {
    /// Matches one part of an entity: a type with a name, or with `None` for the default.
    pub fn exactly((entity_type, name): (&'a str, Option<&'a str>)) -> Self {
        let match_type = if name.is_some() { MATCH_EXACT } else { MATCH_DEFAULT };
        Self { entity_type, match_type, name }
    }

    fn required_name(self) -> Result<Option<Name>, InvalidFilter> {
        match (self.match_type, self.name) {
            (MATCH_EXACT, Some(_)) | (MATCH_DEFAULT, None) => Ok(Some(Name::new(self.name))),
            (MATCH_ANY, None) => Ok(None),
            (MATCH_EXACT, None) => Err(InvalidFilter::MissingName),
            (MATCH_DEFAULT, Some(_)) => Err(InvalidFilter::UnexpectedName("DEFAULT")),
            (MATCH_ANY, Some(_)) => Err(InvalidFilter::UnexpectedName("SPECIFIED")),
            (unknown, _) => Err(InvalidFilter::MatchType(unknown)),
        }
    }
}
