//! What this broker reports to `cluster status`: one finding for each cause, one file for each source. And its readiness.

mod archive;
mod backup;
pub(crate) mod capture;
mod certificates;
mod clock;
mod configuration;
mod controller_port;
pub(crate) mod coordinators;
mod credentials;
mod damage;
mod dedup;
pub(crate) mod duplicate_broker;
mod failed_disk;
mod feature_level;
mod growth;
mod hung_disk;
pub(crate) mod inter_broker;
mod isolation;
pub(crate) mod joining;
mod journal;
pub mod known_nodes;
mod memory;
pub(crate) mod min_isr;
mod mirror;
pub(crate) mod open_transactions;
pub(crate) mod placement;
pub(crate) mod problems;
pub(crate) mod readiness;
mod reassigned;
mod recovery;
mod restored_empty;
mod retention;
mod retention_groups;
mod set_aside;
mod slow_disk;
mod store;
mod strays;
mod suspended_deletion;
mod tiering;
mod unreadable;
mod visibility;

use stream_client::Finding;
use stream_metadata::MetadataImage;

use crate::broker::Broker;

pub(crate) use visibility::visible_findings;

/// A source reads memory only: a hung disk must not delay the report.
type Source = fn(&Broker, &MetadataImage) -> Vec<Finding>;

const SOURCES: &[Source] = &[
    // In the order in which they are shown.
    isolation::findings,
    recovery::findings,
    failed_disk::findings,
    hung_disk::findings,
    slow_disk::findings,
    min_isr::findings,
    damage::findings,
    unreadable::findings,
    suspended_deletion::findings,
    set_aside::findings,
    reassigned::findings,
    strays::findings,
    journal::findings,
    clock::findings,
    retention::findings,
    retention_groups::findings,
    memory::findings,
    dedup::findings,
    store::findings,
    backup::findings,
    backup::last_restore,
    restored_empty::findings,
    |broker, _| broker.topic_restores.findings(),
    coordinators::findings,
    tiering::findings,
    open_transactions::findings,
    |broker, _| broker.queues.findings(),
    archive::findings,
    mirror::findings,
    capture::findings,
    certificates::findings,
    credentials::findings,
    configuration::findings,
    controller_port::findings,
    crate::cordon::findings,
    placement::findings,
    joining::findings,
    feature_level::findings,
];

/// The findings that need no request to another node. A user gets them only through [`visible_findings`].
pub(crate) fn findings(broker: &Broker) -> Vec<Finding> {
    let image = broker.image();
    SOURCES.iter().flat_map(|source| source(broker, &image)).collect()
}
