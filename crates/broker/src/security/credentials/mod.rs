//! The one place that knows what shows that somebody is a user: passwords from JAAS and from declared users, SCRAM
//! credentials from the metadata, keys that tokens are signed with.
//!
//! SCRAM takes a declared user's password where the metadata has no credential of that user: its salt is made as those of
//! users that do not exist are.

mod overrides;
mod revocation;

use std::collections::{BTreeMap, HashMap};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use stream_admin::problems::TokensSeen;
use stream_codec::stored::metadata::UserScramCredentialRecord;
use stream_config::{ListenerSasl, ServerConfig};
use stream_metadata::MetadataImage;
use stream_security::Secret;
use stream_security::sasl::Mechanism;
use stream_security::sasl::scram::{ITERATIONS_MIN, ScramCredential, ScramMechanism};
use stream_security::sasl::server::{BearerLogin, ScramShape, TokenLogin, Users, made_up_salt};
use stream_types::{Uuid, WallMillis};
use tokio::sync::Semaphore;

use crate::security::bearer_keys::BearerKeys;
use crate::security::delegation_tokens::DelegationTokens;
use crate::stopping::Stopping;

pub(crate) use overrides::{RedundantCredentialsRequest, StoredCredential};
pub(crate) use revocation::strongest_stored;

/// What the broker knows of its users.
#[derive(Debug)]
pub(crate) struct Credentials {
    declared: BTreeMap<String, Secret>,
    /// What SCRAM needs of declared users, for the mechanisms that are enabled.
    derived: HashMap<(ScramMechanism, String), ScramCredential>,
    /// For each declared user, the credentials that were last compared with its password, and whether they are of it.
    compared: Mutex<HashMap<String, Vec<(ScramCredential, bool)>>>,
    salt_key: Secret,
    bearer_keys: BearerKeys,
    /// The numbers of accepted bearer tokens with and without the groups claim.
    with_groups_claim: AtomicU64,
    without_groups_claim: AtomicU64,
    tokens: Arc<DelegationTokens>,
    /// Limits the key derivations of PLAIN logins to half of the CPUs.
    pub(crate) derivations: Arc<Semaphore>,
}

/// The users of one listener, as one login sees them.
#[derive(Debug)]
pub(crate) struct ListenerUsers<'a> {
    credentials: &'a Credentials,
    listener: &'a ListenerSasl,
    image: &'a MetadataImage,
}

impl Credentials {
    /// Those of the configuration. `directory_id` never leaves the broker to somebody unknown, and stays for ever.
    pub(crate) fn new(
        config: &ServerConfig,
        directory_id: Uuid,
        bearer_keys: BearerKeys,
        tokens: &Arc<DelegationTokens>,
    ) -> Credentials {
        let declared = config.declared.users.iter();
        let salt_key = Secret::new(directory_id.0.as_slice());
        Credentials {
            declared: declared.map(|user| (user.name.clone(), user.password.clone())).collect(),
            derived: derive(config, &salt_key),
            compared: Mutex::default(),
            salt_key,
            bearer_keys,
            with_groups_claim: AtomicU64::new(0),
            without_groups_claim: AtomicU64::new(0),
            tokens: Arc::clone(tokens),
            derivations: Arc::new(Semaphore::new(
                std::thread::available_parallelism().map_or(1, usize::from).div_ceil(2),
            )),
        }
    }

    /// Refreshes the keys of identity providers until the broker stops.
    pub(crate) fn start(&self, stopping: &Stopping) {
        self.bearer_keys.start(stopping);
    }

    /// The signing keys of identity providers.
    pub(crate) fn bearer_keys(&self) -> &BearerKeys {
        &self.bearer_keys
    }

    /// Counts an accepted bearer token.
    pub(crate) fn count_token(&self, login: &BearerLogin) {
        let count = if login.has_groups_claim { &self.with_groups_claim } else { &self.without_groups_claim };
        count.fetch_add(1, Ordering::Relaxed);
    }

    /// The bearer tokens that all listeners and single sign-on have accepted.
    pub(crate) fn tokens_seen(&self, config: &ServerConfig) -> TokensSeen {
        TokensSeen {
            broker: config.node_id.get(),
            claim: config.groups_claim().map(str::to_owned),
            with_claim: self.with_groups_claim.load(Ordering::Relaxed),
            without_claim: self.without_groups_claim.load(Ordering::Relaxed),
        }
    }

