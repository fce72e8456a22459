//! Every reader of production code has to subtract its planted bugs, so their total may only fall.

use std::cmp::Ordering;

use crate::repository::{Offence, Repository};
use crate::source::words;

/// The sites that calibrate the ledger, the simulator and the binary's suites, or set a test's scene.
const SITES: usize = 67;
const CALLS: [&str; 2] = ["planted::is", "planted::panic_at"];
const THIS_FILE: &str = "tests/tidy/src/rules/planted.rs";

/// A total of sites in production code that differs from `SITES`.
pub fn check(repository: &Repository) -> Vec<Offence> {
    let mut sites = 0;
    for (_, rust) in repository.rust().filter(|(file, _)| file.path.starts_with("crates/")) {
        for call in CALLS {
            sites += words(&rust.production, call).count();
        }
    }

    let advice = match sites.cmp(&SITES) {
        Ordering::Equal => return Vec::new(),
        Ordering::Greater => "instead of planting one, see the test fail before its fix, or revert the fix once",
        Ordering::Less => "lower `SITES`",
    };
    vec![Offence::new(THIS_FILE, 0, format!("{sites} sites hold a planted bug, not {SITES}: {advice}"))]
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: &str = "fn f() { planted::is(bug); }\n";

    fn check_with(sites: usize, path: &str, text: &str) -> Vec<Offence> {
        check(&Repository::of(&[("crates/a/src/lib.rs", SITE.repeat(sites).as_str()), (path, text)]))
    }

    #[test]
    fn a_new_site_fails() {
        for text in [SITE, "fn f() { stream_types::planted::panic_at(bug); }"] {
            let offences = check_with(SITES, "crates/b/src/lib.rs", text);
            assert_eq!(offences.len(), 1, "{text}");
            assert!(offences[0].message.contains("revert the fix once"));
        }
    }

    #[test]
    fn a_removed_site_lowers_the_total() {
        let offences = check_with(SITES - 1, "crates/b/src/lib.rs", "");
        assert_eq!(offences.len(), 1);
        assert!(offences[0].message.contains("lower `SITES`"));
    }

    #[test]
    fn tests_and_comments_do_not_count() {
        for (path, text) in [
            ("crates/b/src/lib.rs", "// planted::is(bug)\n"),
            ("crates/b/src/lib.rs", "#[cfg(test)]\nmod tests { fn f() { planted::is(bug); } }"),
            ("crates/b/tests/x.rs", SITE),
            ("tests/sim/src/lib.rs", SITE),
        ] {
            assert_eq!(check_with(SITES, path, text), [], "{path}: {text}");
        }
    }
}
