//! Ties each command to the type of its response.
//!
//! A shard has one mailbox, so its commands and its replies are one enum each. `commands!`
//! derives both from one table, together with a struct for each command that implements
//! [`Request`]. A caller that sends such a struct gets its response, and never sees the enums.

pub trait Command: Send + 'static {
    /// The enum that has a variant of the same name for each command.
    type Reply: Send + 'static;
}

/// One of the commands `C`.
pub trait Request<C: Command>: Into<C> + 'static {
    type Response: Send + 'static;

    fn response(reply: C::Reply) -> Self::Response;
}

/// A caller that passes on any command gets the whole reply.
impl<C: Command> Request<C> for C {
    type Response = C::Reply;

    fn response(reply: C::Reply) -> C::Reply {
        reply
    }
}

/// Declares an enum of commands, the enum of their replies, and the module `requests`. A row is a
/// variant, followed by `-> Response` unless its reply is empty.
macro_rules! commands {
    ($(#[$attribute:meta])* enum $commands:ident -> $replies:ident {$(
        $(#[$doc:meta])*
        $name:ident $(($payload:ty))? $({ $($(#[$field_doc:meta])* $field:ident: $type:ty,)* })?
            $(-> $response:ty)?,
    )*}) => {
        $(#[$attribute])*
        pub enum $commands {
            $($(#[$doc])* $name $(($payload))? $({ $($(#[$field_doc])* $field: $type,)* })?,)*
        }

        /// The reply to the command of the same name.
        #[derive(Debug)]
        pub enum $replies {
            $($name $(($response))?,)*
        }

        impl $crate::request::Command for $commands {
            type Reply = $replies;
        }

        /// A [`Request`](crate::Request) for each command that has a response.
        pub mod requests {
            use super::*;

            $($crate::request::commands!(
                @request $commands $replies $name [$($response)?]
                $(($payload))? $({ $($field: $type,)* })?
            );)*
        }
    };
    (@request $commands:ident $replies:ident $name:ident [] $($shape:tt)?) => {};
    (@request $commands:ident $replies:ident $name:ident [$response:ty] $($shape:tt)?) => {
        $crate::request::commands!(@struct $commands $name $($shape)?);

        impl $crate::Request<$commands> for $name {
            type Response = $response;

            fn response(reply: $replies) -> $response {
                match reply {
                    $replies::$name(response) => response,
                    // A reply from another broker is checked when it is decoded.
                    other => panic!("a shard has replied {other:?} to {}", stringify!($name)),
                }
            }
        }
    };
    (@struct $commands:ident $name:ident) => {
        pub struct $name;

        impl From<$name> for $commands {
            fn from(_: $name) -> Self {
                Self::$name
            }
        }
    };
    (@struct $commands:ident $name:ident ($payload:ty)) => {
        pub struct $name(pub $payload);

        impl From<$name> for $commands {
            fn from(request: $name) -> Self {
                Self::$name(request.0)
            }
        }
    };
    (@struct $commands:ident $name:ident { $($field:ident: $type:ty,)* }) => {
        pub struct $name {
            $(pub $field: $type,)*
        }

        impl From<$name> for $commands {
            fn from(request: $name) -> Self {
                Self::$name { $($field: request.$field,)* }
            }
        }
    };
}

pub(crate) use commands;
