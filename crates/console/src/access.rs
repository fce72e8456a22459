//! `/access`: users and quotas. `/access/PRINCIPAL`: one principal's ACLs, and an authorization check.

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};
use schemars::JsonSchema;
use serde::Serialize;

use super::Asked;
use super::actions::{Action, Actions};
use super::address::{Address, path};
use super::frame::Page;
use super::model;
use super::parts::command::{command, shown};
use super::parts::figure::many;
use super::parts::table::{Column, Rows, choose, plain, table};
use super::parts::text::{foreign, inert};

/// Users and quotas.
#[derive(Clone, PartialEq, Debug, Default, Serialize, JsonSchema)]
pub struct Access {
    /// Whether an authorizer is configured; without one, every operation is allowed.
    pub is_on: bool,
    /// Principals that have credentials or ACLs, or are super users.
    pub users: Vec<User>,
    /// Client quotas.
    pub quotas: Vec<Quota>,
    /// Whether `quotas` is empty because the user lacks DescribeConfigs on the cluster.
    pub are_quotas_hidden: bool,
}

/// A principal.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct User {
    /// `User:alice`
    pub principal: String,
    /// The SASL mechanisms for which it has credentials.
    pub logs_in_by: Vec<String>,
    /// Whether it is in `super.users`.
    pub is_super: bool,
    /// The number of its ACLs.
    pub acls: usize,
}

/// A client quota.
#[derive(Clone, PartialEq, Debug, Default, Serialize, JsonSchema)]
pub struct Quota {
    /// The entity, such as `user alice, client-id importer`.
    pub entity: String,
    /// The entity's user, or `<default>`.
    pub user: Option<String>,
    /// Its client id, or `<default>`.
    pub client_id: Option<String>,
    /// Its IP address, or `<default>`.
    pub ip: Option<String>,
    /// The quota key, such as `producer_byte_rate`.
    pub key: String,
    /// The limit.
    pub value: f64,
}

/// An ACL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, JsonSchema)]
pub struct Acl {
    /// The resource type, such as `TOPIC`.
    pub resource_type: String,
    /// The resource name or prefix.
    pub name: String,
    /// Whether the pattern type is PREFIXED.
    pub is_prefix: bool,
    /// The operation, such as `READ`.
    pub operation: String,
    /// True for ALLOW, false for DENY.
    pub is_allowed: bool,
    /// The principal.
    pub principal: String,
    /// The client address; `*` for any.
    pub host: String,
}

/// The permissions of one principal.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Rights {
    /// The principal.
    pub principal: String,
    /// Whether it is in `super.users`.
    pub is_super: bool,
    /// Whether it has SCRAM credentials in the cluster's metadata.
    pub has_stored_password: bool,
    /// The groups of the caller's own login. Null for another principal, and where the brokers read no groups.
    pub groups: Option<Vec<String>>,
    /// Its ACLs, those of `User:*`, and those of `groups`.
    pub acls: Vec<Acl>,
    /// For another user, whose groups are unknown: the `Group:` ACLs, which apply if its token names the group.
    pub group_acls: Vec<Acl>,
    /// The result of the authorization check, if one was requested.
    pub verdict: Option<Verdict>,
}

/// The result of an authorization check.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, JsonSchema)]
pub struct Verdict {
    /// Whether the operation is allowed. With `depends_on_groups`, that holds only for a login without groups.
    pub may: bool,
    /// Whether the result depends on the groups in another user's token, which are unknown.
    pub depends_on_groups: bool,
    /// The reason.
    pub why: String,
    /// The ACLs that decide it.
    pub acls: Vec<Acl>,
    /// The `Group:` ACLs for this operation and resource that could apply to another user.
    pub group_acls: Vec<Acl>,
}

/// An authorization check.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Question {
    /// Such as `read`.
    pub operation: String,
    /// `topic`, `group`, `cluster` and so on.
    pub resource_type: String,
    /// The resource name.
    pub name: String,
}

const USERS: &[Column<User>] = &[
    Column {
        key: "name",
        title: "Principal",
        is_number: false,
        order: |a, b| a.principal.cmp(&b.principal),
        cell: |row| html! { a href=(path(&["access", &row.principal])) { (foreign(&row.principal)) } },
    },
    Column {
        key: "login",
        title: "Credentials",
        is_number: false,
        order: |a, b| a.logs_in_by.cmp(&b.logs_in_by),
        cell: |row| html! { @if row.logs_in_by.is_empty() { span.note { "none stored" } } @else { (row.logs_in_by.join(", ")) } },
    },
    Column {
        key: "acls",
        title: "Permissions",
        is_number: false,
        order: |a, b| (a.is_super, a.acls).cmp(&(b.is_super, b.acls)),
        cell: |row| html! { @if row.is_super { "super user" } @else { (many(row.acls, "ACL", "ACLs")) } },
    },
];

