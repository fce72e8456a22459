//! How two texts differ, line by line.

/// Lines that are shown around a difference.
const AROUND: usize = 3;
/// Pairs of lines that are compared; with more, the two texts stand one below the other.
const PAIRS_MAX: usize = 4_000_000;

/// A line of the comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Line<'a> {
    Same(&'a str),
    Gone(&'a str),
    New(&'a str),
    /// Lines that are the same are left out here.
    Gap,
}

/// None where there is too much to compare.
pub(crate) fn difference<'a>(before: &'a str, after: &'a str) -> Option<Vec<Line<'a>>> {
    let (before, after): (Vec<&str>, Vec<&str>) = (before.lines().collect(), after.lines().collect());
    let head = before.iter().zip(&after).take_while(|(a, b)| a == b).count();
    let rest = (before.len() - head).min(after.len() - head);
    let tail = before.iter().rev().zip(after.iter().rev()).take(rest).take_while(|(a, b)| a == b).count();
    let (first, last) = (before.get(..head)?, before.get(before.len() - tail..)?);
    let middle = compared(before.get(head..before.len() - tail)?, after.get(head..after.len() - tail)?)?;
    let lines = first.iter().map(|line| Line::Same(line)).chain(middle).chain(last.iter().map(|line| Line::Same(line)));
    Some(shortened(&lines.collect::<Vec<_>>()))
}

/// By the longest common sequence: `common[i][j]` is its length from the lines `i` and `j` on.
fn compared<'a>(before: &[&'a str], after: &[&'a str]) -> Option<Vec<Line<'a>>> {
    let width = after.len() + 1;
    if before.len().saturating_mul(width) > PAIRS_MAX {
        return None;
    }
    let mut common = vec![0_u32; (before.len() + 1) * width];
    for (i, old) in before.iter().enumerate().rev() {
        for (j, new) in after.iter().enumerate().rev() {
            let at = |i: usize, j: usize| common.get(i * width + j).copied().unwrap_or(0);
            let length = if old == new { at(i + 1, j + 1) + 1 } else { at(i + 1, j).max(at(i, j + 1)) };
            *common.get_mut(i * width + j)? = length;
        }
    }
    let at = |i: usize, j: usize| common.get(i * width + j).copied().unwrap_or(0);
    let (mut i, mut j, mut lines) = (0, 0, Vec::new());
    loop {
        let line = match (before.get(i), after.get(j)) {
            (None, None) => return Some(lines),
            (Some(old), Some(new)) if old == new => Line::Same(old),
            (Some(old), Some(_)) if at(i + 1, j) >= at(i, j + 1) => Line::Gone(old),
            (_, Some(new)) => Line::New(new),
            (Some(old), None) => Line::Gone(old),
        };
        i += usize::from(!matches!(line, Line::New(_)));
        j += usize::from(!matches!(line, Line::Gone(_)));
        lines.push(line);
    }
}

/// Without the lines that are far from any difference.
fn shortened<'a>(lines: &[Line<'a>]) -> Vec<Line<'a>> {
    let is_same = |line: &Line<'_>| matches!(line, Line::Same(_));
    let mut shown = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let near = lines.get(index.saturating_sub(AROUND)..(index + AROUND + 1).min(lines.len())).unwrap_or_default();
        if !near.iter().all(is_same) {
            shown.push(*line);
        } else if shown.last() != Some(&Line::Gap) {
            shown.push(Line::Gap);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(before: &str, after: &str, expected: &str) {
        let lines = difference(&before.replace(' ', "\n"), &after.replace(' ', "\n")).map(|lines| {
            let text = |line: &Line<'_>| match line {
                Line::Same(text) => (*text).to_owned(),
                Line::Gone(text) => format!("-{text}"),
                Line::New(text) => format!("+{text}"),
                Line::Gap => "…".to_owned(),
            };
            lines.iter().map(text).collect::<Vec<_>>().join(" ")
        });
        assert_eq!(lines.as_deref(), Some(expected), "{before} -> {after}");
    }

    #[test]
    fn lines_that_differ_are_found() {
        check("a b c", "a x c", "a -b +x c");
        check("a b c d", "b c d e", "-a b c d +e");
        check("", "a", "+a");
        check("a a", "a", "a -a");
        check("1 2 3 4 5 6 7 8 9 x 1 2 3 4 5", "1 2 3 4 5 6 7 8 9 1 2 3 4 5", "… 7 8 9 -x 1 2 3 …");
        check("a b c a b b a", "c b a b a c", "-a -b c -a b +a b a +c");
    }

    #[test]
    fn what_is_too_long_is_not_compared() {
        let text = |letter: &str| (0..3000).map(|number| format!("{letter}{number}\n")).collect::<String>();
        assert_eq!(difference(&text("a"), &text("b")), None);
    }
}
