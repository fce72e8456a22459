//! Brokers that fall silent are fenced in their time, and not before.

use std::time::Duration;

use stream_metadata::commands::{RegisterBroker, UnfenceBroker};
use stream_metadata::{Command, Endpoint, SecurityProtocol, features};
use stream_types::{Monotonic, NodeId, Now, Uuid, WallMillis};

use super::{CLUSTER, alone, formatted};
use crate::random::{Random, Stream};
use crate::violation::{Checked, promise};

/// `broker.session.timeout.ms`
const TIMEOUT_MILLIS: u64 = 9_000;
const SILENT: NodeId = NodeId(2);

/// A controller hears nothing of a broker that has registered, but that it wants to serve.
///
/// # Errors
/// When it is fenced too early, not at all, or not for as long as it is silent.
pub fn silence() -> Checked {
    let mut controller =
        alone::open(&formatted(1), 1, 1000).with_session_timeout(Duration::from_millis(TIMEOUT_MILLIS));
    let mut random = Random::new(1, Stream::Machines);
    let mut is_fenced = None;
    let mut registered_at = None;
    for millis in (0..4 * TIMEOUT_MILLIS).step_by(50) {
        let now = Now { monotonic: Monotonic::from_millis(millis), wall: WallMillis(millis as i64) };
        controller.tick(now);
        if controller.leading().is_some() && registered_at.is_none() {
            controller.decide(now, &mut random, registration(), 0);
            registered_at = Some(millis);
        }
        if is_fenced == Some(true) {
            let broker_epoch = controller.committed().broker(SILENT).map_or(-1, |broker| broker.epoch);
            let command = UnfenceBroker { broker_id: SILENT, broker_epoch };
            controller.decide(now, &mut random, Command::UnfenceBroker(command), 1);
        }
        while !controller.advance(now, &mut random).expect("the disk does what it should").is_idle {}
        let was_fenced = is_fenced.replace(controller.committed().broker(SILENT).is_some_and(|broker| broker.fenced));
        if is_fenced == Some(true) && was_fenced == Some(false) {
            let after = millis - registered_at.unwrap_or_default();
            promise!(after + 100 > TIMEOUT_MILLIS, "a broker was fenced after {after} ms of silence");
        }
        promise!(was_fenced != Some(true) || is_fenced == Some(true), "a broker serves that is silent");
    }
    promise!(registered_at.is_some(), "nobody leads");
    promise!(is_fenced == Some(true), "a broker is silent and was not fenced");
    Ok(())
}

fn registration() -> Command {
    Command::RegisterBroker(RegisterBroker {
        broker_id: SILENT,
        cluster_id: CLUSTER.to_owned(),
        incarnation_id: Uuid([2; 16]),
        endpoints: vec![Endpoint {
            name: "PLAINTEXT".to_owned(),
            host: "localhost".to_owned(),
            port: 9092,
            security_protocol: SecurityProtocol::Plaintext,
        }],
        features: features::supported(),
        rack: None,
        log_dirs: vec![Uuid([3; 16])],
        fenced: false,
        is_whole: true,
        disks: None,
        authenticates_clients: false,
        replicas_max: None,
    })
}
