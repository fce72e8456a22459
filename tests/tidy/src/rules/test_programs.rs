//! A package has one integration test program, because Cargo links and runs each separately. Its `main.rs` declares every file beside it.

use std::collections::BTreeMap;

use crate::repository::{Offence, Repository};

/// The one exception. It is built optimised for the stage `ledger` and for hunts, which the other tests need not be.
const TWIN_TEST: &str = "crates/log/tests/twin/main.rs";

/// A package's second test program, and test files that no program includes.
pub fn check(repository: &Repository) -> Vec<Offence> {
    let mut offences = Vec::new();
    let mut programs = BTreeMap::new();
    for file in &repository.files {
        let Some(stem) = file.path.strip_suffix(".rs") else { continue };
        let parts: Vec<&str> = stem.split('/').collect();

        match parts[..] {
            _ if file.path == TWIN_TEST => {}
            [top, package, "tests", _] | [top, package, "tests", _, "main"] => {
                if let Some(other) = programs.insert((top, package), &file.path) {
                    let message =
                        format!("a second test program beside {other}: use modules of tests/{package}/main.rs");
                    offences.push(Offence::new(&file.path, 0, message));
                }
            }
            [top, package, "tests", program, module] | [top, package, "tests", program, module, "mod"] => {
                let main = format!("{top}/{package}/tests/{program}/main.rs");
                let declaration = format!("mod {module};");
                if !repository.file(&main).is_some_and(|main| main.text.lines().any(|line| line == declaration)) {
                    offences.push(Offence::new(&file.path, 0, format!("it never runs: add `{declaration}` to {main}")));
                }
            }
            _ => {}
        }
    }
    offences
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offences_with(path: &str) -> usize {
        check(&Repository::of(&[("crates/a/tests/a/main.rs", "mod read;\n// mod write;\n"), (path, "")])).len()
    }

    #[test]
    fn a_package_has_one_program() {
        assert_eq!(offences_with("crates/b/tests/read.rs"), 0);
        assert_eq!(offences_with("crates/a/tests/read.rs"), 1);
        assert_eq!(offences_with("crates/a/tests/read/main.rs"), 1);
    }

    #[test]
    fn every_file_is_declared() {
        assert_eq!(offences_with("crates/a/tests/a/read.rs"), 0);
        assert_eq!(offences_with("crates/a/tests/a/write.rs"), 1);
        assert_eq!(offences_with("crates/a/tests/a/write/mod.rs"), 1);
    }
}
