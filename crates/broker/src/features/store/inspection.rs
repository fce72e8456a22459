//! Asks the other brokers what they find in their object stores, and responds to them.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use stream_rpc::{Lane, NodeRequest, Route, json_content};
use stream_store::{Inspection, PeerViews, StoreView};
use stream_types::NodeId;
use stream_wire::node_message::MessageKind;

use super::StoreState;
use crate::context::Context;

/// Long enough for a broker that is just starting. One that hangs delays each check of the claim that asks it.
const ROUTE: Route = Route { lane: Lane::Store, timeout: Duration::from_secs(4) };

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct InspectStoreRequest(Inspection);

/// `None` from a broker without a store. The error is that of its store.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct InspectStoreResponse(Result<Option<StoreView>, String>);

json_content!(InspectStoreRequest, InspectStoreResponse);

impl NodeRequest for InspectStoreRequest {
    const KIND: MessageKind = MessageKind::InspectStore;
    type Response = InspectStoreResponse;
}

/// Fenced brokers count too: one that is down may be the only one with the right URL.
pub(super) async fn inspect_others(context: &Context, inspection: Inspection) -> PeerViews {
    let image = context.image();
    let others: Vec<NodeId> = image.brokers().map(|broker| broker.id).filter(|id| *id != context.node_id()).collect();

    let calls = others.iter().map(|node| (*node, InspectStoreRequest(inspection.clone()))).collect();
    let results = context.router.call_all(ROUTE, calls).await.into_iter().map(|(_, result)| match result {
        Ok(InspectStoreResponse(view)) => view,
        Err(_) => Err("it does not respond".to_owned()),
    });

    // Results are missing only when the runtime ends.
    let missing = std::iter::repeat_with(|| Err("this broker is stopping".to_owned()));
    others.into_iter().zip(results.chain(missing)).collect()
}

impl StoreState {
    pub(crate) async fn serve_inspection(&self, request: InspectStoreRequest) -> InspectStoreResponse {
        let Some(store) = &self.client else { return InspectStoreResponse(Ok(None)) };

        // No longer than the sender waits: requests on its connection wait for each other.
        let view = tokio::time::timeout(ROUTE.timeout, Box::pin(store.inspect(&request.0))).await;
        InspectStoreResponse(match view {
            Ok(view) => view.map(Some).map_err(|error| error.to_string()),
            Err(_) => Err("its store does not respond".to_owned()),
        })
    }
}
