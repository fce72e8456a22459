//! Changes of ACLs, users and quotas.
//!
//! A password is typed on the preview page, in the last step, so that no page has to carry it along.

use std::fmt;

use maud::{Html, html};
use zeroize::Zeroizing;

use super::{Form, Inputs, acls, optional, required};
use crate::Asked;
use crate::address::path;
use crate::api::{CONFIRM, EXECUTE, Parameter, Route};
use crate::fields::Fields;

/// The name of a quota's default entity, as in a catalog.
pub const DEFAULT_ENTITY: &str = "<default>";

/// A change of ACLs, users or quotas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AccessChange {
    /// Adds ACLs for one principal, on at least one resource.
    AddAcls(Vec<AclFields>),
    /// Removes exactly these ACLs.
    RemoveAcls(Vec<AclFields>),
    /// Stores SCRAM credentials.
    SetPassword {
        /// The user's name.
        user: String,
        /// A preview needs none.
        password: Password,
        /// Whether the user is created; otherwise it must exist.
        is_new: bool,
    },
    /// Deletes the SCRAM credentials of this user.
    DeleteUser(String),
    /// Sets or removes a quota.
    Quota {
        /// Entity types with their names; none for the default.
        entity: Vec<(String, Option<String>)>,
        /// Such as `producer_byte_rate`.
        key: String,
        /// As typed; none removes the quota.
        limit: Option<String>,
    },
}

/// One ACL for each operation, as typed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclFields {
    /// `User:alice`
    pub principal: String,
    /// `allow` or `deny`.
    pub permission: String,
    /// Such as `read`.
    pub operations: Vec<String>,
    /// Such as `topic`.
    pub resource_type: String,
    /// The resource's name or prefix.
    pub name: String,
    /// `literal` or `prefixed`.
    pub pattern: String,
    /// An IP address, or `*`.
    pub host: String,
}

/// A password, which is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(pub Zeroizing<String>);

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

const ACL: &[Parameter] = &[
    ("principal", "string", "Such as `User:alice`, `Group:sre`, or `User:*`."),
    (
        "preset",
        "string",
        "Instead of `operations` and `type`: `producer`, `consumer`, `viewer` or `operator`, on the topics in `name`.",
    ),
    ("group", "string", "With a preset: the consumer group, or with `prefixed` its prefix."),
    ("permission", "string", "`allow` (the default) or `deny`."),
    ("operations", "array", "Such as `read`, `write` or `all`; each is one ACL."),
    ("type", "string", "The resource type, such as `topic` (the default), `group` or `cluster`."),
    ("name", "string", "The resource's name or prefix; `*` for all."),
    ("pattern", "string", "`literal` (the default) or `prefixed`."),
    ("host", "string", "The client's IP address; by default any."),
    CONFIRM,
    EXECUTE,
];
const USER: Parameter = ("user", "string", "The user's name.");
const PASSWORD: Parameter = ("password", "string", "Needed only with `execute`.");
const QUOTA_USER: Parameter = ("user", "string", "A user's name, or `<default>`.");
const CLIENT_ID: Parameter = ("client_id", "string", "A client id, or `<default>`.");
const IP: Parameter = ("ip", "string", "An IP address, or `<default>`; not with `user` or `client_id`.");
const KEY: Parameter = ("key", "string", "The quota, such as `producer_byte_rate`.");
const LIMIT: Parameter = ("limit", "string", "A number, or for a byte rate a size such as 10MB.");

pub(super) const ROUTES: &[Route] = &[
    Route::change("addAcls", "/access/acls/add", "Adds ACLs.", ACL),
    Route::change("removeAcls", "/access/acls/remove", "Removes exactly these ACLs.", ACL),
    Route::change("createUser", "/access/users/create", "Creates a SCRAM user.", &[USER, PASSWORD, EXECUTE]),
    Route::change(
        "changePassword",
        "/access/users/password",
        "Changes a SCRAM user's password.",
        &[USER, PASSWORD, EXECUTE],
    ),
    Route::change(
        "deleteUser",
        "/access/users/delete",
        "Deletes a SCRAM user, and keeps its ACLs.",
        &[USER, CONFIRM, EXECUTE],
    ),
    Route::change("setQuota", "/access/quotas/set", "Sets a quota.", &[QUOTA_USER, CLIENT_ID, IP, KEY, LIMIT, EXECUTE]),
    Route::change(
        "removeQuota",
        "/access/quotas/remove",
        "Removes a quota.",
        &[QUOTA_USER, CLIENT_ID, IP, KEY, EXECUTE],
    ),
];

