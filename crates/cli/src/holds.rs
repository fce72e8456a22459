//! The holds on retention, for `topics describe` and `groups describe`.

use bytes::Bytes;
use serde_json::{Value, json};
use stream_admin::holds::GroupHold;
use stream_client::ClientError;

use crate::error::short_reason;

#[derive(Debug, Default)]
pub(crate) struct Holds(pub(crate) Vec<GroupHold>);

impl Holds {
    /// An error is only a warning: the rest of a description is still useful.
    pub(crate) fn of(response: Result<Bytes, ClientError>) -> Holds {
        Holds(GroupHold::decode_all(response).unwrap_or_else(|error| {
            eprintln!("hanzo-stream: warning: cannot read which groups hold retention: {}", short_reason(&error));
            Vec::new()
        }))
    }

    pub(crate) fn lines(&self, indent: &str) -> String {
        self.0.iter().map(|hold| [indent, &hold.text(), "\n"].concat()).collect()
    }

    pub(crate) fn add_to(&self, object: &mut Value) {
        if !self.0.is_empty() {
            object["retention_holds"] = json!(self.0);
        }
    }
}
