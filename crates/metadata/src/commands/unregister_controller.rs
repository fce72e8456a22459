//! Controllers of Apache Kafka that registered once are forgotten.

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::UnregisterControllerRecord;
use stream_types::{ErrorCode, NodeId};

use super::{ApiError, Controller, Decision};

/// A controller is gone for good.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnregisterController {
    /// The controller.
    pub controller_id: NodeId,
}

impl Controller {
    /// Forgets a controller.
    pub fn unregister_controller(&self, command: &UnregisterController) -> Decision<Result<(), ApiError>> {
        let id = command.controller_id;
        if !self.image.controllers().any(|controller| controller.id == id) {
            let message = format!("controller {id} is not registered");
            return Decision::nothing(Err(ApiError::new(ErrorCode::ControllerIdNotRegistered, message)));
        }
        Decision { records: vec![UnregisterControllerRecord { controller_id: id.get() }.into()], reply: Ok(()) }
    }
}