const QUOTA_KEYS: &[&str] = &[
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

impl AccessChange {
    pub(crate) fn verb(&self) -> &'static str {
        match self {
            AccessChange::AddAcls(_) => "Add the ACLs",
            AccessChange::RemoveAcls(_) => "Remove the ACLs",
            AccessChange::SetPassword { is_new: true, .. } => "Create the user",
            AccessChange::SetPassword { .. } => "Change the password",
            AccessChange::DeleteUser(_) => "Delete the user",
            AccessChange::Quota { limit: Some(_), .. } => "Set the quota",
            AccessChange::Quota { .. } => "Remove the quota",
        }
    }

    pub(crate) fn home(&self) -> String {
        match self {
            AccessChange::AddAcls(acls) | AccessChange::RemoveAcls(acls) => path(&["access", &acls[0].principal]),
            _ => path(&["access"]),
        }
    }

    pub(crate) fn confirmation(&self, warns: bool) -> Option<&str> {
        match self {
            AccessChange::AddAcls(acls) | AccessChange::RemoveAcls(acls) if warns => Some(&acls[0].principal),
            AccessChange::DeleteUser(user) => Some(user),
            _ => None,
        }
    }
}

pub(super) fn parse(kind: &str, verb: &str, fields: &Fields) -> Result<Option<AccessChange>, String> {
    Ok(Some(match (kind, verb) {
        ("acls", "add") => AccessChange::AddAcls(acls::parse(fields)?),
        ("acls", "remove") => AccessChange::RemoveAcls(acls::parse(fields)?),
        ("users", "create" | "password") => {
            let password = Password(Zeroizing::new(fields.whole("password").unwrap_or_default()));
            if fields.whole("password_again").is_some_and(|again| again != *password.0) {
                return Err("The two passwords differ.".to_owned());
            }
            AccessChange::SetPassword { user: required(fields, "user")?, password, is_new: verb == "create" }
        }
        ("users", "delete") => AccessChange::DeleteUser(required(fields, "user")?),
        ("quotas", "set") => quota(fields, Some(required(fields, "limit")?))?,
        ("quotas", "remove") => quota(fields, None)?,
        _ => return Ok(None),
    }))
}

fn quota(fields: &Fields, limit: Option<String>) -> Result<AccessChange, String> {
    let part = |field: &str| {
        let name = optional(fields, field)?;
        Some((field.replace('_', "-"), (name != DEFAULT_ENTITY).then_some(name)))
    };
    let entity: Vec<_> = ["user", "client_id", "ip"].into_iter().filter_map(part).collect();
    if entity.is_empty() {
        return Err("Enter a user, a client id or an IP address.".to_owned());
    }
    Ok(AccessChange::Quota { entity, key: required(fields, "key")?, limit })
}

pub(super) fn form(asked: &Asked, kind: &str, verb: &str, inputs: Inputs<'_>) -> Option<Form> {
    let user = |note| inputs.required("user", "User name", note);
    let limit = || inputs.required("limit", "Limit", "per second and broker; a byte rate may be a size, such as 10MB");
    let (title, inputs) = match (kind, verb) {
        ("acls", "add") => ("Add ACLs", acls::inputs(asked, inputs)),
        ("acls", "remove") => ("Remove ACLs", acls::inputs(asked, inputs)),
        ("users", "create") => ("Create a user", user("the next page asks for the password")),
        ("users", "password") => ("Change a password", user("the next page asks for the new password")),
        ("users", "delete") => ("Delete a user", user("")),
        ("quotas", "set") => ("Set a quota", html! { (quota_inputs(inputs)) (limit()) }),
        ("quotas", "remove") => ("Remove a quota", quota_inputs(inputs)),
        _ => return None,
    };
    Some(Form { title, trail: Some((path(&["access"]), "Access".to_owned())), inputs })
}

fn quota_inputs(inputs: Inputs<'_>) -> Html {
    html! {
        p { "Enter a user, a client id, both, or an IP address. " code { (DEFAULT_ENTITY) } " stands for each one without a quota of its own." }
        (inputs.optional("user", "User name", "", ""))
        (inputs.optional("client_id", "Client id", "", ""))
        (inputs.optional("ip", "IP address", "only for connection_creation_rate", ""))
        (inputs.select("key", "Quota", QUOTA_KEYS))
    }
}

/// For the preview page.
pub(crate) fn password_inputs(user: &str) -> Html {
    html! {
        // Keeps password managers from saving it as the password of the user who is logged in.
        input type="text" hidden autocomplete="username" value=(user);
        label for="password" { "New password" }
        input #password name="password" type="password" autocomplete="new-password" required autofocus;
        label for="password_again" { "Repeat the password" }
        input #password_again name="password_again" type="password" autocomplete="new-password" required;
    }
}

/// A submitted form as the login page may carry it along.
pub(crate) fn without_passwords(form: &str) -> String {
    let pairs = form_urlencoded::parse(form.as_bytes()).filter(|(name, _)| !name.starts_with("password"));
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}
