//! Cells of CSV files that spreadsheets open.

/// Quoted text. Spreadsheets run what begins like a formula, so an apostrophe precedes that.
pub fn text_cell(text: &str) -> String {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r', '\n', '＝', '＋', '－', '＠']);
    format!("\"{}{}\"", if is_formula { "'" } else { "" }, text.replace('"', "\"\""))
}

/// A field of a record: a number stays one, because a negative number is no formula.
pub fn field_cell(field: &str) -> String {
    if field.parse::<serde_json::Number>().is_ok() { field.to_owned() } else { text_cell(field) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_is_never_a_formula() {
        for text in ["=1+1", "+1", "-1", "@SUM(A1)", "\t=1", "\r=1", "＝1"] {
            assert_eq!(text_cell(text), format!("\"'{text}\""));
        }
        assert_eq!(text_cell("a \"b\",\n=c"), "\"a \"\"b\"\",\n=c\"");
        assert_eq!(["-1.5", "-1+1"].map(field_cell), ["-1.5", "\"'-1+1\""]);
    }
}
