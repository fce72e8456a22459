//! Text that clients wrote. It is never markup, and what would be invisible or turn the text around is written out.

use maud::{Html, html};

/// Invisible characters of a text that are marked; the others are only written out, or a page could become very large.
const MARKED_MAX: usize = 200;

/// Shows a text as it is, in a direction of its own.
pub(crate) fn foreign(text: &str) -> Html {
    html! { bdi { (inert(text)) } }
}

/// The text with its invisible characters written out.
pub(crate) fn inert(text: &str) -> Html {
    html! {
        @for (index, (seen, hidden)) in pieces(text).enumerate() {
            (seen)
            @if let Some(hidden) = hidden.map(|hidden| format!("U+{:04X}", u32::from(hidden))) {
                @if index < MARKED_MAX { span.hidden title="an invisible character" { (hidden) } } @else { (hidden) }
            }
        }
    }
}

/// Runs of visible characters, each with the invisible one that ends it.
fn pieces(text: &str) -> impl Iterator<Item = (&str, Option<char>)> {
    text.split_inclusive(is_hidden).map(|piece| match piece.chars().next_back().filter(|last| is_hidden(*last)) {
        Some(last) => (&piece[..piece.len() - last.len_utf8()], Some(last)),
        None => (piece, None),
    })
}

/// Controls, marks of direction, and spaces without width.
fn is_hidden(c: char) -> bool {
    (c.is_control() && !matches!(c, '\n' | '\t' | '\r'))
        || matches!(c, '\u{061c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_is_text() {
        assert_eq!(foreign("<b>&\"").into_string(), "<bdi>&lt;b&gt;&amp;&quot;</bdi>");
    }

    #[test]
    fn nothing_turns_the_text_around() {
        let shown = inert("a\u{202e}b\nc\u{7}").into_string();
        let mark = |code| format!("<span class=\"hidden\" title=\"an invisible character\">U+{code}</span>");
        assert_eq!(shown, format!("a{}b\nc{}", mark("202E"), mark("0007")));
    }
}
