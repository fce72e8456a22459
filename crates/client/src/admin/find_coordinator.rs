//! FindCoordinator: which broker keeps the state of a group or of a transactional id.

use stream_codec::Str;
use stream_wire::Request;
use stream_wire::find_coordinator::FindCoordinatorRequest;

use crate::client::{Client, Target};
use crate::error::ClientError;

/// The first version that asks for several keys.
const SEVERAL_KEYS: i16 = 4;

/// What a coordinator is looked up for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CoordinatorKey<'a> {
    Group(&'a str),
    Transaction(&'a str),
}

impl Client {
    /// The broker that coordinates a group.
    ///
    /// # Errors
    /// Kafka's error for the group, or when no broker answers in time.
    pub async fn find_coordinator(&self, group: &str) -> Result<i32, ClientError> {
        self.coordinator_of(CoordinatorKey::Group(group)).await
    }

    async fn coordinator_of(&self, key: CoordinatorKey<'_>) -> Result<i32, ClientError> {
        let (key_type, key, what) = match key {
            CoordinatorKey::Group(group) => (0, group, group_name(group)),
            CoordinatorKey::Transaction(id) => (1, id, transaction_name(id)),
        };
        let request = |version: i16| {
            let mut request = FindCoordinatorRequest { key_type, ..FindCoordinatorRequest::default() };
            if version >= SEVERAL_KEYS {
                request.coordinator_keys = vec![Str::from(key)];
            } else {
                request.key = Str::from(key);
            }
            request
        };
        let mut retry = self.retry();
        loop {
            let response = self.call_versioned(Target::Any, i16::MAX, request).await?;
            let (node_id, code, message) = match response.coordinators.into_iter().next() {
                Some(found) => (found.node_id, found.error_code, found.error_message),
                None => (response.node_id, response.error_code, response.error_message),
            };
            match ClientError::check(&what, code, message.as_deref()) {
                Ok(()) => return Ok(node_id),
                Err(error) => retry.after(error).await?,
            }
        }
    }

    /// Asks a group's coordinator, again where it has moved; `check` finds the error in an answer.
    pub(crate) async fn call_coordinator<R: Request>(
        &self,
        group: &str,
        max: i16,
        request: impl Fn(i16) -> R + Send + Sync,
        check: impl Fn(&R::Response) -> Result<(), ClientError>,
    ) -> Result<R::Response, ClientError> {
        let called = self.call_coordinator_of(CoordinatorKey::Group(group), max, request, check).await;
        called.map(|(_, response)| response)
    }

    /// As [`Client::call_coordinator`] for any key; also returns the broker that responded.
    pub(crate) async fn call_coordinator_of<R: Request>(
        &self,
        key: CoordinatorKey<'_>,
        max: i16,
        request: impl Fn(i16) -> R + Send + Sync,
        check: impl Fn(&R::Response) -> Result<(), ClientError>,
    ) -> Result<(i32, R::Response), ClientError> {
        let mut retry = self.retry();
        loop {
            let node = self.coordinator_of(key).await?;
            let response = self.call_versioned(Target::Leader(node), max, &request).await;
            match response.and_then(|response| check(&response).map(|()| response)) {
                Ok(response) => return Ok((node, response)),
                Err(error) => retry.after(error).await?,
            }
        }
    }
}

/// `group 'billing'`.
pub(crate) fn group_name(group: &str) -> String {
    format!("group '{group}'")
}

/// `transactional id 'billing-1'`.
pub(crate) fn transaction_name(id: &str) -> String {
    format!("transactional id '{id}'")
}
