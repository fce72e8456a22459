//! Access control lists: what they are about, and what they allow.

mod authorizer;
mod host;
mod nouns;
#[cfg(test)]
mod tests;

pub use authorizer::{Authorizer, AuthorizerSettings};
pub use host::{AclHost, java_address};
pub use nouns::{Operation, PatternType, Permission, ResourceType};
