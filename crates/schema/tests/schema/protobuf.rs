//! Protobuf: what is refused, how files are written again, and what messages are told.

#![allow(clippy::unwrap_used)]

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use stream_schema::{Dependency, Policy, Schema, SchemaError, SchemaType};

/// What protoc makes of [`ORDER`].
const ORDER_DESCRIPTOR: &str = "Cgd0LnByb3RvEgFwGh9nb29nbGUvcHJvdG9idWYvdGltZXN0YW1wLnByb3RvIswCCgVPcmRlchIPCgd0ZWFtX2lkGAEgASgJEiIKBWxpbmVzGAIgAygLMhMucC5PcmRlci5MaW5lc0VudHJ5Eg4KBGNhcmQYAyABKAlIABIPCgVjZW50cxgEIAEoA0gAEhIKBWNvdW50GAUgASgFSAGIAQESHAoFa2luZHMYBiADKA4yDS5wLk9yZGVyLktpbmQSJgoCYXQYByABKAsyGi5nb29nbGUucHJvdG9idWYuVGltZXN0YW1wGjsKCkxpbmVzRW50cnkSCwoDa2V5GAEgASgJEhwKBXZhbHVlGAIgASgLMg0ucC5PcmRlci5MaW5lOgI4ARoZCgRMaW5lEhEKBXByaWNlGAEgASgBQgIYASImCgRLaW5kEhAKDEtJTkRfVU5LTk9XThAAEgwKCEtJTkRfTkVXEAFCCQoHcGF5bWVudEIICgZfY291bnQiIAoFT3RoZXISFwoFb3JkZXIYASABKAsyCC5wLk9yZGVyQgcKBWNvbS54YgZwcm90bzM=";
const ORDER: &str = r#"syntax = "proto3";
package p;
// A comment.
import "google/protobuf/timestamp.proto";
option java_package = "com.x";
message Order {
  string team_id = 1;
  map<string, Line> lines = 2;
  oneof payment { string card = 3; int64 cents = 4; }
  optional int32 count = 5;
  repeated Kind kinds = 6;
  google.protobuf.Timestamp at = 7;
  message Line { double price = 1 [deprecated = true]; }
  enum Kind { KIND_UNKNOWN = 0; KIND_NEW = 1; }
}
message Other { .p.Order order = 1; }
"#;
/// What Python writes for an `Order` with some of its fields.
const MESSAGE: &str = "0a027431120e0a0161120909000000000000f83f20052800320201003a020803";

fn parse(text: &str, dependencies: &[(&str, &str)]) -> Result<Schema, SchemaError> {
    let dependency = |(name, text): &(&str, &str)| Dependency { name: (*name).into(), text: (*text).into() };
    Schema::parse(SchemaType::Protobuf, text, &dependencies.iter().map(dependency).collect::<Vec<_>>())
}

fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> =
        hex.chars().filter_map(|c| c.to_digit(16)).map(|digit| u8::try_from(digit).unwrap()).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}

fn check(schema: &Schema, hex: &str) -> String {
    match schema.validator().unwrap().check(&bytes(hex)) {
        Ok(()) => "fits".to_owned(),
        Err(found) => format!("{} {}", found[0].path, found[0].message),
    }
}

