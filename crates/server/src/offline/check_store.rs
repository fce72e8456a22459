//! `store check`: runs the probes of `stream_store::check`, and prints their report.

use stream_client::clock;
use stream_config::ServerConfig;
use stream_store::Store;
use stream_store::check::{self, CheckResult, Report, Speed, Status};

use super::error::OfflineError;
use super::stopped_node::print_line;

pub(crate) const NO_STORE: &str =
    "hanzo.store.url is not set: give the broker's file with --config, or use --set hanzo.store.url=URL";

/// Returns whether a broker can use the store.
///
/// # Errors
/// When the configuration names no store.
pub fn check_store(config: &ServerConfig, is_json: bool) -> Result<bool, OfflineError> {
    let Some(settings) = config.store.clone() else {
        return Err(OfflineError::Refused(NO_STORE.to_owned()));
    };
    let endpoint = settings.url.provider().and(settings.endpoint.as_ref());
    let place = endpoint.map(|endpoint| format!(" at {endpoint}")).unwrap_or_default();
    let store = Store::open(settings);

    if is_json {
        let report = store.block_on(check::run(&store, clock::random_u64(), |_| ()));
        print_line(&format!("{:#}", serde_json::json!(report)));
        return Ok(report.usable);
    }

    print_line(&format!("checking {}{place}", store.url()));
    let report = store.block_on(check::run(&store, clock::random_u64(), print_result));
    if let Some(archive) = config.archive_url.as_ref().filter(|archive| archive.below(store.url()).is_none()) {
        print_line(&format!(
            "note: the archive {archive} is not checked, because a locked bucket would keep the objects"
        ));
    }
    print_summary(&report);
    Ok(report.usable)
}

fn print_result(result: &CheckResult) {
    let status = match result.status {
        Status::Ok => "ok",
        Status::Warning => "warning",
        Status::Failed => "FAILED",
        Status::Skipped => "skipped",
    };
    print_line(&format!("{status:<9}{:<20}{}", result.name, result.detail));
    if let Some(remedy) = result.remedy {
        print_line(&format!("{:29}remedy: {remedy}", ""));
    }
}

fn print_summary(report: &Report) {
    let Speed { latency_ms, upload_mb_per_second, download_mb_per_second, .. } = report.speed;
    let figures =
        [(latency_ms, "ms of latency"), (upload_mb_per_second, "MB/s up"), (download_mb_per_second, "MB/s down")];
    let figures: Vec<String> =
        figures.iter().filter_map(|(value, unit)| Some(format!("{} {unit}", (*value)?))).collect();
    if !figures.is_empty() {
        print_line(&format!("one request: {}", figures.join(", ")));
    }

    if let Some((together, records)) = report.speed.parallel_upload_mb_per_second.zip(report.speed.backup_mb_per_second)
    {
        print_line(&format!("several requests: {together} MB/s up, enough to back up about {records} MB/s of records"));
    }

    print_line(if report.usable { "a broker can use this store" } else { "a broker would fail on this store" });
}