const ACLS: &[Column<Acl>] = &[
    Column {
        key: "may",
        title: "Permission",
        is_number: false,
        order: |a, b| a.is_allowed.cmp(&b.is_allowed),
        cell: |row| html! { @if row.is_allowed { span.state.well { "Allow" } } @else { span.state.outage { "Deny" } } },
    },
    Column {
        key: "operation",
        title: "Operation",
        is_number: false,
        order: |a, b| a.operation.cmp(&b.operation),
        cell: |row| html! { (row.operation) },
    },
    Column { key: "on", title: "Resource", is_number: false, order: Ord::cmp, cell: resource },
    Column {
        key: "who",
        title: "Principal",
        is_number: false,
        order: |a, b| a.principal.cmp(&b.principal),
        cell: |row| html! { (foreign(&row.principal)) @if row.host != "*" { " from " (foreign(&row.host)) } },
    },
];

const QUOTAS: &[Column<Quota>] = &[
    Column {
        key: "entity",
        title: "Entity",
        is_number: false,
        order: |a, b| a.entity.cmp(&b.entity),
        cell: |row| foreign(&row.entity),
    },
    Column {
        key: "key",
        title: "Quota",
        is_number: false,
        order: |a, b| a.key.cmp(&b.key),
        cell: |row| html! { code { (row.key) } },
    },
    Column {
        key: "value",
        title: "Limit",
        is_number: true,
        order: |a, b| a.value.total_cmp(&b.value),
        cell: |row| html! { (row.value) },
    },
];

/// A table with a last column of links, for a user who may follow them.
fn editable<T>(what: &str, columns: &[Column<T>], rows: &[T], may_edit: bool, cell: fn(&T) -> Html) -> Html {
    let links =
        Column { key: "edit", title: "Actions", is_number: false, order: |_, _| std::cmp::Ordering::Equal, cell };
    let columns = columns.iter().map(|column| Column { ..*column }).chain(may_edit.then_some(links));
    plain(what, &columns.collect::<Vec<_>>(), rows)
}

fn acl_links(row: &Acl) -> Html {
    let fields = [
        ("principal", row.principal.as_str()),
        ("permission", if row.is_allowed { "allow" } else { "deny" }),
        ("operations", &row.operation),
        ("type", &row.resource_type),
        ("name", &row.name),
        ("pattern", if row.is_prefix { "prefixed" } else { "literal" }),
        ("host", &row.host),
    ];
    html! { a href=(Action::Acls("remove").link(&fields)) { "Remove" } }
}

fn quota_links(row: &Quota) -> Html {
    let [user, client_id, ip] = [&row.user, &row.client_id, &row.ip].map(|name| name.as_deref().unwrap_or_default());
    let fields =
        [("user", user), ("client_id", client_id), ("ip", ip), ("key", &row.key), ("limit", &row.value.to_string())];
    html! { a href=(Action::Quotas("set").link(&fields)) { "Change" } " · " a href=(Action::Quotas("remove").link(&fields)) { "Remove" } }
}

fn resource(row: &Acl) -> Html {
    let kind = row.resource_type.to_lowercase().replace('_', " ");
    html! {
        @match (row.name.as_str(), row.is_prefix, kind.as_str()) {
            (_, _, "cluster") => "the cluster",
            ("*", false, _) => { "every " (kind) }
            (name, true, _) => { "every " (kind) " with the prefix " (foreign(name)) }
            (name, false, _) => { (kind) " " (foreign(name)) }
        }
    }
}

pub(super) fn answer(asked: &Asked) -> Response {
    let (address, console) = (&asked.address, &asked.visit.console);
    let access = console.access();
    asked.show(&access, |access| page(address, &console.address(), asked.actions(), access))
}

/// One principal, and what was asked of them.
pub(super) fn one(asked: &Asked, principal: &str) -> Response {
    let address = &asked.address;
    let text = |name| address.text(name).map(str::trim).map(str::to_owned);
    let question = text("operation").map(|operation| Question {
        operation,
        resource_type: text("type").unwrap_or_else(|| "topic".to_owned()),
        name: text("name").unwrap_or_default(),
    });
    let console = &asked.visit.console;
    let shown = |rights: &Rights, why| rights_page(&console.address(), asked.actions(), question.as_ref(), rights, why);
    match console.rights(principal, question.as_ref()) {
        Ok(rights) => asked.show(&rights, |rights| shown(rights, None)),
        // The form keeps its values, so that they can be corrected.
        Err(why) => match console.rights(principal, None) {
            Ok(rights) if !asked.is_json() => asked.page(StatusCode::BAD_REQUEST, &shown(&rights, Some(&why))),
            _ => asked.told(StatusCode::BAD_REQUEST, &why),
        },
    }
}

