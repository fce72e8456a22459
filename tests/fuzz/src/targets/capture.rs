//! The body of a capture request. Every valid event has to be one line of JSON with what the standard's schema requires.

use bytes::Bytes;
use serde_json::Value;
use serde_json::value::RawValue;
use stream_capture::decode::{Limits, RequestHead, decode};
use stream_capture::{HttpMemory, Tokens};

const LIMITS: Limits = Limits { body_bytes: 64 * 1024, events: 500 };
const ENCODINGS: [&str; 4] = ["", "gzip", "deflate", "zstd"];

/// The first byte chooses the `Content-Encoding`, and whether there is a bearer token.
pub(super) fn body(input: &[u8]) {
    let Some((choice, body)) = input.split_first() else { return };
    let head = RequestHead {
        content_encoding: if choice & 0x83 == 0x83 { "br" } else { ENCODINGS[usize::from(choice & 3)] }.to_owned(),
        bearer: (choice & 4 != 0).then(|| "t".to_owned()),
        arrival_ms: 1_769_423_400_000,
        ..RequestHead::default()
    };
    let memory = HttpMemory::new(1 << 30, 1, drop);
    let decoded = decode(&head, &Bytes::copy_from_slice(body), &Tokens::parse("t:team"), LIMITS, &mut memory.charge());
    assert_eq!(memory.used_bytes(), 0);
    for event in decoded.map(|batch| batch.events).unwrap_or_default() {
        serde_json::from_slice::<&RawValue>(&event.value).expect("every envelope is JSON");
        assert!(!event.value.contains(&b'\n'));
        if event.fault.is_some() {
            continue;
        }
        let envelope: Value = match serde_json::from_slice(&event.value) {
            // Numbers keep their digits, however many.
            Err(error) if error.to_string().starts_with("number out of range") => continue,
            parsed => parsed.expect("a valid event has no lone surrogates, and is not too deep"),
        };
        assert_eq!(envelope["team_id"], "team");
        assert_eq!(envelope["timestamp"].as_str().map(str::len), Some(24));
        for required in [&envelope["id"], &envelope["data"]["event"], &envelope["data"]["distinct_id"]] {
            assert!(required.as_str().is_some_and(|text| !text.is_empty()), "{envelope}");
        }
        assert!(envelope["data"].as_object().is_some_and(|data| !data.values().any(Value::is_null)), "{envelope}");
    }
}
