//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use std::num::NonZeroU32;
use std::time::Duration;

use bytes::Bytes;
use stream_security::Secret;
use stream_security::sasl::scram::ScramMechanism;
use stream_types::ErrorCode;
use stream_wire::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResult, ScramCredentialDeletion,
    ScramCredentialUpsertion,
};
use stream_wire::describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResult, UserName,
};
use stream_wire::node_message::MessageKind;

use crate::client::{Client, Target};
use crate::clock::fill_random;
use crate::error::ClientError;

/// Random bytes that make equal passwords look different.
const SALT_BYTES: usize = 32;
/// A shorter salt, which another client chose, is replaced.
const KEPT_SALT_BYTES_MIN: usize = 16;

/// A user who can log in by SCRAM.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScramUser {
    /// The name.
    pub name: String,
    /// Each mechanism's name, with the iterations of its credential.
    pub credentials: Vec<(String, i32)>,
}

impl Client {
    /// The users who have SCRAM credentials, by name; of these names, or all.
    ///
    /// # Errors
    /// Kafka's error, or when no broker answers in time. A name that nobody has is no error.
    pub async fn scram_users(&self, names: Option<&[String]>) -> Result<Vec<ScramUser>, ClientError> {
        let name = |name: &String| UserName { name: name.as_str().into() };
        let request =
            DescribeUserScramCredentialsRequest { users: names.map(|names| names.iter().map(name).collect()) };
        let mut retry = self.retry();
        loop {
            let response = self.call(Target::Any, &request).await?;
            let checked = ClientError::check("users", response.error_code, response.error_message.as_deref());
            let users = match checked {
                Ok(()) => response.results.into_iter().map(described).collect::<Result<Vec<_>, _>>(),
                Err(error) => Err(error),
            };
            match users {
                Ok(users) => {
                    let mut users: Vec<ScramUser> = users.into_iter().flatten().collect();
                    users.sort_by(|left, right| left.name.cmp(&right.name));
                    return Ok(users);
                }
                Err(error) => retry.after(error).await?,
            }
        }
    }

