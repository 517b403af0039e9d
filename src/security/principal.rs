//! The identity of a caller.

use std::borrow::Cow;
use std::fmt;

/// A type and a name, written `User:alice` (Kafka's `KafkaPrincipal`). Both are case-sensitive.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Principal {
    principal_type: Cow<'static, str>,
    name: Cow<'static, str>,
}

const USER: Cow<'static, str> = Cow::Borrowed("User");

impl Principal {
    /// A caller that has not authenticated.
    pub const ANONYMOUS: Self = Self { principal_type: USER, name: Cow::Borrowed("ANONYMOUS") };

    /// In the audit log, the broker itself.
    pub fn of_broker() -> Self {
        Self::new("Broker", "internal")
    }

    pub fn user(name: String) -> Self {
        Self { principal_type: USER, name: name.into() }
    }

    pub fn new(principal_type: &str, name: &str) -> Self {
        let principal_type =
            if principal_type == USER { USER } else { principal_type.to_owned().into() };
        Self { principal_type, name: name.to_owned().into() }
    }

    pub fn is_user(&self) -> bool {
        self.principal_type == USER
    }

    pub fn principal_type(&self) -> &str {
        &self.principal_type
    }

    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.principal_type, self.name)
    }
}
