//! Everything before a page: the request's origin, authentication, CSRF checks, the body, and a turn on a blocking thread.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use serde_json::json;
use stream_http::{Backend, BodyLimits, Pages, Peer, Resource};
use stream_types::panics::isolated_fn;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::address::Address;
use super::auth::{Authenticator, Refusal, Settings, Visit, Visitor};
use super::edit::access::without_passwords;
use super::fields::Fields;
use super::inbound::Inbound;
use super::{Asked, closed, dead_letters, json_answer, login, messages, prefix, preview, sign_on};

/// Pages that are rendered at the same time.
const PAGES_MAX: usize = 4;
/// Changes that are made at the same time; they may wait for the controller.
const CHANGES_MAX: usize = 4;
/// Bytes of a form, and of one that is sent without a login.
const FORM_BYTES_MAX: usize = 4 * 1024 * 1024;
const LOGIN_BYTES_MAX: usize = 64 * 1024;
/// How long a client may take to send a form.
const FORM_WAIT_MAX: Duration = Duration::from_secs(60);

/// A page may load the console's own resources and nothing else.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; form-action 'self'; \
                      base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types live";

const CROSS_ORIGIN: &str = "cross-origin request refused; a proxy must pass the Host header on, or set X-Forwarded-Host and be listed \
                            in hanzo.console.trusted.proxies\n";

/// The console on one socket.
#[derive(Clone)]
pub(super) struct Site {
    authenticator: Arc<dyn Authenticator>,
    pub(super) backend: Arc<dyn Backend>,
    listens_on_loopback: bool,
    pages: Arc<Semaphore>,
    pub(super) scans: Arc<Semaphore>,
    pub(super) files: Arc<Semaphore>,
    changes: Arc<Semaphore>,
}

/// What the broker's HTTP port serves: metrics and health, and the console at every other path.
pub fn site(backend: Arc<dyn Backend>, authenticator: Arc<dyn Authenticator>) -> stream_http::Site {
    let hosts = authenticator.settings().hosts.iter().cloned().collect();
    let console_backend = Arc::clone(&backend);
    let router = Box::new(move |address| router(Arc::clone(&authenticator), Arc::clone(&console_backend), address));

    stream_http::Site::Broker(backend, Pages { hosts, router })
}

fn router(authenticator: Arc<dyn Authenticator>, backend: Arc<dyn Backend>, address: SocketAddr) -> Router {
    let turns = |count| Arc::new(Semaphore::new(count));
    let [pages, changes] = [PAGES_MAX, CHANGES_MAX].map(turns);
    let [scans, files] = [messages::SCANS_MAX, messages::FILES_MAX].map(turns);
    let listens_on_loopback = address.ip().is_loopback();
    let site = Site { authenticator, backend, listens_on_loopback, pages, scans, files, changes };
    Router::new().fallback(handle).with_state(site)
}

