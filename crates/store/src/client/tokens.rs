//! Credentials that a service of the platform issues for a limited time.
//!
//! The library renews one some minutes before it expires, and fails every request if that renewal fails. Its errors
//! also look like those of the store.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use object_store::CredentialProvider;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::failure;
use crate::error::TokenError;

/// The library returns a cached credential only while it is valid for longer than this: four minutes for Google, and
/// five for the others.
const MARGIN: Duration = Duration::from_secs(240);
/// While the last credential is still good, requests wait no longer for a renewal.
const RENEWAL_WAIT_MAX: Duration = Duration::from_secs(3);
/// And after a failure, they do not try one for so long.
const RENEWAL_BACKOFF: Duration = Duration::from_secs(5);

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

struct Tokens<T> {
    /// Its name in a message.
    service: &'static str,
    library: Provider<T>,
    last: Mutex<Option<Issued<T>>>,
}

struct Issued<T> {
    credential: Arc<T>,
    /// When the library last returned it.
    confirmed_at: Instant,
    failed_at: Option<Instant>,
}

/// Without a `service`, the credentials come from keys, and `library` stays as it is.
pub(super) fn issued_by<T: Send + Sync + 'static>(service: Option<&'static str>, library: Provider<T>) -> Provider<T> {
    match service {
        Some(service) => Arc::new(Tokens { service, library, last: Mutex::new(None) }),
        None => library,
    }
}

#[async_trait]
impl<T: Send + Sync> CredentialProvider for Tokens<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let Some((last, is_backing_off)) = self.still_valid() else { return self.renew().await };
        if is_backing_off {
            return Ok(last);
        }

        let reason = match timeout(RENEWAL_WAIT_MAX, self.renew()).await {
            Ok(Ok(credential)) => return Ok(credential),
            Ok(Err(error)) => std::error::Error::source(&error).map_or_else(String::new, ToString::to_string),
            Err(_) => format!("{} does not respond", self.service),
        };

        let earlier_failure = self.last.lock().as_mut().and_then(|last| last.failed_at.replace(Instant::now()));
        if earlier_failure.is_none() {
            tracing::warn!("the object store's credentials expire in a few minutes, and cannot be renewed: {reason}");
        }
        Ok(last)
    }
}

impl<T> Tokens<T> {
    /// The last credential, and whether its renewal has just failed.
    fn still_valid(&self) -> Option<(Arc<T>, bool)> {
        let last = self.last.lock();
        let last = last.as_ref().filter(|last| last.confirmed_at.elapsed() < MARGIN)?;
        Some((Arc::clone(&last.credential), last.failed_at.is_some_and(|at| at.elapsed() < RENEWAL_BACKOFF)))
    }

    async fn renew(&self) -> object_store::Result<Arc<T>> {
        let confirmed_at = Instant::now();
        let issued = self.library.get_credential().await;
        let credential = issued.map_err(|error| failure(TokenError::new(self.service, &error)))?;

        *self.last.lock() = Some(Issued { credential: Arc::clone(&credential), confirmed_at, failed_at: None });
        Ok(credential)
    }
}

impl<T> fmt::Debug for Tokens<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.service)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[derive(Debug, Default)]
    struct FailsAfterOne(AtomicBool);

    #[async_trait]
    impl CredentialProvider for FailsAfterOne {
        type Credential = u8;

        async fn get_credential(&self) -> object_store::Result<Arc<u8>> {
            if self.0.swap(true, Ordering::Relaxed) { Err(failure("status code: 503")) } else { Ok(Arc::new(7)) }
        }
    }

    #[tokio::test]
    async fn the_last_credential_is_used_only_within_the_margin() {
        let tokens = Tokens { service: "STS", library: Arc::new(FailsAfterOne::default()), last: Mutex::new(None) };
        for _ in 0..3 {
            assert_eq!(*tokens.get_credential().await.expect("it is valid"), 7);
        }

        tokens.last.lock().as_mut().expect("it was issued").confirmed_at -= MARGIN;
        let error = tokens.get_credential().await.expect_err("it may have expired");
        assert!(error.to_string().ends_with("STS has issued no credentials (HTTP 503)"), "{error}");
    }
}
