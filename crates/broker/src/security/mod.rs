//! Authentication, authorization, quotas and the audit trail.

pub(crate) mod audit;
pub(crate) mod authorization;
pub(crate) mod bearer_keys;
pub(crate) mod controller_port;
pub(crate) mod credentials;
pub(crate) mod delegation_tokens;
pub(crate) mod forwarding;
pub(crate) mod quotas;
pub mod unsecured;
