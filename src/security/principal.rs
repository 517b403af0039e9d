//! The identity of a caller.

use std::borrow::Cow;
use std::fmt;

/// A type and a name, written `User:alice` (Kafka's `KafkaPrincipal`). Both are case-sensitive.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Principal {
    principal_type: Cow<'static, str>,
    name: Cow<'static, str>,
}

const USER: Cow<'static, str> = Cow::Borrowed("User");

impl Principal {
    /// A caller that has not authenticated.
    pub(crate) const ANONYMOUS: Self =
        Self { principal_type: USER, name: Cow::Borrowed("ANONYMOUS") };

    pub(crate) fn user(name: String) -> Self {
        Self { principal_type: USER, name: name.into() }
    }

    pub(crate) fn new(principal_type: &str, name: &str) -> Self {
        let principal_type =
            if principal_type == USER { USER } else { principal_type.to_owned().into() };
        Self { principal_type, name: name.to_owned().into() }
    }

    pub(crate) fn is_user(&self) -> bool {
        self.principal_type == USER
    }

    pub(crate) fn principal_type(&self) -> &str {
        &self.principal_type
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.principal_type, self.name)
    }
}
