//! Producers that write one batch each, to a topic of their own, faster than brokers can remember them.
//!
//! No rule excuses anything for it: the other clients are neither rejected nor forgotten. In the flooded topic, replicas
//! may differ only in how many of the oldest producers they have forgotten.

use futures_util::future::join_all;
use stream_client::{Client, ClientError};
use stream_codec::batch::BatchBuilder;
use stream_types::{ErrorCode, ProducerEpoch, ProducerId, Sequence};
use stream_wire::fetch::FetchRequest;

use super::link::{Link, REQUEST_TIMEOUT, tolerate};
use crate::ledger::state::DEBUGGING_REPLICA_ID;
use crate::ledger::{Fault, Run};
use crate::requests::{BY_NAME, batches, describe, fetch};
use crate::{fetch_request, produce_request};

pub(in crate::ledger) const FLOODED: &str = "functions";
/// The other topics stay below half of a log's quarter, so none of their producers is evicted.
pub(in crate::ledger) const FLOOD_SETTINGS: &str =
    "hanzo.producer.state.max.bytes=98304 hanzo.producer.state.min.idle.ms=5000";
/// A quarter of that limit, in entries of 96 bytes.
const ENTRIES_MAX: usize = 256;
const BURST: usize = 40;

impl Run {
    pub(super) async fn flood(&self) {
        if !self.plan.has_flood {
            return;
        }

        let mut random = self.new_random();
        let mut link = Link::new(self);
        let mut ids = (1_000_000..).map(ProducerId);
        while self.next_turn(&mut random, 1_000).await {
            let Ok(partition) = link.locate((FLOODED, 0)).await else { continue };
            let Ok(connection) = link.connect(partition.leader).await else { continue };

            let requests: Vec<_> = ids.by_ref().take(BURST).map(request_of).collect();
            let responses = requests.iter().map(|request| connection.call(request, BY_NAME, REQUEST_TIMEOUT));
            for response in join_all(responses).await {
                let Ok(response) = response.inspect_err(|error| link.fail(error)) else { break };
                let result = &response.responses[0].partition_responses[0];
                if result.error_message.as_ref().is_some_and(|message| message.contains("too many recent producers")) {
                    self.reach("rejected producer");
                }
                if let Ok(error) = link.classify(result.error_code) {
                    let _ = tolerate("Produce", error, &[]);
                }
            }
        }
    }

    /// Rule 6 for the flooded topic. Like `compare_state`, it skips a replica that does not respond.
    pub(in crate::ledger) async fn compare_flooded(&self, client: &Client) {
        if !self.plan.has_flood {
            return;
        }

        let Ok(partition) = describe(client, FLOODED, 0).await else { return };
        for broker in partition.isr {
            let Ok(written) = committed_producers(client, broker).await else { continue };
            let Ok(known) = client.describe_producers(FLOODED, 0, Some(broker)).await else { continue };
            if !committed_producers(client, broker).await.is_ok_and(|later| later.starts_with(&written)) {
                continue;
            }

            assert!(known.len() <= ENTRIES_MAX, "rule 6: broker {broker} remembers {} producers", known.len());
            let is_known = |id: &&i64| known.iter().any(|producer| producer.producer_id == **id);
            let forgotten = written.iter().take_while(|id| !is_known(id)).count();
            let lacking: Vec<_> = written[forgotten..].iter().filter(|id| !is_known(id)).collect();

            // A producer that wrote while the clock was ahead counts as recent until the clock gets there.
            let is_in_order = lacking.is_empty() || self.plan.meets(Fault::WrongClock);
            assert!(is_in_order, "rule 6: broker {broker} has forgotten {lacking:?} before older producers");
            if 0 < forgotten && forgotten < written.len() {
                self.reach("evicted producer");
            }
        }
    }
}

fn request_of(id: ProducerId) -> stream_wire::produce::ProduceRequest {
    let mut batch = BatchBuilder::new().producer(id, ProducerEpoch(0), Sequence(0));
    batch.push(stream_client::wall_millis(), None, Some(b"1"), &[]);
    produce_request(FLOODED, 0, &batch.build().expect("one record makes a batch"))
}

/// The producers of the batches that one Fetch returns, in their order.
async fn committed_producers(client: &Client, broker: i32) -> Result<Vec<i64>, ClientError> {
    let request = FetchRequest { replica_id: DEBUGGING_REPLICA_ID, ..fetch_request(FLOODED, 0, 0) };
    let data = fetch(client, broker, &request).await?;
    ClientError::check("Fetch", data.error_code, None)?;
    let records = data.records.ok_or_else(|| ClientError::refused("Fetch", ErrorCode::OffsetNotAvailable))?;

    let headers = batches(&records).map(|batch| *batch.header());
    Ok(headers.filter(|header| header.base_offset.get() < data.high_watermark).map(|it| it.producer_id.get()).collect())
}
