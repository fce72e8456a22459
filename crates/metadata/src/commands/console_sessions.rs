//! Console sessions, kept in the metadata so that every broker accepts a login and none accepts it after the logout.
//!
//! - A session's id is a hash of its cookie, so the metadata log holds nothing to log in with.
//! - Renewing never brings back a session that has ended.
//! - A login removes expired sessions, and those that exceed the limits, least recently used first.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use stream_codec::stored::metadata::{ConsoleSessionRecord, RemoveConsoleSessionRecord};
use stream_types::Now;

use super::{ApiError, Controller, Decision};
use crate::record::MetadataRecord;

/// Sessions of the whole cluster.
pub const CONSOLE_SESSIONS_MAX: usize = 1_000;
/// Sessions of one user, so that a script that logs in repeatedly does not log out everybody else.
const SESSIONS_PER_USER_MAX: usize = 100;

/// A login to the console. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConsoleSession {
    /// The user, as `User:name`, or in a form that also has its groups.
    pub principal: String,
    /// Covers the user's credentials at login; it is keyed by the cookie.
    pub credential_digest: String,
    /// When it expires unless it is used.
    pub idle_expiry: i64,
    /// When it expires in any case.
    pub max_expiry: i64,
}

/// A change to the session with this id.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum AlterConsoleSession {
    Create { id: String, session: ConsoleSession },
    Renew { id: String, idle_expiry: i64 },
    End { id: String },
}

impl ConsoleSession {
    /// Whether either expiry has passed.
    pub fn is_expired(&self, now_ms: i64) -> bool {
        now_ms >= self.idle_expiry.min(self.max_expiry)
    }

    pub(crate) fn of(record: &ConsoleSessionRecord) -> ConsoleSession {
        ConsoleSession {
            principal: record.principal.to_string(),
            credential_digest: record.credential_digest.to_string(),
            idle_expiry: record.idle_expiry,
            max_expiry: record.max_expiry,
        }
    }

    pub(crate) fn to_record(&self, id: &str) -> MetadataRecord {
        let record = ConsoleSessionRecord {
            id: id.into(),
            principal: self.principal.as_str().into(),
            credential_digest: self.credential_digest.as_str().into(),
            idle_expiry: self.idle_expiry,
            max_expiry: self.max_expiry,
        };
        record.into()
    }
}

impl Controller {
    /// Creates, renews or ends a session. Renewing or ending an unknown one does nothing.
    pub fn alter_console_session(&self, now: Now, command: &AlterConsoleSession) -> Decision<Result<(), ApiError>> {
        let sessions = &self.image.security().console_sessions;
        let records = match command {
            AlterConsoleSession::Create { id, session } => {
                let evicted = self.sessions_to_evict(now, &session.principal);
                evicted.into_iter().map(removal).chain([session.to_record(id)]).collect()
            }
            AlterConsoleSession::Renew { id, idle_expiry } => {
                let known = sessions.get(id).filter(|session| session.idle_expiry < *idle_expiry);
                let renewed = known.map(|session| ConsoleSession { idle_expiry: *idle_expiry, ..session.clone() });
                renewed.iter().map(|session| session.to_record(id)).collect()
            }
            AlterConsoleSession::End { id } => sessions.contains_key(id).then(|| removal(id)).into_iter().collect(),
        };
        Decision { records, reply: Ok(()) }
    }

    /// Ends the sessions of these principals. Their digests alone would fit again if the old credential came back.
    pub(super) fn removals_of_sessions(&self, principals: &HashSet<String>) -> Vec<MetadataRecord> {
        let sessions = self.image.security().console_sessions.iter();
        sessions.filter(|(_, session)| principals.contains(&session.principal)).map(|(id, _)| removal(id)).collect()
    }

