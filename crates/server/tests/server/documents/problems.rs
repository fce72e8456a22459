//! docs/problems.md against the table of kinds.

use std::collections::BTreeMap;

use stream_types::{ProblemKind, Severity};

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn every_kind_has_a_row_under_the_heading_of_its_severity() {
    let page = read("docs/problems.md");
    let mut listed = BTreeMap::new();
    for section in page.split("\n## ") {
        let heading = ["Warnings", "Notes"].into_iter().find(|heading| section.starts_with(heading));
        let first_cells = section.lines().filter_map(|line| line.strip_prefix('|')?.split('|').next());
        listed.extend(first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(|name| (name, heading)));
    }

    for kind in ProblemKind::ALL {
        let heading = match kind.severity() {
            Severity::Warning => Some("Warnings"),
            Severity::Note => Some("Notes"),
            Severity::Outage | Severity::Problem | Severity::Varies => None,
        };
        assert_eq!(listed.remove(kind.name()), Some(heading), "{kind}");
    }
    assert!(listed.is_empty(), "these are no kinds: {listed:?}");
}

#[test]
fn every_kind_names_a_section_that_exists() {
    let anchor_of = |heading: &str| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.replace(|letter: char| !letter.is_alphanumeric() && letter != '-', "")
    };

    for kind in ProblemKind::ALL {
        let link = kind.manual();
        let (path, anchor) = link.split_once('#').unwrap_or((&link, ""));
        let has_anchor = read(path).lines().any(|line| line.starts_with('#') && anchor_of(line) == anchor);
        assert!(anchor.is_empty() || has_anchor, "{kind}: {link}");
    }
}
