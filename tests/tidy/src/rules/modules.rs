//! The modules of `broker` are layers and no knot: whoever imports another is not imported by it, whatever the way round.

use std::collections::{BTreeMap, BTreeSet};

use crate::repository::{Offence, Repository};
use crate::source::words;

const ROOT: &str = "crates/broker/src/";
/// Folders that gather modules by subject. Those modules are layers too.
const GROUPS: [&str; 5] = ["coordinators", "features", "monitoring", "security", "storage"];

type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Each circle of modules that import each other, once.
pub fn check(repository: &Repository) -> Vec<Offence> {
    let among_folders = circles(repository, &[]);
    if among_folders.is_empty() { circles(repository, &GROUPS) } else { among_folders }
}

/// The modules in `groups` count one by one.
fn circles(repository: &Repository, groups: &[&str]) -> Vec<Offence> {
    let mut imports = Imports::new();
    let modules: BTreeSet<&str> = repository.files.iter().filter_map(|file| module_of(&file.path, groups)).collect();
    for (file, rust) in repository.rust() {
        let Some(module) = module_of(&file.path, groups) else { continue };
        let imported = imports.entry(module).or_default();
        for other in modules.iter().filter(|other| **other != module) {
            if imports_module(&rust.production, other) {
                imported.insert(other);
            }
        }
    }
    let mut offences = Vec::new();
    for module in &modules {
        if let Some(circle) = way(&imports, module, module, &mut BTreeSet::new())
            // It is told at the first of its names.
            && circle.iter().min() == Some(module)
        {
            let circle = circle.join(" imports ");
            offences.push(Offence::new(&format!("{ROOT}{module}"), 0, format!("{module} imports {circle}")));
        }
    }
    offences
}

/// The first folder or file below the root of the crate or below one of these `groups`. `lib` and `main` know every module.
fn module_of<'a>(path: &'a str, groups: &[&str]) -> Option<&'a str> {
    let path = path.strip_prefix(ROOT)?;
    let length = path.split('/').next()?.len();
    let length = if groups.contains(&&path[..length]) { length + 1 + path.split('/').nth(1)?.len() } else { length };
    let module = path[..length].trim_end_matches(".rs");
    (!matches!(module, "lib" | "main")).then_some(module)
}

fn imports_module(code: &str, module: &str) -> bool {
    let (parent, module) = module
        .split_once('/')
        .map_or(("crate::".to_owned(), module), |(group, name)| (format!("crate::{group}::"), name));
    words(code, "crate").any(|start| {
        let Some(path) = code[start..].strip_prefix(&parent) else { return false };
        let one = |path: &str| path.split(|c: char| !(c.is_alphanumeric() || c == '_')).next() == Some(module);
        match path.strip_prefix('{') {
            Some(several) => several[..several.find(';').unwrap_or(several.len())].split([',', ' ']).any(one),
            None => one(path),
        }
    })
}

/// The modules from `from` to `to`, without the first.
fn way<'a>(imports: &Imports<'a>, from: &str, to: &str, seen: &mut BTreeSet<&'a str>) -> Option<Vec<&'a str>> {
    for next in imports.get(from)?.iter().copied() {
        if next == to {
            return Some(vec![next]);
        }
        if seen.insert(next)
            && let Some(mut rest) = way(imports, next, to, seen)
        {
            rest.insert(0, next);
            return Some(rest);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offences(files: &[(&str, &str)]) -> Vec<String> {
        check(&Repository::of(files)).into_iter().map(|offence| offence.message).collect()
    }

    #[test]
    fn a_circle_is_told_once_with_its_way() {
        let files = [
            ("crates/broker/src/net/mod.rs", "use crate::broker::Broker;"),
            ("crates/broker/src/broker.rs", "use crate::clock; use crate::storage::{table, dirs::Key};"),
            ("crates/broker/src/storage/dirs/load.rs", "fn f() { crate::net::check(); }"),
            ("crates/broker/src/clock.rs", ""),
        ];
        assert_eq!(offences(&files), ["broker imports storage imports net imports broker"]);
        assert_eq!(offences(&files[..2]), [""; 0]);
    }

    #[test]
    fn a_folder_hides_no_circle() {
        let through_a_folder = [
            ("crates/broker/src/broker.rs", "use crate::storage::table;"),
            ("crates/broker/src/storage/table.rs", ""),
            ("crates/broker/src/storage/cordon.rs", "use crate::broker::Broker;"),
        ];
        assert_eq!(offences(&through_a_folder), ["broker imports storage imports broker"]);
        let within_a_folder = [
            ("crates/broker/src/storage/table.rs", "use crate::storage::dirs::Key;"),
            ("crates/broker/src/storage/dirs.rs", "use crate::storage::table::Row;"),
        ];
        assert_eq!(offences(&within_a_folder), ["storage/dirs imports storage/table imports storage/dirs"]);
    }

    #[test]
    fn tests_may_import_anybody() {
        let files = [
            ("crates/broker/src/net.rs", "use crate::broker::Broker;"),
            ("crates/broker/src/broker.rs", "#[cfg(test)]\nmod tests { use crate::net::bind; }"),
        ];
        assert_eq!(offences(&files), [""; 0]);
    }
}