fn page(address: &Address, clients: &model::Address, actions: Actions<'_>, access: &Access) -> Page {
    let users: Rows<User> = choose(address, USERS, access.users.clone(), Some(|user| &user.principal));
    let live = html! {
        h1 { "Access" }
        p.actions {
            (actions.button(Action::Users("create"), "Create a user"))
            (actions.button(Action::Acls("add"), "Add ACLs"))
            (actions.button(Action::Quotas("set"), "Set a quota"))
        }
        @if !access.is_on {
            p.warning { "ACLs are not enforced: " code { "authorizer.class.name" } " is not set." }
        }
        @if access.users.is_empty() {
            section.empty {
                p { "There are no users yet. Create one:" }
                (shown(&command(clients, "users create", Some("billing"))))
            }
        } @else { (table(address, "Users", USERS, &users)) }
        h2 { "Quotas" }
        @if access.are_quotas_hidden { p.empty { "Quotas need DescribeConfigs on the cluster." } }
        @else if access.quotas.is_empty() { p.empty { "No quotas are set." } }
        @else { (editable("Quotas", QUOTAS, &access.quotas, actions.may(Action::Quotas("set")), quota_links)) }
    };
    Page { title: "Access".to_owned(), live, still: Html::default() }
}

const OPERATIONS: &[&str] =
    &["read", "write", "create", "delete", "alter", "describe", "describe_configs", "alter_configs"];

fn rights_page(
    clients: &model::Address,
    actions: Actions<'_>,
    question: Option<&Question>,
    rights: &Rights,
    why: Option<&str>,
) -> Page {
    let asked = question.cloned().unwrap_or_default();
    let option = |value: &'static str, chosen: &str| html! { option value=(value) selected[value.eq_ignore_ascii_case(chosen)] { (value) } };
    let still = html! {
        p.trail { a href="/access" { "Access" } }
        h1 { (foreign(&rights.principal)) }
        p.actions {
            (actions.button_with(Action::Acls("add"), &[("principal", &rights.principal)], "Add ACLs"))
            @if let Some(user) = rights.principal.strip_prefix("User:").filter(|user| *user != "*") {
                (actions.button_with(Action::Quotas("set"), &[("user", user)], "Set a quota"))
                @if rights.has_stored_password {
                    (actions.button_with(Action::Users("password"), &[("user", user)], "Change the password"))
                    (actions.button_with(Action::Users("delete"), &[("user", user)], "Delete the user"))
                }
            }
        }
        form.filter {
            label { "Operation "
                select name="operation" { @for operation in OPERATIONS { (option(operation, &asked.operation)) } }
            }
            label { "Resource "
                select name="type" { @for kind in ["topic", "group", "cluster"] { (option(kind, &asked.resource_type)) } }
            }
            input name="name" aria-label="Name" placeholder="name" value=(asked.name) autocomplete="off" spellcheck="false";
            button type="submit" { "Check access" }
        }
        @if let Some(why) = why { p.warning role="alert" { (inert(why)) } }
        @if let Some(verdict) = &rights.verdict { (verdict_section(verdict)) }
        @if let Some(groups) = &rights.groups {
            @if groups.is_empty() { p { "This page describes your session, which has no groups." } }
            @else { p { "This page describes your session, with its groups: " (foreign(&groups.join(", "))) "." } }
        }
        h2 { "ACLs" }
        @if rights.is_super { p { "Every operation is allowed by " code { "super.users" } "." } }
        @else if rights.acls.is_empty() { p.empty { "This principal has no ACLs." } }
        @if !rights.acls.is_empty() { (editable("ACLs", ACLS, &rights.acls, actions.may(Action::Acls("remove")), acl_links)) }
        @if !rights.group_acls.is_empty() {
            h2 { "ACLs of groups" }
            p { "Each of these applies too if the user logs in with a token that names its group." }
            (plain("ACLs of groups", ACLS, &rights.group_acls))
        }
        p { "To allow consuming a topic:" }
        (shown(&format!("{} --consumer --topic orders --group my-service", command(clients, "acls add --principal", Some(&rights.principal)))))
    };
    Page { title: rights.principal.clone(), live: Html::default(), still }
}

fn verdict_section(verdict: &Verdict) -> Html {
    let (state, result) = match (verdict.depends_on_groups, verdict.may) {
        (true, _) => ("warning", "Unknown. "),
        (false, true) => ("well", "Allowed. "),
        (false, false) => ("outage", "Denied. "),
    };
    let acls = [verdict.acls.as_slice(), verdict.group_acls.as_slice()].concat();
    html! {
        section.verdict-of-acls role="status" {
            p { strong.state.(state) { (result) } (verdict.why) }
            @if !acls.is_empty() { (plain("Matching ACLs", ACLS, &acls)) }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acl_is_read_as_a_sentence() {
        let acl = |name: &str, is_prefix, kind: &str| Acl {
            name: name.into(),
            is_prefix,
            resource_type: kind.into(),
            ..Acl::default()
        };
        let text = |acl: Acl| resource(&acl).into_string();
        assert_eq!(text(acl("*", false, "TOPIC")), "every topic");
        assert_eq!(text(acl("<a", true, "TOPIC")), "every topic with the prefix <bdi>&lt;a</bdi>");
        assert_eq!(text(acl("kafka-cluster", false, "CLUSTER")), "the cluster");
    }
}
