//! The response where no login would help: the reason, and what to use instead.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use maud::{DOCTYPE, html};
use serde_json::json;
use stream_http::retry_later;

use super::address::Address;
use super::frame::head;
use super::json_answer;
use super::parts::command::shown;

/// As [`answer`], for a reason that will pass.
pub(super) fn for_now(address: &Address, why: &str) -> Response {
    retry_later(answer(address, why))
}

/// The same for every path; it says nothing about the broker.
pub(super) fn answer(address: &Address, why: &str) -> Response {
    if address.parts().first().is_some_and(|part| part == "api") {
        return json_answer(StatusCode::FORBIDDEN, &json!({"error": why}));
    }
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            (head("Console unavailable"))
            body {
                main #main {
                    h1 { "Console unavailable" }
                    p { (why) }
                    p { "The command line shows the same, with your credentials in " code { "client.properties" } ":" }
                    (shown("hanzo-stream cluster status --bootstrap-server HOST:PORT --command-config client.properties"))
                    (shown("hanzo-stream topics list --bootstrap-server HOST:PORT --command-config client.properties"))
                    (shown("hanzo-stream groups list --bootstrap-server HOST:PORT --command-config client.properties"))
                    p { "The broker's HTTP listener serves metrics at " code { "/metrics" } " and readiness at " code { "/readyz" } "." }
                }
            }
        }
    };
    (StatusCode::FORBIDDEN, [(header::CONTENT_TYPE, "text/html; charset=utf-8")], page.into_string()).into_response()
}
