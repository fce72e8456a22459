//! The open transactions of the whole cluster.

use std::collections::HashSet;

use stream_console::{Missing, Partial, Transaction};
use stream_security::acl::ResourceType;

use super::Pages;
use crate::coordinators::shards::TRANSACTIONS_TOPIC;
use crate::monitoring::reports::Query;
use crate::monitoring::reports::gather::gather;

/// The oldest first. One that holds back a partition is listed also if no coordinator reports it to this user.
pub(super) fn open(pages: &Pages) -> Partial<Transaction> {
    let reports = gather(pages, &Query { transactions: true, ..Query::default() });
    let coordinated = || reports.reports.values().flat_map(|report| &report.transactions);
    let owned: HashSet<_> =
        coordinated().flat_map(|open| open.partitions.iter().map(|one| (open.producer_id, one))).collect();
    let blocking = reports.reports.values().flat_map(|report| &report.blocking_transactions);
    let unowned = blocking.filter(|open| !open.partitions.iter().any(|one| owned.contains(&(open.producer_id, one))));

    let gaps = reports.uncovered(TRANSACTIONS_TOPIC, |report| &report.transaction_shards);
    let mut missing = gaps.describe("Transactions may be missing, because no coordinator responded for", &reports);

    // That no coordinator reports a transaction says something only if this user gets all that they have.
    let may_be_hanging = missing.is_empty()
        && reports.reports.values().all(|report| report.transactions_omitted == 0)
        && pages.broker.would_show_every(&pages.session, ResourceType::TransactionalId);
    let unowned = unowned.map(|open| Transaction { may_be_hanging, ..open.clone() });
    let mut rows: Vec<Transaction> = coordinated().cloned().chain(unowned).collect();
    rows.sort_by(|a, b| b.age_seconds.total_cmp(&a.age_seconds));

    missing.extend(reports.missing_brokers("Any hanging transactions"));
    for (node, report) in reports.reports.iter().filter(|(_, report)| report.transactions_omitted > 0) {
        let count = report.transactions_omitted;
        let what = format!("Broker {node} coordinates {count} more; hanzo-stream cluster transactions list shows all.");
        missing.push(Missing { broker: Some(node.get()), what });
    }
    Partial { rows, missing }
}