    /// Gives a user credentials, each of a mechanism, a password and its iterations, in place of those that it has for
    /// these mechanisms. No password leaves this machine.
    ///
    /// On hanzo-stream the user keeps its salts. The same password and iterations then give the same credentials, which
    /// closes no connection.
    ///
    /// # Errors
    /// Kafka's error, or when no broker answers in time.
    pub async fn set_scram_credentials(
        &self,
        user: &str,
        credentials: &[(ScramMechanism, &Secret, NonZeroU32)],
    ) -> Result<(), ClientError> {
        let is_hanzo_stream = self.is_hanzo_stream().await?;
        let salts = if is_hanzo_stream { Box::pin(self.scram_salts(user)).await? } else { Vec::new() };

        let mut upsertions = Vec::new();
        for &mechanism in ScramMechanism::ALL {
            // A request may name each mechanism only once, so the last entry counts.
            let Some(&(_, password, iterations)) = credentials.iter().rfind(|it| it.0 == mechanism) else { continue };

            let kept = salts.iter().find(|(code, salt)| *code == mechanism.code() && salt.len() >= KEPT_SALT_BYTES_MIN);
            let salt = kept.map_or_else(random_salt, |(_, salt)| salt.clone());
            let salted_password = mechanism.salted_password(password.as_bytes(), &salt, iterations);
            upsertions.push(ScramCredentialUpsertion {
                name: user.into(),
                mechanism: mechanism.code(),
                iterations: i32::try_from(iterations.get()).unwrap_or(i32::MAX),
                salt: Bytes::from(salt),
                salted_password: Bytes::copy_from_slice(salted_password.as_bytes()),
            });
        }

        // One request, because a user who changes its own password can send no second one. Kafka refuses several changes
        // to one user (DUPLICATE_RESOURCE).
        let per_request = if is_hanzo_stream { ScramMechanism::ALL.len() } else { 1 };
        for chunk in upsertions.chunks(per_request) {
            let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: chunk.to_vec() };
            self.alter_scram(user, request).await?;
        }
        Ok(())
    }

    /// Removes the credentials that a user has of these mechanisms, and returns their mechanisms.
    ///
    /// # Errors
    /// RESOURCE_NOT_FOUND if it has none; Kafka's other errors; when no broker answers in time.
    pub async fn delete_scram_credentials(
        &self,
        user: &str,
        mechanisms: &[ScramMechanism],
    ) -> Result<Vec<ScramMechanism>, ClientError> {
        let mechanisms = distinct(mechanisms);
        let is_absent = |error: &ClientError| error.code() == Some(ErrorCode::ResourceNotFound);

        // First in one request, because a user who deletes itself can send no second one. It fails if any is absent.
        if mechanisms.len() > 1 && self.is_hanzo_stream().await? {
            let deletion =
                |mechanism: &ScramMechanism| ScramCredentialDeletion { name: user.into(), mechanism: mechanism.code() };
            let deletions = mechanisms.iter().map(deletion).collect();
            match self.alter_scram(user, AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() }).await {
                Ok(()) => return Ok(mechanisms),
                Err(error) if is_absent(&error) => {}
                Err(error) => return Err(error),
            }
        }

        let mut deleted = Vec::new();
        let mut absent = None;
        for mechanism in mechanisms {
            match self.delete_scram_credential(user, mechanism).await {
                Ok(()) => deleted.push(mechanism),
                Err(error) if is_absent(&error) => absent = Some(error),
                Err(error) => return Err(error),
            }
        }
        match absent {
            Some(error) if deleted.is_empty() => Err(error),
            _ => Ok(deleted),
        }
    }

    /// Takes a user's credential for a mechanism away.
    ///
    /// # Errors
    /// RESOURCE_NOT_FOUND if there is none; Kafka's other errors; when no broker answers in time.
    pub async fn delete_scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Result<(), ClientError> {
        let deletion = ScramCredentialDeletion { name: user.into(), mechanism: mechanism.code() };
        self.alter_scram(user, AlterUserScramCredentialsRequest { deletions: vec![deletion], upsertions: Vec::new() })
            .await
    }

    async fn is_hanzo_stream(&self) -> Result<bool, ClientError> {
        Ok(self.offered_versions(Target::Any).await?.hanzo_version().is_some())
    }

    /// The salts of a user's stored credentials, each with its mechanism's code. The previous release reports none.
    async fn scram_salts(&self, user: &str) -> Result<Vec<(i8, Vec<u8>)>, ClientError> {
        let mut retry = self.retry();
        loop {
            match self.request_scram_salts(user, retry.left()).await {
                Ok(salts) => return Ok(salts),
                Err(error) if error.code().is_some() && error.is_unknown_node_message() => return Ok(Vec::new()),
                Err(error) => retry.after(error).await?,
            }
        }
    }

    async fn request_scram_salts(&self, user: &str, wait: Duration) -> Result<Vec<(i8, Vec<u8>)>, ClientError> {
        let connection = self.connection(Target::Any, wait).await?;
        let request = Bytes::copy_from_slice(user.as_bytes());
        let content = connection.node_message(MessageKind::ScramSalts, request, self.config().request_timeout).await?;
        serde_json::from_slice(&content)
            .map_err(|_| ClientError::refused(format!("user '{user}'"), ErrorCode::CorruptMessage))
    }

    async fn alter_scram(&self, user: &str, request: AlterUserScramCredentialsRequest) -> Result<(), ClientError> {
        let check = |result: &AlterUserScramCredentialsResult| {
            ClientError::check(format!("user '{user}'"), result.error_code, result.error_message.as_deref())
        };
        let mut retry = self.retry();
        loop {
            let response = self.call(Target::Any, &request).await?;
            match response.results.iter().try_for_each(check) {
                Ok(()) => return Ok(()),
                Err(error) => retry.after(error).await?,
            }
        }
    }
}

fn distinct(mechanisms: &[ScramMechanism]) -> Vec<ScramMechanism> {
    ScramMechanism::ALL.iter().copied().filter(|mechanism| mechanisms.contains(mechanism)).collect()
}

fn random_salt() -> Vec<u8> {
    let mut salt = [0; SALT_BYTES];
    fill_random(&mut salt);
    salt.to_vec()
}

fn described(result: DescribeUserScramCredentialsResult) -> Result<Option<ScramUser>, ClientError> {
    if ErrorCode::from_code(result.error_code) == Some(ErrorCode::ResourceNotFound) {
        return Ok(None);
    }
    ClientError::check(format!("user '{}'", result.user), result.error_code, result.error_message.as_deref())?;
    let name = |code: i8| {
        ScramMechanism::from_code(code)
            .map_or_else(|| format!("mechanism {code}"), |mechanism| mechanism.name().to_owned())
    };
    let credentials = result.credential_infos.iter().map(|info| (name(info.mechanism), info.iterations)).collect();
    Ok(Some(ScramUser { name: result.user.to_string(), credentials }))
}
