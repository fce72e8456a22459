//! The server's side of an exchange: one [`Exchange`] from the first message to success or failure.
//!
//! - Every message is answered by [`Step`]; after [`Step::Done`] and [`Step::Refused`] nothing more is taken.
//! - A user that does not exist costs the same work and gets the same answers as one whose password is wrong.
//! - Nothing that a client sends panics, and no refusal shows a secret.

mod oauthbearer;
mod password;
mod plain;
mod scram;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use stream_types::WallMillis;

use super::Mechanism;
use super::scram::{ITERATIONS_MIN, NONCE_BYTES, ScramCredential, ScramMechanism};
use crate::principal::Principal;
use crate::secret::Secret;

pub use password::{VerifiedPasswords, check_password, is_credential_of};
pub use scram::made_up_salt;

/// What an exchange may ask about users.
pub trait Users {
    /// The password of a user of PLAIN.
    fn password(&self, user: &str) -> Option<Secret>;

    /// The same password as Java reads it from a file in UTF-8, where that is another one: each byte as one character.
    fn password_as_java(&self, _user: &str) -> Option<Secret> {
        None
    }

    /// What SCRAM knows of a user.
    fn scram(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramCredential>;

    /// What the credential of a user that does not exist is to look like: one who might be `name`'s neighbour.
    fn scram_shape(&self, mechanism: ScramMechanism, name: &str) -> ScramShape;

    /// What SCRAM knows of a delegation token (KIP-48), by its id.
    fn delegation_token(&self, mechanism: ScramMechanism, token_id: &str) -> Option<TokenLogin>;

    /// Whom a signed token is about.
    ///
    /// # Errors
    /// Why it is refused, for the log.
    fn bearer(&self, token: &str, now: WallMillis) -> Result<BearerLogin, String>;
}

/// What the first answer of SCRAM shows of a credential.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScramShape {
    /// Length of the salt (bytes).
    pub salt_bytes: usize,
    /// The rounds of PBKDF2.
    pub iterations: u32,
    /// Whether the salt is a number in base 36, as Kafka's tools write it.
    pub is_base_36: bool,
}

impl ScramShape {
    /// That of the credentials that this broker derives.
    pub const USUAL: ScramShape = ScramShape { salt_bytes: 26, iterations: ITERATIONS_MIN, is_base_36: false };

    /// That of a stored credential.
    pub fn of(salt: &[u8], iterations: u32) -> ScramShape {
        let is_base_36 = salt.iter().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase());
        ScramShape { salt_bytes: salt.len(), iterations, is_base_36: is_base_36 && (20..=26).contains(&salt.len()) }
    }
}

/// A delegation token as somebody logs in with it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenLogin {
    /// What the proof is checked by.
    pub credential: ScramCredential,
    /// Who the token speaks for.
    pub owner: String,
    /// When it ends.
    pub expires: WallMillis,
}

/// Whom a signed token is about.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BearerLogin {
    /// The user.
    pub user: String,
    /// Its groups, if the listener reads them.
    pub groups: Option<Vec<String>>,
    /// Whether the token has the groups claim, even an empty one.
    pub has_groups_claim: bool,
    /// When the token ends.
    pub expires: WallMillis,
}

/// What one step of an exchange may use.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// Who there is.
    pub users: &'a dyn Users,
    /// Fresh random bytes.
    pub nonce: [u8; NONCE_BYTES],
    /// What the salts of users that do not exist are made from; the same for ever, and known to nobody else.
    pub salt_key: &'a Secret,
    /// The time.
    pub now: WallMillis,
}

impl std::fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context").field("now", &self.now).finish_non_exhaustive()
    }
}

/// Who somebody turned out to be.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Login {
    /// The user.
    pub user: String,
    /// As [`BearerLogin::groups`].
    pub groups: Option<Vec<String>>,
    /// When what was shown stops to be valid.
    pub expires: Option<WallMillis>,
    /// What verified it. `None` for a bearer token or a configured password, which no change of the metadata revokes.
    pub credential: Option<Arc<LoginCredential>>,
}

