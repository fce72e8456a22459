//! Links between documents lead somewhere, and the manual's sidebar lists every page.

use std::path::Path;

use crate::repository::{File, Offence, Repository, root};

/// mdBook's sidebar, which is not a page itself.
pub(super) const SIDEBAR: &str = "docs/SUMMARY.md";

/// Broken links, and pages that the index lacks.
pub fn check(repository: &Repository) -> Vec<Offence> {
    let index = repository.file(SIDEBAR).map_or("", |file| &file.text);
    let mut offences = Vec::new();
    for file in repository.files.iter().filter(|file| file.path.ends_with(".md")) {
        for (number, line) in prose(file) {
            let targets = line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
            let broken = targets.filter(|target| !target.contains("://") && !exists(repository, file, target));
            offences.extend(broken.map(|target| Offence::new(&file.path, number, format!("broken link to {target}"))));
        }
        let is_manual = |page: &str| !page.contains('/') || page.starts_with("reference/");
        let page = file.path.strip_prefix("docs/").filter(|page| is_manual(page) && file.path != SIDEBAR);
        if page.is_some_and(|page| !index.contains(&format!("]({page})"))) {
            offences.push(Offence::new(SIDEBAR, 0, format!("{} is not listed", file.path)));
        }
    }
    offences
}

/// The numbered lines outside fenced code blocks.
fn prose(file: &File) -> impl Iterator<Item = (usize, &str)> {
    let mut in_code = false;
    (1..).zip(file.text.lines()).filter(move |(_, line)| {
        in_code ^= line.trim_start().starts_with("```");
        !in_code
    })
}

fn exists(repository: &Repository, from: &File, target: &str) -> bool {
    let (relative, fragment) = target.split_once('#').unwrap_or((target, ""));
    let path = if relative.is_empty() { from.path.clone() } else { resolve(&from.path, relative) };
    match repository.file(&path) {
        Some(file) => {
            fragment.is_empty() || prose(file).filter_map(|(_, line)| anchor(line)).any(|one| one == fragment)
        }
        // A directory or an image.
        None => root().join(path).exists(),
    }
}

fn resolve(from: &str, relative: &str) -> String {
    let rest = relative.trim_start_matches("../");
    let levels = 1 + (relative.len() - rest.len()) / "../".len();
    Path::new(from).ancestors().nth(levels).unwrap_or(Path::new("..")).join(rest).display().to_string()
}

/// The fragment that GitHub gives to a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    Some(title.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_pages_headings_and_index_entries_are_found() {
        let page = ("docs/a.md", "# A\n## Kafka's `x.y`\n```\n# comment\n```");
        let offences = |index| check(&Repository::of(&[(SIDEBAR, index), page])).len();
        assert_eq!(offences("[a](a.md) [a](../docs/a.md#kafkas-xy) [b](https://example.org)"), 0);
        assert_eq!(offences("[a](a.md) [a](a.md#comment) [b](b.md) [c](#c)"), 3);
        assert_eq!(offences("# Manual"), 1);
    }
}
