//! Which records are printed: by key, and by a JSON path into the value.

use serde_json::Value;
use stream_codec::batch::RecordView;
use stream_schema::{Where, parse_json};

/// Whether a record is one that is looked for: it has the key, and every path is found.
pub(super) fn is_wanted(key: Option<&str>, wheres: &[Where], record: &RecordView) -> bool {
    if key.is_some_and(|key| record.key.as_deref() != Some(key.as_bytes())) {
        return false;
    }
    if wheres.is_empty() {
        return true;
    }
    let value: Option<Value> = record.value.as_deref().and_then(parse_json);
    value.is_some_and(|value| wheres.iter().all(|wanted| wanted.finds(&value)))
}

#[cfg(test)]
mod tests {
    use std::str::FromStr;

    use stream_codec::batch::{Batch, BatchBuilder};

    use super::*;

    #[test]
    fn records_need_the_key_and_a_value_that_is_json() {
        let mut builder = BatchBuilder::new();
        builder.push(0, Some(b"a"), Some(br#"{"team_id": 7}"#), &[]);
        builder.push(0, None, Some(b"no json"), &[]);
        let batch = Batch::parse(&builder.build().expect("builds")).expect("parses");
        let records: Vec<RecordView> =
            batch.records(4096).expect("opens").map(|record| record.expect("valid")).collect();
        let team = [Where::from_str("team_id=7").expect("a condition")];
        let wanted = |key, wheres: &[Where]| -> Vec<bool> {
            records.iter().map(|record| is_wanted(key, wheres, record)).collect()
        };
        assert_eq!(wanted(None, &[]), [true, true]);
        assert_eq!(wanted(Some("a"), &[]), [true, false]);
        assert_eq!(wanted(Some("b"), &team), [false, false]);
        assert_eq!(wanted(None, &team), [true, false]);
    }
}
