//! `/`: the cluster's health and problems, its totals, and how to connect.

use axum::response::Response;
use maud::{Markup, html};

use super::connect::connect;
use super::frame::{Page, is_offered};
use super::model::{DirState, Overview, Problem};
use super::parts::command::{command, shown};
use super::parts::figure::{count, figure, many, per_second, rate, size};
use super::parts::missing::banner;
use super::parts::text::inert;
use super::{Action, Actions, Asked, PastOf, history, problems};
use crate::Readiness;

pub(super) fn answer(asked: &Asked) -> Response {
    let mut overview = asked.visit.console.overview();
    (overview.problems, overview.notes) = (problems::problems(&overview), problems::notes(&overview));
    if let Readiness::NotReady(reason) = asked.site.backend.readiness() {
        overview.problems.insert(0, problems::not_ready(&overview, &reason));
    }
    asked.show(&overview, |overview| page(overview, asked.actions(), &history::of_brokers(asked, PastOf::Cluster)))
}

fn page(overview: &Overview, actions: Actions<'_>, charts: &Markup) -> Page {
    let (state, mark, title, headline) = health(overview);
    let live = html! {
        div role="status" { h1.verdict.(state) { span.mark aria-hidden="true" { (mark) } (headline) } }
        p.note { "Cluster " code { (overview.cluster_id) } ", served by broker " (overview.node_id) ", version " (overview.version) }
        (problem_list(&overview.problems, actions))
        (banner(&overview.missing))
        @for note in &overview.notes { p.note { (inert(note)) } }
        @if overview.topics == 0 && actions.may(Action::CreateTopic) { (begin(overview)) }
        (figures(overview))
        (charts)
    };
    Page { title: title.to_owned(), live, still: connect(&overview.address, overview.topics > 0) }
}

/// The class, mark, title and headline.
fn health(overview: &Overview) -> (&'static str, &'static str, &'static str, String) {
    let problems = many(overview.problems.len(), "problem", "problems");
    if overview.problems.iter().any(|problem| problem.is_outage) {
        ("outage", "✕", "Outage", format!("Outage: {problems}."))
    } else if !overview.problems.is_empty() {
        ("warning", "!", "Needs attention", format!("The cluster needs attention: {problems}."))
    } else if !overview.missing.is_empty() {
        ("warning", "?", "Health unknown", "The cluster's health is partly unknown.".to_owned())
    } else {
        ("well", "✓", "Healthy", "The cluster is healthy.".to_owned())
    }
}

fn problem_list(problems: &[Problem], actions: Actions<'_>) -> Markup {
    html! {
        @if !problems.is_empty() {
            ol.problems aria-label="Problems, the most severe first" {
                @for problem in problems {
                    li.outage[problem.is_outage] {
                        p { strong { @if problem.is_outage { "Outage: " } @else { "Warning: " } } (inert(&problem.what)) @if is_offered(&problem.page, actions) { " " a href=(problem.page) { "Details" } } }
                        p { (problem.next) }
                        (shown(&problem.command))
                    }
                }
            }
        }
    }
}

fn begin(overview: &Overview) -> Markup {
    html! {
        section.empty {
            h2 { "No topics yet" }
            p { a href="/create-topic" { "Create one" } ", or create it and produce a record with the CLI:" }
            (shown(&command(&overview.address, "topics create orders --partitions 4", None)))
            (shown(&format!("echo hello | {}", command(&overview.address, "produce", Some("orders")))))
        }
    }
}

fn figures(overview: &Overview) -> Markup {
    let fullest =
        overview.log_dirs.iter().filter(|dir| dir.state != DirState::Offline).min_by_key(|dir| dir.free_bytes);
    let up = overview.brokers - overview.brokers_down.len();
    let leader = overview
        .quorum_leader
        .map_or_else(|| "no active controller".to_owned(), |leader| format!("active controller {leader}"));
    let text = |text: String| html! { (text) };
    html! {
        h2 { "Cluster totals" }
        dl.figures {
            (figure("Records in", &format!("{}/s", per_second(overview.messages_in)), &text(format!("{}, one-minute average", rate(overview.bytes_in)))))
            (figure("Bytes out", &rate(overview.bytes_out), &text("to consumers".to_owned())))
            (figure("Lag", &super::groups::total_lag(overview.lag, overview.unknown_partitions), &html! { "records, " a href="/groups?sort=-lag" { (many(overview.groups, "group", "groups")) } }))
            (figure("Topics", &count(overview.topics as u64), &text(many(overview.partitions, "partition", "partitions"))))
            @if let Some(dir) = fullest { (figure("Least disk free", &size(dir.free_bytes), &text(format!("of {}, broker {}", size(dir.total_bytes), dir.broker)))) }
            (figure("Brokers up", &format!("{up} of {}", overview.brokers), &text(format!("{}, {leader}", many(overview.voters, "voter", "voters")))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown_with(problems: Vec<Problem>) -> String {
        let overview =
            Overview { brokers: 1, voters: 1, quorum_leader: Some(1), topics: 1, problems, ..Overview::default() };
        page(&overview, Actions::ALL, &Markup::default()).live.into_string()
    }

    #[test]
    fn the_headline_follows_the_worst_problem() {
        assert!(shown_with(Vec::new()).contains("The cluster is healthy."));
        let problem = |is_outage| Problem {
            is_outage,
            what: "<x>".into(),
            next: String::new(),
            command: String::new(),
            page: "/".into(),
        };
        let page = shown_with(vec![problem(false)]);
        assert!(page.contains("The cluster needs attention: 1 problem.") && page.contains("&lt;x&gt;"), "{page}");
        assert!(shown_with(vec![problem(true), problem(false)]).contains("Outage: 2 problems."));
    }

    #[test]
    fn a_partial_result_is_not_called_healthy() {
        let missing = vec![crate::console::Missing { broker: Some(2), what: "Broker 2 is missing.".into() }];
        let page =
            page(&Overview { missing, ..Overview::default() }, Actions::ALL, &Markup::default()).live.into_string();
        assert!(page.contains("partly unknown") && page.contains("Broker 2 is missing."), "{page}");
    }

    #[test]
    fn an_empty_broker_says_how_to_begin() {
        let page = page(&Overview { brokers: 1, ..Overview::default() }, Actions::ALL, &Markup::default());
        assert!(page.live.into_string().contains("hanzo-stream topics create orders"));
    }
}
