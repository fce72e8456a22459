//! Indents and highlights JSON. It works on the text, so numbers and key order stay as they were written, and a truncated value is
//! shown as far as it goes.

use maud::{Html, html};
use serde::de::IgnoredAny;

use crate::parts::text::inert;

/// Tokens that are formatted. The rest stays plain: markup makes a token up to a hundred times larger.
const TOKENS_MAX: usize = 20_000;
const DEPTH_MAX: usize = 16;

/// Whether a text is a JSON object or array, or the start of one if it `is_cut`.
pub(super) fn is_json(text: &str, is_cut: bool) -> bool {
    let is_valid = || serde_json::from_str::<IgnoredAny>(text).map_or_else(|error| is_cut && error.is_eof(), |_| true);
    text.trim_start().starts_with(['{', '[']) && is_valid()
}

pub(super) fn highlight(text: &str) -> Html {
    let (mut out, mut rest, mut depth) = (String::new(), text.trim_start(), 0_usize);
    let new_line = |out: &mut String, depth: usize| out.extend(["\n", &"  ".repeat(depth.min(DEPTH_MAX))]);
    for _ in 0..TOKENS_MAX {
        let Some(first) = rest.chars().next() else { break };
        let (token, after) = rest.split_at(token_len(rest));
        rest = after.trim_start();
        match first {
            '{' | '[' if rest.starts_with(['}', ']']) => {
                out.extend([token, &rest[..1]]);
                rest = rest[1..].trim_start();
            }
            '{' | '[' | ',' => {
                depth += usize::from(first != ',');
                out.push(first);
                new_line(&mut out, depth);
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                new_line(&mut out, depth);
                out.push(first);
            }
            ':' => out.push_str(": "),
            _ => {
                let class = match first {
                    '"' if rest.starts_with(':') => "json-key",
                    '"' => "json-string",
                    _ => "json-literal",
                };
                out.push_str(&html! { span class=(class) { (inert(token)) } }.into_string());
            }
        }
    }
    // `out` is punctuation and escaped markup.
    html! { (Html::from_already_escaped(out)) (inert(rest)) }
}

/// The length of the first token of a text that does not begin with whitespace.
fn token_len(text: &str) -> usize {
    let is_punctuation = |c: char| "{}[],:".contains(c);
    if text.starts_with(is_punctuation) {
        return 1;
    }
    let Some(content) = text.strip_prefix('"') else {
        return text.find(|c: char| is_punctuation(c) || c.is_whitespace()).unwrap_or(text.len());
    };
    let mut is_escaped = false;
    let end = content.find(|c| {
        let is_end = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    });
    end.map_or(text.len(), |end| end + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(text: &str) -> String {
        let markup = highlight(text).into_string();
        let texts = markup.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text));
        texts.collect::<String>().replace("&quot;", "'")
    }

    #[test]
    fn json_is_indented_in_its_own_order() {
        let expected = "{\n  'b': 12345678901234567890123,\n  'a': [\n    {},\n    'x\\',:'\n  ]\n}";
        assert_eq!(plain(r#"{"b":12345678901234567890123, "a":[{ },"x\",:"]}"#), expected);
        assert_eq!(plain(r#"{"a":"cu"#), "{\n  'a': 'cu");
    }

    #[test]
    fn markup_in_a_value_is_text() {
        let markup = highlight("{\"<b>\":\"</span><script>\u{202e}\"}<i>").into_string();
        assert!(["<b>", "<script>", "<i>", "\u{202e}"].iter().all(|text| !markup.contains(text)), "{markup}");
        assert!(markup.contains("<span class=\"json-key\">&quot;&lt;b&gt;&quot;</span>"), "{markup}");
    }

    #[test]
    fn deep_or_long_values_grow_within_bounds() {
        assert!(highlight(&"[".repeat(1_000_000)).into_string().len() < 2_000_000);
    }

    #[test]
    fn only_objects_and_arrays_are_json() {
        assert!(is_json(" [1]", false) && is_json("{\"a\":", true));
        assert!(!is_json("{\"a\":", false) && !is_json("[INFO] a", true) && !is_json("7", false));
    }
}