    /// What the salts of users that do not exist are made from.
    pub(crate) fn salt_key(&self) -> &Secret {
        &self.salt_key
    }

    /// The users whose passwords are in the configuration, sorted.
    pub(crate) fn declared_users(&self) -> Vec<String> {
        self.declared.keys().cloned().collect()
    }

    /// The users of a listener.
    pub(crate) fn users<'a>(&'a self, listener: &'a ListenerSasl, image: &'a MetadataImage) -> ListenerUsers<'a> {
        ListenerUsers { credentials: self, listener, image }
    }
}

/// Derives the credentials of declared users before any listener accepts. Deriving one during a login would take milliseconds,
/// and so reveal that the user exists.
fn derive(config: &ServerConfig, salt_key: &Secret) -> HashMap<(ScramMechanism, String), ScramCredential> {
    let iterations = NonZeroU32::new(ITERATIONS_MIN).expect("the minimum is positive");
    let mut derived = HashMap::new();
    for &mechanism in ScramMechanism::ALL.iter() {
        if config.sasl.listeners.values().all(|sasl| sasl.mechanism(Mechanism::Scram(mechanism)).is_none()) {
            continue;
        }
        for user in &config.declared.users {
            let salt = made_up_salt(mechanism, &user.name, salt_key);
            let salted = mechanism.salted_password(user.password.as_bytes(), &salt, iterations);
            derived.insert((mechanism, user.name.clone()), mechanism.credential(&salted, &salt, ITERATIONS_MIN));
        }
    }
    derived
}

fn stored(record: &UserScramCredentialRecord) -> ScramCredential {
    ScramCredential {
        salt: record.salt.to_vec(),
        stored_key: Secret::new(record.stored_key.to_vec()),
        server_key: Secret::new(record.server_key.to_vec()),
        iterations: u32::try_from(record.iterations).unwrap_or(0),
    }
}

impl Users for ListenerUsers<'_> {
    fn password(&self, user: &str) -> Option<Secret> {
        let of_listener = self.listener.mechanism(Mechanism::Plain).and_then(|plain| plain.users.get(user));
        of_listener.or_else(|| self.credentials.declared.get(user)).cloned()
    }

    fn password_as_java(&self, user: &str) -> Option<Secret> {
        self.listener.mechanism(Mechanism::Plain)?.users_as_java.get(user).cloned()
    }

    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramCredential> {
        let Some(record) = self.image.security().scram.get(&(user.to_owned(), mechanism.code())) else {
            return self.credentials.derived.get(&(mechanism, user.to_owned())).cloned();
        };
        Some(stored(record))
    }

    fn scram_shape(&self, mechanism: ScramMechanism, name: &str) -> ScramShape {
        let first_from = |name: &str| {
            let stored = self.image.security().scram.iter_from(&(name.to_owned(), i8::MIN));
            let next = stored
                .map(|((user, code), record)| (user, *code, record))
                .find(|(_, code, _)| *code == mechanism.code());
            let declared = self.credentials.declared.range(name.to_owned()..).next();
            match next {
                Some((user, _, record)) if declared.is_none_or(|(declared, _)| user <= declared) => {
                    Some(ScramShape::of(&record.salt, u32::try_from(record.iterations).unwrap_or(ITERATIONS_MIN)))
                }
                _ => declared.map(|_| ScramShape::USUAL),
            }
        };
        // The first user is the neighbour of the last.
        first_from(name).or_else(|| first_from("")).unwrap_or(ScramShape::USUAL)
    }

    fn delegation_token(&self, mechanism: ScramMechanism, token_id: &str) -> Option<TokenLogin> {
        self.credentials.tokens.login(self.image, mechanism, token_id, &self.credentials.salt_key)
    }

    fn bearer(&self, token: &str, now: WallMillis) -> Result<BearerLogin, String> {
        let Some(bearer) = &self.listener.bearer else { return Err("the listener does not accept tokens".to_owned()) };
        let keys = self.credentials.bearer_keys.of(&bearer.keys_url);
        bearer.policy.check(token, &keys, now).inspect(|login| self.credentials.count_token(login)).map_err(|error| {
            if error.may_have_old_keys() {
                self.credentials.bearer_keys.ask_again(&bearer.keys_url);
            }
            error.to_string()
        })
    }
}
