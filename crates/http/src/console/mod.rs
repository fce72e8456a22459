//! The web console: pages made on the server, and the same as JSON below `/api/v1`.
//!
//! - A page is a function from a model to markup, which escapes whatever clients wrote.
//! - `GET` changes nothing. `POST` needs a form of ours, or JSON: neither can come from a page of another site.
//! - Everybody sees and does what they may as a client of the broker (`auth`).
//! - Every page works without the script. With it, the live part of a page is asked for again while somebody looks.
//! - Nothing is kept or computed between requests. What takes time runs on threads that may wait, a few requests at a time.

mod access;
mod acting;
mod actions;
mod address;
mod api;
mod auth;
mod change;
mod clients;
mod closed;
mod cluster;
mod connect;
mod dead_letters;
mod fields;
mod find;
mod forms;
mod frame;
mod groups;
mod history;
mod lag_trend;
mod login;
mod messages;
mod model;
mod overview;
mod parts;
mod problems;
mod record;
mod schemas;
mod topic;
mod topics;
mod transactions;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use maud::{Markup, html};
use serde::Serialize;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::accept::Peer;
use crate::body::BodyLimits;
use crate::guard::credentials;
use crate::places::Ticket;
use crate::{Backend, Caller, Resource};
use actions::Actions;
use address::Address;
use fields::Fields;
use frame::{Page, frame, note};

pub use crate::host::Route;
pub use access::{Access, Acl, Question, Quota, Rights, User, Verdict};
pub use actions::{Action, Permissions};
pub use auth::{Authenticator, Later, Mode, Refusal, Visit, Visitor};
pub use change::{Change, Effect, Moved, Place, Refused};
pub use clients::{ApiUse, Client, Clients, RefusalKind, TurnedAway};
pub use dead_letters::{DeadLetters, LetterTopic, Letters, Reason};
pub use history::{History, Past, PastOf, Track};
pub use messages::{Cursor, CursorPosition};
pub use model::{
    Address as ClientAddress, BrokerRow, Cause, Certificate, Cluster, DirState, Group, GroupRow, InvalidRecord,
    InvalidTopic, Log, LogDir, Member, OpenTransaction, Overview, Partition, Position, Problem, Quorum, QuorumMember,
    Reader, Setting, Symptoms, Topic, TopicRow, Transaction,
};
pub use parts::missing::{Missing, Partial};
pub use record::{Fault, FileFormat, Message, MessageQuery, Messages, Order, Payload, Rendering, SearchFilter, View};
pub use schemas::{Schema, Subject};

/// Pages that are made at the same time.
const PAGES_MAX: usize = 4;
/// Changes that are made at the same time; they may wait for the controller.
const CHANGES_MAX: usize = 4;
/// Bytes of a form, and of the one for logins.
const FORM_BYTES_MAX: usize = 4 * 1024 * 1024;
const LOGIN_BYTES_MAX: usize = 64 * 1024;
/// How long a client may take to send a form.
const FORM_WAIT_MAX: Duration = Duration::from_secs(60);

/// What a browser may do with a page: load what is beside it, and nothing else.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; form-action 'self'; \
                      base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types live";