    /// The ids that have to go before `principal` gets another session.
    fn sessions_to_evict(&self, now: Now, principal: &str) -> Vec<&str> {
        let mut sessions: Vec<_> = self.image.security().console_sessions.iter().collect();
        sessions.sort_by_key(|(_, session)| std::cmp::Reverse(session.idle_expiry));
        let (mut kept, mut kept_of_user, mut evicted) = (1, 1, Vec::new());
        for (id, session) in sessions {
            let is_own = session.principal == principal;
            let is_excess = kept >= CONSOLE_SESSIONS_MAX || is_own && kept_of_user >= SESSIONS_PER_USER_MAX;
            if is_excess || session.is_expired(now.wall.0) {
                evicted.push(id.as_str());
            } else {
                kept += 1;
                kept_of_user += usize::from(is_own);
            }
        }
        evicted
    }
}

fn removal(id: &str) -> MetadataRecord {
    RemoveConsoleSessionRecord { id: id.into() }.into()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use stream_types::{NodeId, WallMillis};

    use super::*;
    use crate::config_def::StaticConfig;
    use crate::features::bootstrap_records;
    use crate::image::MetadataImage;
    use crate::record::{decode_entry, encode_entry};

    fn upgraded() -> MetadataImage {
        let mut image = MetadataImage::empty("c");
        image.replay_all(&bootstrap_records()).unwrap();
        image
    }

    fn apply(image: &mut MetadataImage, now_ms: i64, command: &AlterConsoleSession) -> Result<(), ApiError> {
        let config = Arc::new(StaticConfig::new(NodeId(1), BTreeMap::new()));
        let now = Now { wall: WallMillis(now_ms), ..Now::default() };
        let decision = Controller::new(Arc::new(image.clone()), config).alter_console_session(now, command);
        image.replay_all(&decode_entry(encode_entry(&decision.records).unwrap()).unwrap()).unwrap();
        decision.reply
    }

    fn create(id: &str, user: &str, idle_expiry: i64) -> AlterConsoleSession {
        let (principal, credential_digest) = (format!("User:{user}"), "digest".to_owned());
        let session = ConsoleSession { principal, credential_digest, idle_expiry, max_expiry: 10_000 };
        AlterConsoleSession::Create { id: id.to_owned(), session }
    }

    fn ids(image: &MetadataImage) -> Vec<&str> {
        image.security().console_sessions.keys().map(String::as_str).collect()
    }

    #[test]
    fn a_late_renewal_does_not_undo_a_logout() {
        let mut image = upgraded();
        let renew = |idle_expiry| AlterConsoleSession::Renew { id: "a".to_owned(), idle_expiry };
        for command in [create("a", "ada", 100), renew(200), renew(150)] {
            apply(&mut image, 0, &command).unwrap();
        }
        assert_eq!(image.security().console_sessions["a"].idle_expiry, 200);
        for command in [AlterConsoleSession::End { id: "a".to_owned() }, renew(300)] {
            apply(&mut image, 0, &command).unwrap();
        }
        assert!(ids(&image).is_empty());
    }

    #[test]
    fn a_login_evicts_expired_sessions_and_the_oldest_of_its_own_user() {
        let mut image = upgraded();
        apply(&mut image, 0, &create("expired", "bob", 5)).unwrap();
        apply(&mut image, 0, &create("bob", "bob", 50)).unwrap();
        for n in 0..=i64::try_from(SESSIONS_PER_USER_MAX).unwrap() {
            apply(&mut image, 10, &create(&format!("ada-{n}"), "ada", 100 + n)).unwrap();
        }
        let ids = ids(&image);
        assert_eq!(ids.len(), SESSIONS_PER_USER_MAX + 1);
        assert!(ids.contains(&"bob") && !ids.contains(&"expired") && !ids.contains(&"ada-0"), "{ids:?}");
    }

    #[test]
    fn sessions_survive_a_snapshot_but_not_a_restore() {
        let mut image = upgraded();
        apply(&mut image, 0, &create("a", "ada", 100)).unwrap();
        let mut copy = MetadataImage::empty("c");
        copy.replay_all(&image.to_records()).unwrap();
        assert_eq!(copy.security(), image.security());
        assert!(ids(&crate::restore::skip_ahead(&image, WallMillis(1), 0).unwrap()).is_empty());
    }
}
