//! Read access through references: a client that may read a schema needs every schema that it refers to.

use std::collections::BTreeSet;

use super::{Registry, Request, Subject};

impl Registry {
    /// Whether `request` fetches or looks up a schema that a readable subject refers to, directly or through other schemas.
    /// Soft-deleted versions count, because records still use them.
    #[must_use]
    pub fn reads_reference(&self, request: &Request, is_readable: impl Fn(&Subject) -> bool) -> bool {
        let (wanted, number) = match request {
            Request::Version { subject, version, deleted, .. } => match self.version(subject, *version, *deleted) {
                Ok((number, _)) => (subject, Some(number)),
                Err(_) => return false,
            },
            // Serializers look up the versions of their imports.
            Request::Lookup { subject, .. } => (subject, None),
            _ => return false,
        };
        let mut pending: Vec<(Subject, i32)> = Vec::new();
        for (subject, versions) in self.subjects.iter().filter(|(subject, _)| is_readable(subject)) {
            pending.extend(versions.values().map(|version| (subject.clone(), version.id)));
        }
        let mut visited = BTreeSet::new();
        while let Some((from, id)) = pending.pop() {
            let Some(stored) = self.stored(from.context(), id) else { continue };
            for reference in &stored.references {
                let Ok((subject, found, version)) = self.referred(&from, reference) else { continue };
                if subject == *wanted && number.is_none_or(|number| number == found) {
                    return true;
                }
                if visited.insert((subject.clone(), found)) {
                    pending.push((subject, version.id));
                }
            }
        }
        false
    }
}
