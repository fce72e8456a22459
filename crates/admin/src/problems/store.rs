//! One broker that cannot use the object store, while the others can.

use stream_client::Finding;
use stream_types::ProblemKind;

/// Brokers report at slightly different times (milliseconds).
const REPORT_SKEW_MS: u64 = 3_000;

/// Advises stopping the only broker that fails. `are_nodes_healthy` says that all `brokers` and voters respond.
pub(super) fn advise_failover(findings: &mut Vec<(i32, Finding)>, brokers: usize, are_nodes_healthy: bool) {
    let offers: Vec<_> = findings.extract_if(.., |(_, finding)| finding.kind == ProblemKind::StoreFailover).collect();
    let [(failing, Finding { lag_ms: Some(failing_ms), .. })] = offers[..] else { return };

    // When the whole store fails, one broker is the first to notice. So the others must have used it since.
    let of_others = || findings.iter().filter(|(broker, _)| *broker != failing).map(|(_, finding)| finding);
    let is_proof = |finding: &&Finding| {
        finding.kind == ProblemKind::Store
            && finding.lag_ms.is_some_and(|age_ms| age_ms.saturating_add(REPORT_SKEW_MS) < failing_ms)
    };
    let do_others_work = of_others().filter(is_proof).count() + 1 == brokers
        && !of_others().any(|finding| finding.kind.is_store_access());
    if !are_nodes_healthy || !do_others_work || brokers < 2 {
        return;
    }

    for (_, finding) in findings.iter_mut().filter(|(_, finding)| finding.kind.is_store_access()) {
        finding.message += &format!(
            "; the other brokers reach the store and are in sync: stop broker {failing} until this is fixed, so that \
             they back up and serve its partitions"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Broker 1 has failed for 20 seconds, and the others last used the store so long ago.
    fn is_advised(success_ages_ms: [Option<u64>; 2], are_nodes_healthy: bool) -> bool {
        let finding = |kind, lag_ms| Finding { lag_ms, ..Finding::new(kind, "", "") };
        let mut findings = vec![
            (1, finding(ProblemKind::StoreUnavailable, None)),
            (1, finding(ProblemKind::StoreFailover, Some(20_000))),
            (2, finding(ProblemKind::Store, success_ages_ms[0])),
            (3, finding(ProblemKind::Store, success_ages_ms[1])),
        ];
        advise_failover(&mut findings, 3, are_nodes_healthy);
        findings[0].1.message.contains("stop broker 1")
    }

    #[test]
    fn stopping_needs_evidence_from_every_other_broker() {
        assert!(is_advised([Some(1_000), Some(9_000)], true));
        assert!(!is_advised([Some(1_000), Some(9_000)], false));
        assert!(!is_advised([Some(1_000), Some(25_000)], true));
        assert!(!is_advised([Some(1_000), None], true));
    }
}
