use super::*;
use crate::parts::missing::Missing;
use crate::record::{Fault, Message, Payload};

fn shown_with(query: &str, value: &[u8], change: impl FnOnce(&mut Messages)) -> String {
    let address = Address::parse("/topics/orders/messages", query);
    let (query, faults) = query::parse(&address);
    let record = Message {
        offset: 7,
        value: Some(Payload::of(value, query.rendering)),
        headers: vec![("<i>".into(), None)],
        ..Message::default()
    };
    let mut found =
        Messages { topic: "orders".into(), partitions: vec![0], records: vec![record], faults, ..Messages::default() };
    change(&mut found);
    let page = page(&address, &model::Address::default(), Actions::ALL, &query, &found);
    page.still.into_string() + &page.live.into_string()
}

fn shown(query: &str, value: &[u8]) -> String {
    shown_with(query, value, |_| {})
}

#[test]
fn what_clients_wrote_is_text() {
    let page = shown("", b"{\"n\": 12345678901234567890, \"x\": \"</pre><script>alert(1)</script>\"}");
    assert!(page.contains("12345678901234567890") && !page.contains("<script>") && !page.contains("<i>"), "{page}");
    assert!(page.contains("href=\"/topics/orders/messages?partition=0&amp;from=7&amp;limit=1\""), "{page}");
}

#[test]
fn uncommitted_records_are_labelled() {
    for (state, label) in [("aborted", "aborted transaction"), ("unstable", "open transaction")] {
        assert!(shown_with("", b"x", |found| found.records[0].transaction = Some(state)).contains(label));
    }
    assert!(!shown("", b"x").contains(" transaction"));
}

#[test]
fn long_values_are_whole_where_they_are_alone() {
    let value = "x".repeat(query::SINGLE_PAGE_BYTES_MAX);
    let list = shown("", value.as_bytes());
    assert!(list.len() < 12_000 && list.contains("Show all") && list.contains("the beginning of 131"), "{list}");
    let page = shown("partition=0&from=7&limit=1", value.as_bytes());
    assert!(page.contains(&value) && !page.contains("Download"));
    assert!(shown("partition=0&from=9&limit=1", b"x").contains("no committed record at offset 9."));
}

#[test]
fn a_value_that_is_too_large_for_a_page_is_a_download() {
    let value = "x".repeat(5_000_000);
    assert!(shown("", value.as_bytes()).contains("Show more"));
    let page = shown("partition=0&from=7&limit=1", value.as_bytes());
    assert!(page.len() < 150_000 && page.contains("the beginning of 5.0 MB"));
    assert!(page.contains("?partition=0&amp;from=7&amp;limit=1&amp;file=jsonl\">Download the whole record"));
    let (api, _) = query::parse(&Address::parse("/api/v1/topics/orders/messages", "partition=0&from=7&limit=1"));
    assert!(!Payload::of(value.as_bytes(), api.rendering).is_cut);
}

#[test]
fn values_are_shown_as_somebody_asks() {
    assert!(shown("", &[0xff, 0, 1, 2, 3]).contains("ff000102 03"));
    assert!(shown("as=hex", b"ab").contains(">6162</pre>"));
    assert!(shown("", b"{\"a\":1}").contains(">{&quot;a&quot;:1}</code>"));
    for (query, is_open) in [("", false), ("as=json", true), ("partition=0&from=7&limit=1", true)] {
        let page = shown(query, b"{\"a\":1}");
        assert!(page.contains(">{\n  <span class=\"json-key\">&quot;a&quot;</span>: "), "{page}");
        assert_eq!(page.contains("<details open>"), is_open, "{query}");
    }
}