/// The credential that verified a login, and with which the session ends.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LoginCredential {
    /// The user's SCRAM credential, which may also have verified a plain password.
    Scram(ScramMechanism, ScramCredential),
    /// The delegation token with this id.
    DelegationToken(String),
}

impl Login {
    fn by_password(user: &str, credential: Option<LoginCredential>) -> Login {
        Login { user: user.to_owned(), groups: None, expires: None, credential: credential.map(Arc::new) }
    }
}

/// Why somebody is turned away.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// What the client is told; none for no more than that its credentials are invalid.
    pub answer: Option<String>,
    /// What the log says.
    pub reason: String,
    /// Who they said they are.
    pub user: Option<String>,
}

/// What follows from a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// This is to be sent, and another message is to come.
    Continue(Vec<u8>),
    /// It is them; this is to be sent.
    Done(Login, Vec<u8>),
    /// It is not.
    Refused(Refusal),
}

/// One exchange.
#[derive(Debug)]
pub struct Exchange {
    mechanism: Mechanism,
    state: State,
}

#[derive(Debug)]
enum State {
    /// With the mechanisms whose credentials also verify a password.
    Plain(Vec<ScramMechanism>),
    Scram(scram::Scram),
    OAuthBearer(oauthbearer::OAuthBearer),
    Over,
}

impl Exchange {
    /// Waits for the first message.
    pub fn begin(mechanism: Mechanism) -> Exchange {
        let state = match mechanism {
            Mechanism::Plain => State::Plain(Vec::new()),
            Mechanism::Scram(mechanism) => State::Scram(scram::Scram::begin(mechanism)),
            Mechanism::OAuthBearer => State::OAuthBearer(oauthbearer::OAuthBearer::default()),
        };
        Exchange { mechanism, state }
    }

    /// PLAIN that also admits the users of these SCRAM mechanisms. Its step derives keys, which takes milliseconds.
    pub fn plain_with_scram(scram: Vec<ScramMechanism>) -> Exchange {
        Exchange { mechanism: Mechanism::Plain, state: State::Plain(scram) }
    }

    /// How it is done.
    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Takes a message of the client.
    pub fn step(&mut self, message: &[u8], context: &Context<'_>) -> Step {
        let step = match &mut self.state {
            State::Plain(scram) => plain::check(message, scram, context),
            State::Scram(scram) => scram.step(message, context),
            State::OAuthBearer(bearer) => bearer.step(message, context),
            State::Over => Err(Refusal::malformed("a message after the end of the exchange")),
        };
        match step.and_then(named) {
            Ok(step) => {
                if !matches!(step, Step::Continue(_)) {
                    self.state = State::Over;
                }
                step
            }
            Err(refusal) => {
                self.state = State::Over;
                Step::Refused(refusal)
            }
        }
    }
}

/// Lets nobody in by the name of those who did not say who they are: what they may do is for others to decide.
fn named(step: Step) -> Result<Step, Refusal> {
    match step {
        Step::Done(login, _) if login.user == Principal::ANONYMOUS => {
            Err(Refusal::credentials(&login.user, "this user name is not allowed"))
        }
        step => Ok(step),
    }
}

impl Refusal {
    /// A message that is not what the mechanism says.
    fn malformed(reason: impl Into<String>) -> Refusal {
        Refusal { answer: None, reason: reason.into(), user: None }
    }

    /// Credentials that are wrong, which is all that the client learns.
    fn credentials(user: &str, reason: &str) -> Refusal {
        Refusal { answer: None, reason: reason.to_owned(), user: Some(user.to_owned()) }
    }

    /// A refusal with a sentence of Kafka's that clients show.
    fn told(user: Option<&str>, answer: String) -> Refusal {
        Refusal { reason: answer.clone(), answer: Some(answer), user: user.map(str::to_owned) }
    }
}

/// What Kafka says to somebody who asks to be another than the one whose credentials they show.
const OTHER_AUTHORIZATION_ID: &str =
    "Authentication failed: Client requested an authorization id that is different from username";