#[test]
fn what_is_wrong_is_told_with_its_place() {
    for (text, expected) in [
        ("", "the schema is empty"),
        ("hello", "line 1 column 1: expected 'enum'"),
        ("aGVsbG8=", "line 1 column 1: expected 'enum'"),
        ("syntax = \"proto3\";\nmessage A {\n  strin a = 1; }", "line 3 column 3: name 'strin' is not defined"),
        ("syntax = \"proto3\";\nmessage A {\n  string a = ; }", "line 3 column 14: expected an integer"),
        ("message A {\n", "line 2 column 1: expected a message field"),
        ("message A { optional int32 a = 1; optional int32 b = 1; }", "field number '1' is already used"),
        ("import \"x.proto\";", "an import refers to \"x.proto\", which is neither"),
        ("import \"etc/hostname\";", "an import refers to \"etc/hostname\", which is neither"),
    ] {
        let found = parse(text, &[]).unwrap_err().to_string();
        assert!(found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn a_file_has_one_text_whatever_way_it_came() {
    let schema = parse(ORDER, &[]).unwrap();
    let expected = r#"syntax = "proto3";
package p;

import "google/protobuf/timestamp.proto";

option java_package = "com.x";

message Order {
  string team_id = 1;
  map<string, Line> lines = 2;
  oneof payment {
    string card = 3;
    int64 cents = 4;
  }
  optional int32 count = 5;
  repeated Kind kinds = 6;
  google.protobuf.Timestamp at = 7;
  message Line {
    double price = 1 [deprecated = true];
  }
  enum Kind {
    KIND_UNKNOWN = 0;
    KIND_NEW = 1;
  }
}

message Other {
  Order order = 1;
}
"#;
    assert_eq!(schema.canonical(), expected);
    assert_eq!(parse(expected, &[]).unwrap().canonical(), expected);
    assert_eq!(parse(ORDER_DESCRIPTOR, &[]).unwrap().canonical(), expected);
    assert_eq!(parse(&schema.serialized().unwrap(), &[]).unwrap().canonical(), expected);
    let swapped =
        ORDER.replace("  string team_id = 1;\n", "").replace("  optional", "  string team_id = 1;\n  optional");
    let swapped = parse(&swapped, &[]).unwrap();
    assert_ne!(swapped.canonical(), expected);
    assert_eq!(swapped.normalized(), schema.normalized());
}

/// Everything that a file can say is still there when it was written again.
#[test]
fn rare_parts_of_a_file_are_kept() {
    let other = r#"syntax = "proto3"; package o; import "google/protobuf/descriptor.proto"; message O { string a = 1; }
        extend google.protobuf.FieldOptions { int32 size = 50001; }"#;
    for (text, parts) in [
        (
            r#"package q; message R { required string s = 1 [default = "a\"b\n"]; optional group G = 2 { optional int32 i = 1 [default = -5]; }
               optional bytes b = 3 [default = "\001x"]; extensions 100 to max; reserved 7, 9 to 11; reserved "old"; optional E e = 4 [default = B]; }
               enum E { option allow_alias = true; A = 1; B = 2; C = 2; reserved 5 to max; } extend R { repeated int32 ext = 100; }
               service V { rpc M (stream R) returns (R) { option deprecated = true; } rpc N (R) returns (stream R); }"#,
            &[
                "required string s = 1 [default = \"a\\\"b\\n\"];",
                "optional group G = 2 {\n    optional int32 i = 1 [default = -5];\n  }",
                "optional bytes b = 3 [default = \"\\001x\"];",
                "extensions 100 to max;",
                "reserved 7, 9 to 11;\n  reserved \"old\";",
                "option allow_alias = true;",
                "reserved 5 to max;",
                "extend R {\n  repeated int32 ext = 100;\n}",
                "rpc M (stream R) returns (R) {\n    option deprecated = true;\n  }\n  rpc N (R) returns (stream R);",
            ][..],
        ),
        (
            r#"syntax = "proto3"; package p; import "confluent/meta.proto"; import public "o.proto"; message A {
               option (confluent.message_meta) = { doc: "it", params: [{key: "a", value: "b"}] };
               o.O a = 1 [(confluent.field_meta).doc = "x", (o.size) = 5]; string long_name = 2 [json_name = "short"]; }"#,
            &[
                "import public \"o.proto\";",
                "option (confluent.message_meta) = {doc:\"it\",params:[{key:\"a\",value:\"b\"}]};",
                "o.O a = 1 [(confluent.field_meta) = {doc:\"x\"}, (o.size) = 5];",
                "string long_name = 2 [json_name = \"short\"];",
            ],
        ),
        // The shortest name would mean something else.
        (
            r#"syntax = "proto3"; package a.b; message M { message M { int32 i = 1; } M inner = 1; .a.b.M outer = 2; .a.b.N n = 4; } message N { }"#,
            &["M inner = 1;", "b.M outer = 2;", "N n = 4;"],
        ),
    ] {
        let schema = parse(text, &[("o.proto", other)]).unwrap();
        for part in parts {
            assert!(schema.canonical().contains(part), "{part}\n{}", schema.canonical());
        }
        for again in [schema.canonical(), &schema.serialized().unwrap()] {
            assert_eq!(parse(again, &[("o.proto", other)]).unwrap().canonical(), schema.canonical());
        }
    }
}

#[test]
fn imported_types_are_compared_too() {
    let text = r#"syntax = "proto3"; import "o.proto"; message A { O o = 1; }"#;
    let [old, new] = ["string", "int32"].map(|kind| {
        let other = format!("syntax = \"proto3\"; message O {{ {kind} s = 1; A a = 2; }} message A2 {{ }}")
            .replace("A a = 2; ", "");
        parse(text, &[("o.proto", &other)]).unwrap()
    });
    let reasons = new.can_read(&old, Policy::Strict).unwrap_err();
    assert_eq!(reasons[0].path, "O.s");
    assert!(reasons[0].message.contains("its bytes meant string or bytes"), "{reasons:?}");
}

#[test]
fn messages_are_told_what_is_wrong() {
    let schema = parse(ORDER, &[]).unwrap();
    for (payload, expected) in [
        (format!("00{MESSAGE}"), "fits"),
        (format!("0200{MESSAGE}"), "fits"),
        (format!("02020a20{MESSAGE}"), "fits"),
        // `Order.Line`, as Java and as Python count.
        ("040000090000000000000040".to_owned(), "fits"),
        ("040002090000000000000040".to_owned(), "fits"),
        ("00".to_owned(), "fits"),
        ("00a2060161".to_owned(), "fits"),
        (String::new(), " the payload does not begin with message indexes"),
        ("0206".to_owned(), " there is no message type at [3]"),
        (
            "000805".to_owned(),
            "/team_id byte 2: it is encoded as a varint, and the schema requires length-delimited bytes",
        ),
        ("000a05".to_owned(), "/team_id byte 2: a length goes beyond the end"),
        ("000a02fffe".to_owned(), "/team_id byte 2: this text is not UTF-8"),
        ("0012050a01611205".to_owned(), "/lines/value byte 7: a length goes beyond the end"),
        ("0000".to_owned(), " byte 1: no field begins here"),
        ("002880".to_owned(), "/count byte 2: the value ends too early"),
    ] {
        assert!(check(&schema, &payload).starts_with(expected), "{payload}: {}", check(&schema, &payload));
    }
    let required =
        parse("message A { required int32 a = 1; optional group G = 2 { required A a = 1; } }", &[]).unwrap();
    for (payload, expected) in [
        ("000801", "fits"),
        ("00", " byte 1: the required field a is missing"),
        ("000801130a02080114", "fits"),
        ("0008011314", "/g byte 5: the required field a is missing"),
        ("00080113", "/g byte 4: no field begins here"),
    ] {
        assert_eq!(check(&required, payload), expected, "{payload}");
    }
}

#[test]
fn messages_can_be_read_as_json() {
    let validator = parse(ORDER, &[]).unwrap().validator().unwrap();
    let json = |hex: &str| validator.json(&bytes(hex));
    let whole = r#"{"team_id":"t1","lines":{"a":{"price":1.5}},"cents":5,"count":0,"kinds":["KIND_NEW","KIND_UNKNOWN"],"at":{"seconds":3,"nanos":0}}"#;
    assert_eq!(json(&format!("00{MESSAGE}")).as_deref(), Ok(whole));
    // What is not there and cannot be told from a default is the default; of a `oneof` there is the one that was written.
    assert_eq!(
        json("0020ffffffffffffffff7f").as_deref(),
        Ok(r#"{"team_id":"","lines":{},"cents":9223372036854775807,"kinds":[]}"#)
    );
    assert_eq!(json("000a05").unwrap_err().path, "/team_id");
}

#[test]
fn hostile_input_costs_little() {
    let options = |name: &str, value: &str| {
        format!(
            "import \"google/protobuf/descriptor.proto\"; message M {{ optional M m = 1; optional int32 i = 2; }}
             extend google.protobuf.FileOptions {{ optional M o = 50000; }} option (o){name} = {value};"
        )
    };
    for text in [
        options("", &format!("{{ {} {} }}", "m {".repeat(100_000), "}".repeat(100_000))),
        options(&format!("{}.i", ".m".repeat(100_000)), "5"),
        "message A { ".repeat(50_000),
        "/*".repeat(400_000),
        format!("package {}b; message A {{ optional A c = 1; }}", "a.".repeat(400_000)),
        format!("message A {{ optional {}b c = 1; }}", "a.".repeat(400_000)),
        format!(
            "message {} {{ {} }}",
            "m".repeat(400_000),
            (1..15_000).map(|index| format!("optional int32 f{index} = {index};")).collect::<String>()
        ),
        (1..15_000).map(|index| format!("message M{index} {{ optional M{} f = 1; }}", index + 1)).collect(),
    ] {
        let error = parse(&text, &[]).unwrap_err().to_string();
        assert!(error.len() < 1100, "{error}");
    }
    let recursive = parse("message A { optional A a = 1; repeated group G = 2 { optional G g = 3; } }", &[]).unwrap();

    assert_ne!(check(&recursive, &format!("00{}", "1b".repeat(100_000))), "fits");
    assert_ne!(check(&recursive, &format!("0013{}", "1b".repeat(100_000))), "fits");
    assert_eq!(recursive.can_read(&recursive, Policy::Strict), Ok(()));
}

#[test]
fn damaged_descriptors_cause_no_panic() {
    let descriptor = STANDARD.decode(ORDER_DESCRIPTOR).unwrap();
    for position in 0..descriptor.len() {
        for bit in [1, 2, 8, 16] {
            let mut damaged = descriptor.clone();
            damaged[position] ^= bit;
            let _ = parse(&STANDARD.encode(damaged), &[]);
        }
    }
    let entry_without_key = "message A { message E { option map_entry = true; } repeated E e = 1; }";
    assert!(parse(entry_without_key, &[]).is_err());
}
