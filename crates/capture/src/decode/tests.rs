use std::io::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use flate2::Compression;
use flate2::write::{DeflateEncoder, GzEncoder, ZlibEncoder};
use serde_json::{Value, json};

use super::*;
use crate::memory::HttpMemory;

/// 2026-01-26T10:30:00Z
const ARRIVAL_MS: i64 = 1_769_423_400_000;
const EVENT: &str = r#"{"api_key":"phc_a","event":"e>>>???","distinct_id":"d"}"#;

fn run(content_encoding: &str, body: &[u8], limits: Limits) -> Result<Batch, DecodeError> {
    let content_encoding = content_encoding.to_owned();
    let head = RequestHead { content_encoding, arrival_ms: ARRIVAL_MS, random: [0xff; 16], ..RequestHead::default() };
    let (tokens, memory) = (Tokens::parse("phc_a:team_1, phc_b:team_2"), HttpMemory::new(1 << 30, 1, drop));
    decode(&head, &Bytes::copy_from_slice(body), &tokens, limits, &mut memory.charge())
}

/// The event of a request with these members and this event.
fn one(members: &str, event: &str) -> Event {
    let body = format!(r#"{{{members}"batch":[{event}],"api_key":"phc_a"}}"#);
    run("", body.as_bytes(), Limits::MAX).unwrap().events.remove(0)
}

fn envelope(event: &Event) -> Value {
    serde_json::from_slice(&event.value).unwrap()
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn an_event_becomes_the_envelope() {
    let event = r#"{"uuid":"u1","event":"e","distinct_id":12345678901234567890123,"options":null,
        "timestamp":"2020-01-01T01:00:00.123456+01:00","properties":{"n":1.10,
"$session_id":"s"}}"#;
    let expected = concat!(
        r#"{"schema":"hanzo.stream.v1","id":"u1","type":"insights.event.captured","source":"insights-capture","#,
        r#""timestamp":"2026-01-26T10:29:50.123Z","team_id":"team_1","data":{"event":"e","#,
        r#""distinct_id":"12345678901234567890123","properties":{"n":1.10, "$session_id":"s"},"session_id":"s","#,
        r#""sent_at":"2020-01-01T00:00:10.000Z"}}"#
    );
    let event = one(r#""sentAt":"2020-01-01T00:00:10Z","#, event);
    assert_eq!((std::str::from_utf8(&event.value).unwrap(), event.fault), (expected, None));
    assert_eq!(event.id, r#""u1""#);
}

#[test]
fn times_are_read_leniently_and_fall_back_to_arrival() {
    let arrival = "2026-01-26T10:30:00.000Z";
    for (member, expected) in [
        (r#""timestamp":"2001-02-03 04:05:06""#, "2001-02-03T04:05:06.000Z"),
        (r#""timestamp":"2001-02-03T04:05:06+0200""#, "2001-02-03T02:05:06.000Z"),
        (r#""timestamp":"1969-12-31""#, "1969-12-31T00:00:00.000Z"),
        (r#""timestamp":"2026-01-27T09:30:00Z""#, "2026-01-27T09:30:00.000Z"),
        (r#""timestamp":"2026-01-27T09:30:00.001Z""#, arrival),
        (r#""timestamp":"0000-01-01T00:00:00+23:59""#, arrival),
        (r#""timestamp":"yesterday é""#, arrival),
        (r#""timestamp":"4:00am EST""#, "2026-01-26T09:00:00.000Z"),
        (r#""timestamp":"Jan 7 02:45:27""#, "2026-01-07T02:45:27.000Z"),
        (r#""timestamp":5"#, arrival),
        (r#""offset":1500"#, "2026-01-26T10:29:58.500Z"),
    ] {
        let event = one("", &format!(r#"{{"event":"e","distinct_id":"d",{member}}}"#));
        assert_eq!(envelope(&event)["timestamp"], expected, "{member}");
    }
}

#[test]
fn generated_ids_are_distinct_uuids_of_version_7() {
    let batch = run("", format!("[{EVENT},{EVENT}]").as_bytes(), Limits::MAX).unwrap();
    let ids: Vec<&Bytes> = batch.events.iter().map(|event| &event.id).collect();
    let time = format!("{ARRIVAL_MS:012x}");
    let id = |last: u8| format!(r#""{}-{}-7000-8000-00000000000{last}""#, &time[..8], &time[8..]);
    assert_eq!(ids, [&id(0), &id(1)]);
}

#[test]
fn person_properties_move_into_the_properties() {
    let properties = |members: &str| {
        envelope(&one("", &format!(r#"{{"event":"e","distinct_id":"d",{members}}}"#)))["data"]["properties"].take()
    };
    assert_eq!(properties(r#""$set":{"a":1}"#), json!({"$set": {"a": 1}}));
    assert_eq!(
        properties(r#""$set":{"a":1},"$set_once":null,"properties":{"q\"":2,"$set":{"a":0,"b":3},"$set_once":{}}"#),
        json!({"q\"": 2, "$set": {"a": 1, "b": 3}, "$set_once": {}})
    );
}

#[test]
fn what_sdks_send_beyond_json_is_repaired() {
    let event = r#"{"event":"\ud83d","distinct_id":"\ud83d\ude00","properties":{"\udc00":[NaN,-Infinity,"\"NaN",-1]}}"#;
    let expected =
        json!({"event": "\u{fffd}", "distinct_id": "😀", "properties": {"\u{fffd}": [null, null, "\"NaN", -1]}});
    assert_eq!(envelope(&one("", event))["data"], expected);
}

#[test]
fn invalid_events_have_a_fault() {
    let with = |properties: String| format!(r#"{{"event":"e","distinct_id":"d","properties":{properties}}}"#);
    let nested = |depth: usize| with(format!(r#"{{"a":{}{}}}"#, "[".repeat(depth), "]".repeat(depth)));
    for (event, expected) in [
        ("7".to_owned(), Some("not an object")),
        (r#"{"distinct_id":"d"}"#.to_owned(), Some("no name")),
        (r#"{"event":"","distinct_id":"d"}"#.to_owned(), Some("no name")),
        (r#"{"event":"e","distinct_id":[],"properties":{}}"#.to_owned(), Some("no distinct_id")),
        (r#"{"event":"e","distinct_id":null,"properties":{"distinct_id":0}}"#.to_owned(), None),
        (with("[]".to_owned()), Some("properties are not")),
        (with(format!(r#"{{"a":"{}"}}"#, "x".repeat(1_000_000))), Some("more than 1000000 bytes")),
        (with(format!(r#"{{"a":"{}"}}"#, "[".repeat(100))), None),
        (nested(62), None),
        (nested(63), Some("nested")),
        (nested(200_000), Some("nested")),
    ] {
        let message = one("", &event).fault.map(|fault| fault.message);
        assert_eq!(message.is_some(), expected.is_some(), "{event:.80}");
        assert!(message.unwrap_or_default().contains(expected.unwrap_or_default()), "{message:?}");
    }
}

#[test]
fn every_encoding_is_decoded() {
    let (event, base64) = (EVENT.as_bytes(), BASE64_STANDARD.encode(EVENT));
    let mut zlib = ZlibEncoder::new(Vec::new(), Compression::fast());
    let mut deflate = DeflateEncoder::new(Vec::new(), Compression::fast());
    zlib.write_all(event).and_then(|()| deflate.write_all(event)).unwrap();
    assert!(base64.contains('+'));
    for (content_encoding, body) in [
        ("", gzip(event)),
        ("GZIP", gzip(event)),
        ("deflate", zlib.finish().unwrap()),
        ("deflate", deflate.finish().unwrap()),
        ("zstd", zstd::encode_all(event, 3).unwrap()),
        ("", base64.clone().into_bytes()),
        ("", BASE64_STANDARD.encode(gzip(event)).into_bytes()),
        ("", format!("ip=1&data={base64}").into_bytes()),
        ("", format!("data={}", base64.replace('+', "%2B").replace('=', "%3D")).into_bytes()),
        ("", format!("data={}", EVENT.replace('"', "%22").replace(',', ",+")).into_bytes()),
        ("", format!("\u{feff} {EVENT}\n").into_bytes()),
    ] {
        let batch = run(content_encoding, &body, Limits::MAX).unwrap();
        assert_eq!(envelope(&batch.events[0])["data"]["event"], "e>>>???", "{}", String::from_utf8_lossy(&body));
    }
}

#[test]
fn limits_apply_after_decompression() {
    let within = |body: &[u8], body_bytes, events| run("", body, Limits { body_bytes, events });
    let padded = gzip((EVENT.to_owned() + &" ".repeat(100_000 - EVENT.len())).as_bytes());
    assert!(within(&padded, 100_000, 1).is_ok());
    assert!(matches!(within(&padded, 99_999, 1), Err(DecodeError::TooLarge(99_999, "bytes"))));
    assert!(matches!(within(b"[1,2,3]", 100, 2), Err(DecodeError::TooLarge(2, "events"))));
}

#[test]
fn a_refusal_depends_on_the_token() {
    let refusal = |body: &[u8]| match run("", body, Limits::MAX).unwrap_err() {
        DecodeError::Malformed { known, .. } => format!("malformed, of {:?}", known.map(|(team, _)| team.key.clone())),
        other => other.to_string(),
    };
    assert_eq!(refusal(br#"{"api_key":"phc_b","batch":[{"#), r#"malformed, of Some(b"team_2")"#);
    assert_eq!(refusal(b"{\"api_key\":\"phc_b\",\"event\":\"\xff\"}"), r#"malformed, of Some(b"team_2")"#);
    assert_eq!(refusal(br#"{"api_key":"phc_c","batch":[{"#), UNKNOWN_TOKEN);
    assert_eq!(refusal(br#"{"batch":[{"#), "malformed, of None");
    assert_eq!(refusal(b""), "malformed, of None");
    assert_eq!(refusal(br#"{"batch":[]}"#), NO_TOKEN);
    assert_eq!(refusal(br#"[{"token":"phc_a"},{"properties":{"token":"phc_b"}}]"#), "the events have different tokens");
}
