//! Topics as code: `plan`, `apply` and `export`.
//!
//! What a file declares is of several kinds (`kind.rs`), each with a file that reads what exists, compares it, and makes one
//! change. `run.rs` does that for all of them: everything is read and checked before anything is changed. Each change is
//! one request of its own, so whoever is interrupted runs the command again, and it finds the rest.

mod acls;
mod change;
mod discovery;
mod export;
mod file;
mod groups;
mod kind;
mod needed;
mod permissions;
mod quotas;
mod run;
mod schemas;
mod topics;
mod trial;
mod users;

pub(crate) use export::ExportArguments;
pub(crate) use run::{ApplyArguments, PlanArguments};

pub(crate) use discovery::{find as find_registry, find_own as find_own_registry, urls as listener_urls};
pub(crate) use export::export;
pub(crate) use run::{apply, plan};
pub(crate) use schemas::planned::parse_version;
