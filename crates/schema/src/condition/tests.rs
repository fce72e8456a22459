use super::*;

const VALUE: &str = r#"{
    "team_id": 7, "user": {"name": "ada=b"}, "items": [{"price": 3}, {"price": 5}], "note": null, "paid": true,
    "data": {"model": "zen-7b", "properties": {"$browser": "Firefox", "x-id": "O'Brien", "a b": 1}},
    "$type": "t", "@timestamp": 1, "amount": "12.50", "title": "war and peace", "sql": "x=1 and y=2",
    "formula": "=SUM", "quote": "'a'", "tag": "<b>", "dir": "~/logs", "padded": " a ", "empty": ""
}"#;

fn value() -> RecordJson {
    RecordJson::new(serde_json::from_str(VALUE).expect("JSON"), None)
}

fn check(expected: bool, filters: &[&str]) {
    for text in filters {
        let filter = Where::from_str(text).unwrap_or_else(|reason| panic!("{text}: {reason}"));
        assert_eq!(filter.finds(&value()), expected, "{text}");
    }
}

#[test]
fn released_spellings_keep_their_meaning() {
    check(true, &["team_id", "$.team_id=7", "user.name=ada=b", "user.name=\"ada=b\"", "$.items[*].price=5"]);
    check(true, &["$.items[?@.price == 3]", "$..price=3", ".price=3", "note", "note=null", "team_id>6.5"]);
    check(true, &["team_id>=7", "team_id>=7.0", "note!=7", "$.items[*].price<4", "user.name>ada", "empty="]);
    check(true, &["title=war and peace", "sql=x=1 and y=2", "formula==SUM", "quote='a'", "tag=<b>", "dir=~/logs"]);
    check(true, &["padded= a ", "amount=12.50", "user={\"name\": \"ada=b\"}"]);
    check(false, &["team_id=8", "team_id=\"7\"", "$.items[?@.price == 4]", "missing", "team_id > 7", "team_id<=6"]);
    check(false, &["team_id!=7", "user.name>7", "missing!=1", "amount=12.5"]);
}

#[test]
fn operators_and_quotes_have_their_usual_spellings() {
    for value in ["zen-7b", "'zen-7b'", "\"zen-7b\"", "`zen-7b`", "“zen-7b”", "‘zen-7b’"] {
        for operator in ["=", "==", "===", " = ", " == ", "= "] {
            check(true, &[&format!("data.model{operator}{value}"), &format!(" $.data.model{operator}{value} ")]);
            check(false, &[&format!("title{operator}{value}")]);
        }
        for operator in ["!=", " != ", "!==", " <> "] {
            check(false, &[&format!("data.model{operator}{value}")]);
            check(true, &[&format!("title{operator}{value}")]);
        }
    }
    check(true, &["team_id=>7", "team_id =< 7", "paid=True", "note = NULL", "amount>9", "amount>=12.5"]);
    check(true, &["data.properties.x-id=O'Brien", r"data.properties.x-id='O\'Brien'"]);
}

#[test]
fn paths_have_their_usual_spellings() {
    check(true, &["data.properties.$browser", "$.data.properties.$browser==Firefox", ".data.properties.$browser"]);
    check(true, &["data.properties['$browser']", "[\"data\"].model", "@.data.model", "$..$browser", "$type=t"]);
    check(true, &["@timestamp=1", "data.properties.\"a b\"=1", "data.properties.'a b'", "/items/1/price=5"]);
    check(true, &["items.0.price=3", "items[1].price=5", "items[].price=5", "data.*.$browser"]);
    check(true, &["$[?search(@.model, 'zen')]"]);
    check(false, &["data.properties.$os", "items.0.price=5"]);
}

#[test]
fn comparisons_are_combined() {
    check(true, &["team_id=7 and paid=true", "team_id>6&&team_id<8", "team_id=8 OR data.model='zen-7b'"]);
    check(
        true,
        &[
            "team_id=8 and paid=true or note=null",
            "note && paid",
            "note and paid=true",
            "title='war and peace' and team_id=7",
        ],
    );
    check(true, &["data.properties.x-id=O'Brien and team_id=7", "$.items[?@.price > 2 && @.price < 4]"]);
    check(true, &["team_id=7 and data.properties.$browser"]);
    check(false, &["team_id!=7 and data.model", "team_id=7 and paid=false", "team_id=8 || missing"]);
}

#[test]
fn other_spellings_are_rejected_with_a_hint() {
    let paths =
        ["", "$.", "$[", "=7", "$.items[?@.price = 3]", "model:zen", "model like 'z%'", "!paid", "(a=1)", "a!b"];
    let others = [("a=~zen", "search("), ("a !~ 'z'", "search("), ("a='zen", "quote"), ("a='x', b='y'", "'and'")];
    for (text, hint) in paths.map(|text| (text, "data.model=zen-7b")).into_iter().chain(others) {
        assert!(Where::from_str(text).is_err_and(|reason| reason.contains(hint)), "{text}");
    }
    assert!(Where::from_str(&"a".repeat(FILTER_BYTES_MAX + 1)).is_err());
}

#[test]
fn an_empty_result_is_explained() {
    let hint = |text| {
        let (filters, mut hint) = ([Where::from_str(text).expect("a filter")], MissHint::default());
        hint.observe(&filters, &value());
        hint.text(&filters).unwrap_or_default()
    };
    let read_as = r#"the filter was read as data.model = "zen*"; one record has "zen-7b" there"#;
    assert_eq!(hint("team_id=7 and data.model==zen*"), read_as);
    assert_eq!(hint("data.modle=x"), "the field data.modle is in none of 1 sampled JSON values");
}

#[test]
fn the_cost_of_repeated_walks_is_known() {
    let steps = |text| Where::from_str(text).expect("a filter").steps(1000);
    assert_eq!([steps("team_id=7"), steps("$..price"), steps("$.a[?@.b > 1]"), steps("a.$b.$c='$..'")], [1000; 4]);
    assert_eq!([steps("$..a..b"), steps("$.a[?@.b == $.c]")], [1_000_000; 2]);
    assert_eq!(steps(&format!("${}", "..a".repeat(50))), usize::MAX);
}

#[test]
fn lists_are_split_outside_brackets() {
    assert_eq!(FieldPath::split_list("a, b['x,y'],,c[0,1]"), ["a", "b['x,y']", "c[0,1]"]);
}