/// What somebody would see.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Right<'a> {
    /// A topic.
    Topic(&'a str),
    /// Its records.
    Messages(&'a str),
    /// A group.
    Group(&'a str),
    /// Brokers and disks.
    Cluster,
}

/// What the console shows to somebody, from what the broker has in its memory, and what they may change. All of it may take its time.
pub trait Console: Clients + DeadLetters + History + Send + Sync + 'static {
    /// How clients reach the broker.
    fn address(&self) -> ClientAddress;

    /// Why they may not see it, in one sentence; none if they may.
    fn denied(&self, right: Right<'_>) -> Option<String>;

    /// Changes something, or only finds out what that would do.
    ///
    /// # Errors
    /// Why it is not done.
    fn change(&self, change: &Change, executes: bool) -> Result<Effect, Refused>;

    /// The front page, without its problems.
    fn overview(&self) -> Overview;

    /// Every topic, by name.
    fn topics(&self, with_internal: bool) -> Partial<TopicRow>;

    /// The names of all topics.
    fn topic_names(&self) -> Vec<String>;

    /// One topic.
    fn topic(&self, name: &str) -> Option<Topic>;

    /// One piece of a topic's records, below the high watermarks. None if there is no such topic.
    fn messages(&self, topic: &str, query: &MessageQuery) -> Option<Messages>;

    /// Every group, by name.
    fn groups(&self) -> Partial<GroupRow>;

    /// The names of all groups.
    fn group_names(&self) -> Partial<String>;

    /// One group; `None` if it does not exist.
    ///
    /// # Errors
    /// If its coordinator is unavailable.
    fn group(&self, group: &str) -> Result<Option<Group>, String>;

    /// Open transactions, the oldest first.
    fn transactions(&self) -> Partial<Transaction>;

    /// Brokers, quorum and log directories.
    fn cluster(&self) -> Cluster;

    /// What the schema registry has, by name.
    ///
    /// # Errors
    /// Why it cannot say.
    fn subjects(&self) -> Result<Vec<Subject>, String>;

    /// A schema at a version, or at its newest, beside the text of another one.
    ///
    /// # Errors
    /// Why it cannot be shown.
    fn schema(&self, subject: &str, version: Option<i32>, with: Option<i32>) -> Result<Schema, String>;

    /// Users, and what limits them.
    fn access(&self) -> Access;

    /// What somebody may do, and whether they may do one thing.
    ///
    /// # Errors
    /// What is wrong with the question.
    fn rights(&self, principal: &str, question: Option<&Question>) -> Result<Rights, String>;
}

#[derive(Clone)]
struct Site {
    authenticator: Arc<dyn Authenticator>,
    backend: Arc<dyn Backend>,
    /// Where it is served.
    port: u16,
    /// Whether other machines cannot ask.
    is_loopback: bool,
    pages: Arc<Semaphore>,
    scans: Arc<Semaphore>,
    files: Arc<Semaphore>,
    changes: Arc<Semaphore>,
}

/// Everything that no other route answers.
pub(crate) fn router(authenticator: Arc<dyn Authenticator>, backend: Arc<dyn Backend>, address: SocketAddr) -> Router {
    let turns = |count| Arc::new(Semaphore::new(count));
    let (port, is_loopback) = (address.port(), address.ip().is_loopback());
    let [pages, changes] = [PAGES_MAX, CHANGES_MAX].map(turns);
    let [scans, files] = [messages::SCANS_MAX, messages::FILES_MAX].map(turns);
    let site = Site { authenticator, backend, port, is_loopback, pages, scans, files, changes };
    Router::new().fallback(handle).with_state(site)
}

async fn handle(State(site): State<Site>, ConnectInfo(peer): ConnectInfo<Peer>, request: Request) -> Response {
    peer.ticket.asks_for(Resource::Console);
    let (head, body) = request.into_parts();
    let mut response = match head.method {
        Method::GET | Method::HEAD if is_embedded(&head.headers) => {
            (StatusCode::FORBIDDEN, "pages of other sites may not load this one\n").into_response()
        }
        Method::GET | Method::HEAD => site.look(&peer, &head).await,
        Method::POST if !is_own(&head.headers) => {
            (StatusCode::FORBIDDEN, "pages of other sites may change nothing here\n").into_response()
        }
        Method::POST => site.take(&peer, &head, body).await,
        _ => (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET, HEAD, POST")]).into_response(),
    };
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::REFERRER_POLICY, "same-origin"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Browsers say when a page of another site wants something that nobody clicked on.
fn is_embedded(headers: &HeaderMap) -> bool {
    let is = |name, value: &str| headers.get(name).is_some_and(|found| found == value);
    (is("sec-fetch-site", "cross-site") || is("sec-fetch-site", "same-site")) && !is("sec-fetch-mode", "navigate")
}

/// Browsers say which site a form is of; programs do not.
fn is_own(headers: &HeaderMap) -> bool {
    let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let is_same = |origin: &str| origin.split_once("://").is_some_and(|(_, host)| Some(host) == text(header::HOST));
    let site = text(HeaderName::from_static("sec-fetch-site"));
    site.is_none_or(|site| matches!(site, "same-origin" | "none")) && text(header::ORIGIN).is_none_or(is_same)
}

impl Site {
    async fn enter(&self, peer: &Peer, headers: &HeaderMap) -> Result<Visit, Refusal> {
        let Peer { address, encrypted, certificate, .. } = peer.clone();
        let caller = Caller { peer: address, encrypted, certificate, credentials: credentials(headers) };
        let session = login::session_of(headers, self.port);
        let route = Route::of(headers, address.ip(), self.is_loopback, self.authenticator.hosts());
        self.authenticator.enter(Visitor { caller, session, route }).await
    }

    async fn look(&self, peer: &Peer, head: &Parts) -> Response {
        let (path, query) = (head.uri.path(), head.uri.query().unwrap_or_default());
        if let Some(asset) = asset(path) {
            return asset;
        }
        let address = Address::parse(path, query);
        if path == "/login" {
            return self.login_page(peer, &address).await;
        }
        match self.enter(peer, &head.headers).await {
            Ok(visit) => {
                let turns = if messages::is_scan(&address) || dead_letters::is_scan(&address) {
                    &self.scans
                } else {
                    &self.pages
                };
                self.make(peer, address, visit, turns, Asked::answer).await
            }
            Err(refusal) => login::needed(&address, head, "", refusal),
        }
    }

    /// For those who may look without a login and would be somebody.
    async fn login_page(&self, peer: &Peer, address: &Address) -> Response {
        let Peer { address: from, encrypted, .. } = peer.clone();
        let caller = Caller { peer: from, encrypted, certificate: None, credentials: None };
        match self.authenticator.enter(Visitor { caller, session: None, route: Route::Remote }).await {
            Err(Refusal::Login { bearer }) => login::empty(bearer),
            Err(Refusal::Closed(why)) => closed::answer(address, &why),
            Ok(_) => Redirect::to("/").into_response(),
        }
    }

    /// Has an answer made on a thread that may wait.
    async fn make(
        &self,
        peer: &Peer,
        address: Address,
        visit: Visit,
        turns: &Arc<Semaphore>,
        make: impl FnOnce(&Asked) -> Response + Send + 'static,
    ) -> Response {
        let asked = Asked { address, visit, site: self.clone(), ticket: peer.ticket.clone() };
        // The semaphore is never closed. Whoever goes away does not end what was begun, and so keeps the turn.
        let turn = Arc::clone(turns).acquire_owned().await;
        let made = spawn_blocking(move || {
            let _turn = turn;
            make(&asked)
        });
        made.await.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
    }

    async fn take(&self, peer: &Peer, head: &Parts, body: Body) -> Response {
        let address = Address::parse(head.uri.path(), head.uri.query().unwrap_or_default());
        if address.path() == "/login" {
            return self.log_in(peer, body).await;
        }
        let visit = self.enter(peer, &head.headers).await;
        // Who is nobody sends no megabytes; what people had typed is kept for their login.
        let bytes_max = if visit.is_ok() { FORM_BYTES_MAX } else { LOGIN_BYTES_MAX };
        let (limits, mut charge) = (BodyLimits { bytes_max, wait_max: FORM_WAIT_MAX }, self.backend.body_charge());
        let body = match limits.read(body, &mut *charge).await {
            Ok(body) => body,
            Err(error) => return error.into_response(),
        };
        let visit = match visit {
            Ok(visit) => visit,
            Err(refusal) => {
                let typed = String::from_utf8_lossy(&body);
                return login::needed(&address, head, &typed, refusal);
            }
        };
        let is_json =
            head.headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
        let fields =
            if is_json { Fields::of_json(&body) } else { Ok(Fields::of_form(&String::from_utf8_lossy(&body))) };
        let fields = match fields {
            Ok(fields) => fields,
            Err(why) => return json_answer(StatusCode::BAD_REQUEST, &json!({"error": why})),
        };
        if !is_json && address.parts().first().is_some_and(|part| part == "api") {
            let why = "Send a JSON object, with the header Content-Type: application/json.";
            return json_answer(StatusCode::UNSUPPORTED_MEDIA_TYPE, &json!({"error": why}));
        }
        // Another site can send forms, but not with the key that is in ours, and no JSON.
        if !is_json && fields.text("form_key") != Some(&visit.form_key) {
            let why = "This form is of an earlier login, or not of this console. Load its page again.";
            return self
                .make(peer, address, visit, &self.pages, move |asked| asked.told(StatusCode::FORBIDDEN, why))
                .await;
        }
        if address.path() == "/logout" {
            return login::log_out(&self.authenticator, &head.headers, self.port, peer.encrypted);
        }
        self.make(peer, address, visit, &self.changes, move |asked| asked.take(&fields)).await
    }

    async fn log_in(&self, peer: &Peer, body: Body) -> Response {
        let (limits, mut charge) =
            (BodyLimits { bytes_max: 2 * LOGIN_BYTES_MAX, wait_max: FORM_WAIT_MAX }, self.backend.body_charge());
        let body = match limits.read(body, &mut *charge).await {
            Ok(body) => body,
            Err(error) => return error.into_response(),
        };
        let fields = Fields::of_form(&String::from_utf8_lossy(&body));
        let (answer, typed) = login::log_in(&self.authenticator, peer, self.port, &fields).await;
        let Some(login::Typed { path, fields, session }) = typed else { return answer };
        let Peer { address, encrypted, .. } = peer.clone();
        let caller = Caller { peer: address, encrypted, certificate: None, credentials: None };
        let visitor = Visitor { caller, session: Some(session), route: Route::Remote };
        let Ok(visit) = self.authenticator.enter(visitor).await else { return answer };
        let cookie = answer.headers().get(header::SET_COOKIE).cloned();
        let address = Address::parse(&path, "");
        let make = move |asked: &Asked| acting::again(asked, &fields).unwrap_or(answer);
        let mut form = self.make(peer, address, visit, &self.pages, make).await;
        if let Some(cookie) = cookie {
            form.headers_mut().insert(header::SET_COOKIE, cookie);
        }
        form
    }
}

fn asset(path: &str) -> Option<Response> {
    let (kind, text) = match path {
        "/assets/console.css" => (
            "text/css; charset=utf-8",
            concat!(
                include_str!("assets/console.css"),
                include_str!("assets/messages.css"),
                include_str!("assets/plots.css")
            ),
        ),
        "/assets/console.js" => (
            "text/javascript; charset=utf-8",
            concat!(include_str!("assets/console.js"), include_str!("assets/messages.js")),
        ),
        "/assets/icon.svg" | "/favicon.ico" => ("image/svg+xml", include_str!("assets/icon.svg")),
        _ => return None,
    };
    Some(([(header::CONTENT_TYPE, kind)], text).into_response())
}

/// A request for a page, or for what is on it.
struct Asked {
    address: Address,
    visit: Visit,
    site: Site,
    /// The place of its connection.
    ticket: Ticket,
}

impl Asked {
    /// The parts of the path without those of the JSON API.
    fn parts(&self) -> Vec<String> {
        let mut parts = self.address.parts();
        if self.is_json() {
            parts.drain(..parts.len().min(2));
        }
        parts
    }

    fn take(&self, fields: &Fields) -> Response {
        let parts = self.parts();
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        if !api::knows("post", &parts) {
            let told = self.told(StatusCode::METHOD_NOT_ALLOWED, "Nothing can be changed at this address.");
            return ([(header::ALLOW, "GET, HEAD")], told).into_response();
        }
        if let Some(why) = self.is_json().then(|| api::stranger("post", &parts, fields.names())).flatten() {
            return self.told(StatusCode::BAD_REQUEST, &why);
        }
        acting::answer(self, &parts, fields)
    }

    fn answer(&self) -> Response {
        let Asked { address, .. } = self;
        let console = &self.visit.console;
        let parts = self.parts();
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        if self.is_json() && matches!(parts.as_slice(), [] | ["openapi.json"]) {
            return json_answer(StatusCode::OK, &api::document());
        }
        if self.is_json() && !api::knows("get", &parts) {
            return self.missing("page");
        }
        if let Some(why) = self.is_json().then(|| api::stranger("get", &parts, address.names())).flatten() {
            return self.told(StatusCode::BAD_REQUEST, &why);
        }
        let right = match parts.as_slice() {
            ["topics", name, "messages"] | ["dead-letters", name] => Some(Right::Messages(name)),
            ["topics", name, ..] => Some(Right::Topic(name)),
            ["groups", name, ..] => Some(Right::Group(name)),
            ["cluster" | "clients"] | ["access", ..] => Some(Right::Cluster),
            ["history"] => Some(history::right(address)),
            _ => None,
        };
        if let Some(why) = right.and_then(|right| console.denied(right)) {
            return self.told(StatusCode::FORBIDDEN, &why);
        }
        match parts.as_slice() {
            [] | ["overview"] => overview::answer(self),
            ["topics"] => topics::answer(self),
            ["topics", name] => topic::answer(self, name),
            ["topics", name, "messages"] => messages::answer(self, name),
            ["groups"] => groups::answer(self),
            ["groups", id] => groups::one(self, id),
            ["transactions"] => transactions::answer(self),
            ["clients"] => clients::answer(self),
            ["history"] => history::answer(self),
            ["schemas"] => schemas::answer(self),
            ["schemas", subject] => schemas::one(self, subject),
            ["dead-letters"] => dead_letters::answer(self),
            ["dead-letters", topic] => dead_letters::one(self, topic),
            ["access"] => access::answer(self),
            ["access", principal] => access::one(self, principal),
            ["cluster"] => self.show(&console.cluster(), cluster::page),
            ["find"] => find::answer(self),
            _ if self.is_read_only() && forms::is_there(self, &parts) => {
                self.told(StatusCode::FORBIDDEN, acting::ONLY_SHOWS)
            }
            _ => match forms::form(self, &parts, &Fields::of(address), None) {
                Some(form) => self.page(StatusCode::OK, &form),
                None => self.missing("page"),
            },
        }
    }

    fn is_json(&self) -> bool {
        self.address.parts().starts_with(&["api".to_owned(), "v1".to_owned()])
    }

    fn is_read_only(&self) -> bool {
        self.site.authenticator.mode() == Mode::ReadOnly
    }

    fn actions(&self) -> Actions<'_> {
        Actions(&*self.visit.permissions)
    }

    fn may(&self, action: Action<'_>) -> bool {
        self.actions().may(action)
    }

    fn button(&self, action: Action<'_>, label: &str) -> Markup {
        self.actions().button(action, label)
    }

    /// What forms carry to show that they are ours.
    fn form_key(&self) -> Markup {
        html! { input type="hidden" name="form_key" value=(self.visit.form_key); }
    }

    /// One sentence instead of a page.
    fn told(&self, status: StatusCode, text: &str) -> Response {
        if self.is_json() {
            return json_answer(status, &json!({"error": text}));
        }
        self.page(status, &note("Not shown", &html! { p { (text) } }))
    }

    /// The page, its live part, or its model.
    fn show<T: Serialize>(&self, model: &T, page: impl FnOnce(&T) -> Page) -> Response {
        if self.is_json() {
            return json_answer(StatusCode::OK, model);
        }
        self.page(StatusCode::OK, &page(model))
    }

    fn page(&self, status: StatusCode, page: &Page) -> Response {
        let markup = if self.address.text("part").is_some() {
            page.live.clone()
        } else {
            frame(&self.address, page, &self.visit, self.site.authenticator.mode())
        };
        (status, [(header::CONTENT_TYPE, "text/html; charset=utf-8")], markup.into_string()).into_response()
    }

    fn missing(&self, what: &str) -> Response {
        let text = format!("There is no such {what}.");
        if self.is_json() {
            return json_answer(StatusCode::NOT_FOUND, &json!({"error": text}));
        }
        let list = if what == "group" { "/groups" } else { "/topics" };
        let text = html! { p { (text) " It may have been deleted." } p { a href=(list) { "Show all" } } };
        self.page(StatusCode::NOT_FOUND, &note("Not here", &text))
    }
}

fn json_answer(status: StatusCode, model: &impl Serialize) -> Response {
    match serde_json::to_string(model) {
        Ok(text) => (status, [(header::CONTENT_TYPE, "application/json")], text + "\n").into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
