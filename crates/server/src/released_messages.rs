//! The JSON that nodes exchange stays compatible with 2ddb31d in both directions. It is derived from Rust names, so a rename
//! fails here: keep the old name with `#[serde(rename)]`, and give a new field `#[serde(default)]`.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use stream_metadata::Command;
use stream_quorum::{MemberChange, QuorumStatus};

const MESSAGES: &str = include_str!("../../../tests/released/2ddb31d/node-messages.txt");

#[test]
fn every_released_message_is_decoded_and_encoded_as_before() {
    for line in MESSAGES.lines() {
        let (kind, json) = line.split_once(' ').expect("a line is a kind and a message");
        match kind {
            "command" => check::<Command>(json),
            "reply" => check::<crate::controller::Decided>(json),
            "quorum-status" => check::<QuorumStatus>(json),
            "member-change" => check::<MemberChange>(json),
            "registry-request" => check::<stream_schema::registry::Request>(json),
            "registry-reply" => check::<crate::registry::Reply>(json),
            _ => panic!("unknown kind of message: {kind}"),
        }
    }
}

fn check<T: Serialize + DeserializeOwned>(json: &str) {
    let message: T = serde_json::from_str(json).unwrap_or_else(|error| panic!("cannot decode {json}: {error}"));
    let sent = serde_json::to_value(&message).expect("a message can be encoded");
    let released = serde_json::from_str(json).expect("it was decoded above");
    assert!(extends(&sent, &released), "2ddb31d expects {released}\nbut gets {sent}");
}

/// Whether `sent` is `released` with at most more fields, which 2ddb31d ignores.
fn extends(sent: &Value, released: &Value) -> bool {
    match (sent, released) {
        (Value::Object(sent), Value::Object(released)) => {
            released.iter().all(|(name, value)| sent.get(name).is_some_and(|sent| extends(sent, value)))
        }
        (Value::Array(sent), Value::Array(released)) => {
            sent.len() == released.len() && sent.iter().zip(released).all(|(sent, value)| extends(sent, value))
        }
        _ => sent == released,
    }
}
