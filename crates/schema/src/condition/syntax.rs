//! Finds operators and separators outside quotes and brackets.

/// Opening and closing quotes, with those that chat programs substitute.
const QUOTES: &[(char, char)] = &[('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’')];

/// The quote that ends a string which begins with `opening`.
pub(super) fn closing_quote(opening: char) -> Option<char> {
    QUOTES.iter().find(|(known, _)| *known == opening).map(|(_, closing)| *closing)
}

/// The characters outside quotes, each with its position and the number of brackets around it.
pub(super) fn unquoted(text: &str) -> impl Iterator<Item = (usize, char, usize)> {
    let (mut closing, mut is_escaped, mut depth, mut previous) = (None, false, 0_usize, ' ');
    text.char_indices().filter_map(move |(at, c)| {
        // The apostrophe of O'Brien opens nothing.
        let is_in_word = std::mem::replace(&mut previous, c).is_alphanumeric();
        if closing.is_some() {
            closing = closing.filter(|quote| is_escaped || *quote != c);
            is_escaped = !is_escaped && c == '\\';
            return None;
        }
        closing = closing_quote(c).filter(|_| !is_in_word);
        depth = depth.saturating_sub(usize::from(matches!(c, ']' | '}')));
        let found = closing.is_none().then_some((at, c, depth));
        depth += usize::from(matches!(c, '[' | '{'));
        found
    })
}

/// The path, and the rest from its operator on.
pub(super) fn split_at_operator(text: &str) -> (&str, &str) {
    let operator = unquoted(text).find(|(_, c, depth)| *depth == 0 && matches!(c, '=' | '!' | '<' | '>'));
    text.split_at(operator.map_or(text.len(), |(at, ..)| at))
}

/// The parts between separators, which may be in any case.
pub(super) fn split<'a, const N: usize>(text: &'a str, separators: [&str; N]) -> Vec<&'a str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for (at, ..) in unquoted(text).filter(|(.., depth)| *depth == 0) {
        let is_here = |word: &&&str| text.get(at..at + word.len()).is_some_and(|here| here.eq_ignore_ascii_case(word));
        if let Some(separator) = separators.iter().find(is_here).filter(|_| at >= start) {
            parts.push(&text[start..at]);
            start = at + separator.len();
        }
    }
    parts.push(&text[start..]);
    parts
}

/// The content of the quoted string at the start of `text`, and what follows it. A backslash escapes a quote or itself.
pub(super) fn quoted(text: &str) -> Option<(String, &str)> {
    let mut chars = text.chars();
    let closing = closing_quote(chars.next()?)?;
    let mut content = String::new();
    loop {
        match chars.next()? {
            '\\' if chars.as_str().starts_with([closing, '\\']) => content.extend(chars.next()),
            c if c == closing => return Some((content, chars.as_str())),
            c => content.push(c),
        }
    }
}
