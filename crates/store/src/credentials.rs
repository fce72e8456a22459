//! How the client authenticates, and the variables of the environment that say so.
//!
//! Missing keys are an error. The library would use a developer's login instead, or contact a metadata service.

use std::fmt;
use std::io;
use std::path::Path;

use object_store::azure::AzureAccessKey;
use object_store::gcp::ServiceAccountKey;
use stream_types::text;

use crate::config::Provider;

const AZURE_ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT_NAME";
const AZURE_KEY: &str = "AZURE_STORAGE_ACCOUNT_KEY";
const GOOGLE_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const GOOGLE_KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";

/// How requests to a bucket are signed.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// Only directories can be used.
    None,
    /// For S3. Each is printable ASCII, because it becomes part of a header.
    Keys {
        /// `AWS_ACCESS_KEY_ID`
        access_key_id: String,
        /// `AWS_SECRET_ACCESS_KEY`
        secret_access_key: String,
        /// `AWS_SESSION_TOKEN`
        session_token: Option<String>,
    },
    /// For Azure.
    Account {
        /// The storage account.
        name: String,
        /// Without it, as [`Credentials::Platform`].
        key: Option<String>,
    },
    /// For Google: the JSON of its key.
    ServiceAccount(String),
    /// The identity of the workload or the machine. Only this contacts a metadata service.
    Platform,
}

/// Why the environment has no usable credentials. No variant has a secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CredentialsError {
    /// A variable that is not set, and what to set.
    Missing(&'static str, String),
    /// A variable, and what is wrong with it.
    Invalid(&'static str, String),
}

struct Variables<'a> {
    provider: Provider,
    get: &'a dyn Fn(&str) -> Option<String>,
}

impl Credentials {
    /// `is_platform` is `hanzo.store.credentials=platform`.
    ///
    /// # Errors
    /// When a variable that the provider needs is missing or invalid.
    pub fn read(
        provider: Provider,
        is_platform: bool,
        variable: &dyn Fn(&str) -> Option<String>,
        read_file: impl Fn(&Path) -> io::Result<String>,
    ) -> Result<Credentials, CredentialsError> {
        let variables = Variables { provider, get: variable };
        match provider {
            Provider::Azure => variables.account(is_platform),
            _ if is_platform => Ok(Credentials::Platform),
            Provider::Google => variables.service_account(read_file),
            Provider::S3 => Ok(Credentials::Keys {
                access_key_id: variables.required("AWS_ACCESS_KEY_ID")?,
                secret_access_key: variables.required("AWS_SECRET_ACCESS_KEY")?,
                session_token: variables.printable("AWS_SESSION_TOKEN")?,
            }),
        }
    }

    pub(crate) fn is_platform(&self) -> bool {
        matches!(self, Credentials::Platform | Credentials::Account { key: None, .. })
    }
}

impl Variables<'_> {
    fn account(&self, is_platform: bool) -> Result<Credentials, CredentialsError> {
        let name = self.required(AZURE_ACCOUNT)?;
        // It becomes part of a host name.
        if !name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit()) {
            return Err(invalid(AZURE_ACCOUNT, "a storage account's name has only lower-case letters and digits"));
        }
        if is_platform {
            return Ok(Credentials::Account { name, key: None });
        }

        let key = self.required(AZURE_KEY)?;
        AzureAccessKey::try_new(&key)
            .map_err(|_| invalid(AZURE_KEY, "give an access key of the account, in Base64"))?;
        Ok(Credentials::Account { name, key: Some(key) })
    }

    fn service_account(
        &self,
        read_file: impl Fn(&Path) -> io::Result<String>,
    ) -> Result<Credentials, CredentialsError> {
        let (name, text) = match (self.text(GOOGLE_KEY), self.text(GOOGLE_KEY_FILE)) {
            (Some(text), _) => (GOOGLE_KEY, text),
            (None, Some(path)) => {
                let unreadable = |error| invalid(GOOGLE_KEY_FILE, &format!("its file cannot be read: {error}"));
                (GOOGLE_KEY_FILE, read_file(Path::new(&path)).map_err(unreadable)?)
            }
            (None, None) => return Err(self.missing(GOOGLE_KEY_FILE)),
        };

        // The variable may come from a Kubernetes secret that was made from a file, with its byte order mark.
        let text = text::decode(text.as_bytes()).unwrap_or_default();
        let json: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        let fields = ["private_key", "private_key_id", "client_email"].map(|field| json[field].as_str());
        match fields {
            // Only these, because others would make the library change the endpoint, or send no token.
            [Some(key), Some(id), Some(email)] if ServiceAccountKey::from_pem(key.as_bytes()).is_ok() => {
                let json = serde_json::json!({"private_key": key, "private_key_id": id, "client_email": email});
                Ok(Credentials::ServiceAccount(json.to_string()))
            }
            _ => Err(invalid(name, "it is not the JSON key of a service account")),
        }
    }

    /// A Kubernetes secret that was made from a file ends with a line feed.
    fn text(&self, name: &str) -> Option<String> {
        (self.get)(name).map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
    }

    fn printable(&self, name: &'static str) -> Result<Option<String>, CredentialsError> {
        let text = self.text(name);
        if text.as_ref().is_some_and(|text| !text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ')) {
            return Err(invalid(name, "its value has characters that are not printable ASCII"));
        }
        Ok(text)
    }

    fn required(&self, name: &'static str) -> Result<String, CredentialsError> {
        self.printable(name)?.ok_or_else(|| self.missing(name))
    }

    fn missing(&self, name: &'static str) -> CredentialsError {
        const PLATFORM: &str = "hanzo.store.credentials=platform";
        let needs = match self.provider {
            Provider::S3 => format!(
                "an s3:// store needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment, or {PLATFORM} \
                 for a web identity or an instance role"
            ),
            Provider::Azure => format!(
                "an az:// store needs {AZURE_ACCOUNT} in the environment, and either {AZURE_KEY}, or {PLATFORM} for a \
                 workload or managed identity"
            ),
            Provider::Google => format!(
                "a gs:// store needs a service account's key, as a file in {GOOGLE_KEY_FILE} or as text in \
                 {GOOGLE_KEY}, or {PLATFORM} for the identity of the workload or the machine"
            ),
        };
        CredentialsError::Missing(name, needs)
    }
}

fn invalid(name: &'static str, problem: &str) -> CredentialsError {
    CredentialsError::Invalid(name, problem.to_owned())
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Credentials::None => "None",
            _ if self.is_platform() => "Platform",
            _ => "Keys",
        })
    }
}
