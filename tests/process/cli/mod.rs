//! The subcommands that work on files or act as a client.

mod backup;
mod console;
mod dump;
mod kafka_tools;
mod security;