#[test]
fn nothing_that_was_typed_is_lost_and_faults_stand_beside_it() {
    let page = shown_with("where=%3Cb&since=now%21&partition=x&from=y", b"", |found| {
        found.faults.push(Fault { field: "since", reason: "'now!' is not a time".into() });
    });
    for typed in ["value=\"&lt;b\"", "value=\"now!\"", "value=\"x\"", "value=\"y\""] {
        assert!(page.contains(typed), "{typed}: {page}");
    }
    assert!(page.contains("id=\"fault-since\" role=\"alert\">'now!' is not a time"), "{page}");
    assert!(page.contains("'x' is invalid") && page.contains("'y' is invalid"), "{page}");
}

#[test]
fn a_search_says_how_far_it_is_and_how_to_go_on() {
    let positions = [(0, CursorPosition { offset: 5, ..CursorPosition::default() })].into();
    let cursor = Cursor { began: 1, looked: 1200, found: 1, positions, ..Cursor::default() };
    let going = shown_with("text=a", b"", |found| {
        (found.found, found.looked, found.left, found.back_to) = (1, 1200, 5, Some(0));
        found.cursor = Some(cursor);
    });
    assert!(
        going.contains("1 found so far") && going.contains("1,200 records") && going.contains("5 are left"),
        "{going}"
    );
    assert!(
        going.contains("data-continues")
            && going.contains("href=\"/topics/orders/messages?text=a&amp;cursor=1.1200.1.0-5\"")
    );
    let over = shown_with("text=a", b"", |found| (found.looked, found.records) = (9, Vec::new()));
    assert!(
        over.contains("Nothing found.") && !over.contains("Continue search") && !over.contains("data-continues"),
        "{over}"
    );
}

#[test]
fn an_incomplete_search_never_says_nothing_found() {
    for query in ["text=a", ""] {
        let page = shown_with(query, b"", |found| {
            (found.records, found.missing) = (Vec::new(), vec![Missing::partitions("orders", &[0], "no leader")]);
        });
        assert!(page.contains("Partition 0 of orders is missing") && page.contains("partial=true"), "{page}");
        assert!(!page.contains("Nothing found") && !page.contains("no records"), "{page}");
    }
}

#[test]
fn a_search_that_stopped_at_its_time_says_so_and_offers_the_rest() {
    let page = shown_with("before=1h", b"x", |found| found.stopped_at_time = true);
    assert!(page.contains("?before=1h&amp;scan_to_end=true\">Search to the end of the log"), "{page}");
    assert!(page.contains("the search is incomplete"), "{page}");
    assert!(!page.contains("partial=true"), "a download reads to the end: {page}");
    assert!(!shown("before=1h", b"x").contains("scan_to_end"));

    let (_, faults) = query::parse(&Address::parse("/topics/orders/messages", "file=csv&cursor=1.0.0.0-5.s0"));
    assert_eq!(faults[0].field, "cursor");
}

#[test]
fn the_form_has_an_exclusive_end_and_keeps_an_inclusive_one_of_a_link() {
    let page = shown("", b"x");
    assert!(page.contains("name=\"before\"") && !page.contains("name=\"until\""), "{page}");
    assert!(shown("until=2h", b"x").contains("name=\"until\" value=\"2h\""));
}

#[test]
fn suggested_columns_are_valid_paths() {
    let page = shown("columns=n", br#"{"n": 1, "a": {"$b": 2, "c,<d>": 3}, "list": []}"#);
    assert!(page.contains("columns=n%2Ca.%24b\"") && page.contains("a[&quot;c,&lt;d&gt;&quot;]"), "{page}");
    assert!(!page.contains("columns=n%2Cn") && !page.contains("%2Clist"), "{page}");
}

#[test]
fn searches_and_files_have_turns_of_their_own() {
    let is_scan = |path, query| is_scan(&Address::parse(path, query));
    assert!(is_scan("/topics/a/messages", "where=a") && is_scan("/api/v1/topics/a/messages", "file=csv"));
    assert!(!is_scan("/topics/a/messages", "partition=0&from=5&text=") && !is_scan("/topics", "text=a"));
}