async fn handle(State(site): State<Site>, ConnectInfo(peer): ConnectInfo<Peer>, request: Request) -> Response {
    peer.ticket.asks_for(Resource::Console);
    let (head, body) = request.into_parts();
    let response = match Inbound::new(peer, head, site.settings(), site.listens_on_loopback) {
        Ok(request) => site.respond(&request, body).await,
        Err(why) => (StatusCode::BAD_REQUEST, format!("{why}\n")).into_response(),
    };
    let mut response = prefix::add(&site.settings().path_prefix, response).await;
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

impl Site {
    pub(super) fn settings(&self) -> &Settings {
        self.authenticator.settings()
    }

    async fn respond(&self, request: &Inbound, body: Body) -> Response {
        match request.method {
            Method::GET | Method::HEAD if request.is_embedded() => {
                (StatusCode::FORBIDDEN, "other sites may not embed the console\n").into_response()
            }
            Method::GET | Method::HEAD => self.get(request).await,
            Method::POST if !request.is_same_origin() => (StatusCode::FORBIDDEN, CROSS_ORIGIN).into_response(),
            Method::POST if request.address.path() == "/login" => self.log_in(request, body).await,
            Method::POST => self.post(request, body).await,
            _ => (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, "GET, HEAD, POST")]).into_response(),
        }
    }

    async fn get(&self, request: &Inbound) -> Response {
        let address = &request.address;
        if let Some(asset) = asset(address.path()) {
            return asset;
        }
        if matches!(address.path(), "/login" | sign_on::START_PATH | sign_on::CALLBACK_PATH) {
            // Also for a visitor who could stay anonymous.
            return match self.authenticator.authenticate(request.stranger(self.settings())).await {
                Err(Refusal::Login { bearer }) => match address.path() {
                    sign_on::START_PATH => sign_on::start(&*self.authenticator, request, bearer).await,
                    sign_on::CALLBACK_PATH => sign_on::finish(&*self.authenticator, request, bearer).await,
                    _ => login::empty(self.settings(), bearer),
                },
                Err(Refusal::Closed(why)) => closed::answer(address, &why),
                Err(Refusal::Unavailable(why)) => closed::for_now(address, why),
                Ok(_) => Redirect::to("/").into_response(),
            };
        }
        match self.authenticator.authenticate(request.visitor(self.settings())).await {
            Ok(visit) => {
                let turns = if messages::is_scan(address) || dead_letters::is_scan(address) {
                    &self.scans
                } else {
                    &self.pages
                };
                render(self.asked(request, visit), turns, Asked::answer).await
            }
            Err(refusal) => login::needed(self.settings(), request, "", refusal),
        }
    }

    async fn post(&self, request: &Inbound, body: Body) -> Response {
        let visit = self.authenticator.authenticate(request.visitor(self.settings())).await;
        // Without a login, only as much is read as the login form can carry along.
        let bytes_max = if visit.is_ok() { FORM_BYTES_MAX } else { LOGIN_BYTES_MAX };
        let (limits, mut charge) = (BodyLimits { bytes_max, wait_max: FORM_WAIT_MAX }, self.backend.body_charge());
        let body = match limits.read(body, &mut *charge).await {
            Ok(body) => body,
            Err(error) => return error.into_response(),
        };
        let visit = match visit {
            Ok(visit) => visit,
            Err(refusal) => {
                return login::needed(
                    self.settings(),
                    request,
                    &without_passwords(&String::from_utf8_lossy(&body)),
                    refusal,
                );
            }
        };
        let is_json = request.header("content-type").is_some_and(|kind| kind.starts_with("application/json"));
        let fields =
            if is_json { Fields::of_json(&body) } else { Ok(Fields::of_form(&String::from_utf8_lossy(&body))) };
        let fields = match fields {
            Ok(fields) => fields,
            Err(why) => return json_answer(StatusCode::BAD_REQUEST, &json!({"error": why})),
        };
        if !is_json && request.address.parts().first().is_some_and(|part| part == "api") {
            let why = "Send a JSON object, with the header Content-Type: application/json.";
            return json_answer(StatusCode::UNSUPPORTED_MEDIA_TYPE, &json!({"error": why}));
        }
        // Another site can send a form, but not with our CSRF token, and it cannot send JSON.
        if !is_json && fields.text("form_key") != Some(&visit.form_key) {
            // Usually a login in another tab has replaced the session. Showing the form is as harmless as a link to it.
            let kept = "Nothing was changed: this form belongs to an earlier session. Check it, and send it again.";
            let why = "This form belongs to an earlier session or to another site. Reload its page.";
            let refuse = move |asked: &Asked| {
                preview::again(asked, &fields, Some(kept)).unwrap_or_else(|| asked.told(StatusCode::FORBIDDEN, why))
            };
            return render(self.asked(request, visit), &self.pages, refuse).await;
        }
        if request.address.path() == "/logout" {
            return login::log_out(&*self.authenticator, request).await;
        }
        render(self.asked(request, visit), &self.changes, move |asked| asked.take(&fields)).await
    }

    async fn log_in(&self, request: &Inbound, body: Body) -> Response {
        let limits = BodyLimits { bytes_max: 2 * LOGIN_BYTES_MAX, wait_max: FORM_WAIT_MAX };
        let mut charge = self.backend.body_charge();
        let body = match limits.read(body, &mut *charge).await {
            Ok(body) => body,
            Err(error) => return error.into_response(),
        };
        let fields = Fields::of_form(&String::from_utf8_lossy(&body));
        let (response, pending) = login::log_in(&*self.authenticator, request, &fields).await;
        let Some(login::PendingForm { path, fields, session }) = pending else { return response };
        let visitor = Visitor { session: Some(session), ..request.stranger(self.settings()) };
        let Ok(visit) = self.authenticator.authenticate(visitor).await else { return response };
        let cookie = response.headers().get(header::SET_COOKIE).cloned();
        let asked = Asked { address: Address::parse(&path, ""), ..self.asked(request, visit) };
        let restore = move |asked: &Asked| preview::again(asked, &Fields::of_form(&fields), None).unwrap_or(response);
        let mut form = render(asked, &self.pages, restore).await;
        if let Some(cookie) = cookie {
            form.headers_mut().insert(header::SET_COOKIE, cookie);
        }
        form
    }

    fn asked(&self, request: &Inbound, visit: Visit) -> Asked {
        Asked { address: request.address.clone(), visit, site: self.clone(), ticket: request.peer.ticket.clone() }
    }
}

/// Builds a response on a thread that may block.
async fn render(
    asked: Asked,
    turns: &Arc<Semaphore>,
    build: impl FnOnce(&Asked) -> Response + Send + 'static,
) -> Response {
    // The semaphore is never closed. A disconnect does not stop the thread, so the thread holds the permit.
    let turn = Arc::clone(turns).acquire_owned().await;
    let built = spawn_blocking(isolated_fn(move || {
        let _turn = turn;
        build(&asked)
    }));
    built.await.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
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
