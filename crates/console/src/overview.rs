//! `/`: the cluster's health and problems, its totals, and how to connect.

use axum::response::Response;
use maud::{Html, html};
use stream_admin::problems::NAMED_MAX;
use stream_http::Readiness;
use stream_types::ProblemKind;

use super::connect::connect;
use super::frame::{Page, is_offered};
use super::model::{DirState, Overview, Problem};
use super::parts::command::{command, shown};
use super::parts::figure::{count, figure, many, per_second, rate, size};
use super::parts::missing::banner;
use super::parts::text::inert;
use super::{Action, Actions, Asked, PastOf, history, problems, stuck};

/// Notes on the page. JSON has all.
const NOTES_MAX: usize = 20;

pub(super) fn answer(asked: &Asked) -> Response {
    let mut overview = asked.visit.console.overview();
    (overview.problems, overview.notes) = (problems::problems(&overview), problems::notes(&overview));
    if let Readiness::NotReady(reason) = asked.site.backend.readiness() {
        overview.problems.insert(0, problems::not_ready(&overview, &reason));
    }
    asked.show(&overview, |overview| page(overview, asked.actions(), &history::of_brokers(asked, PastOf::Cluster)))
}

fn page(overview: &Overview, actions: Actions<'_>, charts: &Html) -> Page {
    let (state, mark, title, headline) = health(overview);
    let live = html! {
        div role="status" { h1.verdict.(state) { span.mark aria-hidden="true" { (mark) } (headline) } }
        p.note { "Cluster " code { (overview.cluster_id) } ", served by broker " (overview.node_id) ", version " (overview.version) }
        (problem_list(&overview.problems, actions))
        (banner(&overview.missing))
        (actions.limited_view())
        @for note in overview.notes.iter().take(NOTES_MAX) { p.note { (inert(note)) } }
        (rest(overview.notes.len(), NOTES_MAX))
        @if overview.topics == 0 && !overview.is_limited && actions.may(Action::CreateTopic) { (begin(overview)) }
        (figures(overview))
        (charts)
    };
    Page { title: title.to_owned(), live, still: connect(&overview.address, overview.topics > 0) }
}

/// The class, mark, title and headline. As in `cluster status`, warnings do not make the cluster unhealthy.
fn health(overview: &Overview) -> (&'static str, &'static str, &'static str, String) {
    let (warnings, problems): (Vec<&Problem>, Vec<&Problem>) =
        overview.problems.iter().partition(|problem| problem.is_warning);
    let counted = many(problems.len(), "problem", "problems");
    let end = |joint: &str| match warnings.len() {
        0 => ".".to_owned(),
        count => format!("{joint} {}.", many(count, "warning", "warnings")),
    };
    let calm = if warnings.is_empty() { "well" } else { "warning" };
    if problems.iter().any(|problem| problem.is_outage) {
        ("outage", "✕", "Outage", format!("Outage: {counted}{}", end(" and")))
    } else if !problems.is_empty() {
        ("warning", "!", "Needs attention", format!("The cluster needs attention: {counted}{}", end(" and")))
    } else if !overview.missing.is_empty() {
        ("warning", "?", "Health unknown", format!("The cluster's health is partly unknown{}", end(", with")))
    } else if overview.is_limited {
        (calm, "?", "Limited view", format!("No problems in what you may see{}", end(", but")))
    } else {
        (calm, "✓", "Healthy", format!("The cluster is healthy{}", end(", with")))
    }
}

fn severity(problem: &Problem) -> &'static str {
    match (problem.is_warning, problem.is_outage) {
        (true, _) => "Warning",
        (false, true) => "Outage",
        (false, false) => "Problem",
    }
}

/// One card for each kind, where its first problem ranks.
fn problem_list(problems: &[Problem], actions: Actions<'_>) -> Html {
    let mut cards: Vec<Vec<&Problem>> = Vec::new();
    for problem in problems {
        match cards.iter_mut().find(|card| (&card[0].kind, severity(card[0])) == (&problem.kind, severity(problem))) {
            Some(card) => card.push(problem),
            None => cards.push(vec![problem]),
        }
    }
    html! {
        @if !cards.is_empty() {
            ol.problems aria-label="Problems and warnings, the most severe first" { @for problems in &cards { (card(problems, actions)) } }
        }
    }
}

fn card(problems: &[&Problem], actions: Actions<'_>) -> Html {
    let first = problems[0];
    let details = |problem: &Problem| {
        html! {
            @if let Some(partition) = &problem.stuck { (stuck::record_link(partition, actions)) }
            @if is_offered(&problem.page, actions) { " " a href=(problem.page) { "Details" } }
        }
    };
    html! {
        li.outage[first.is_outage] {
            p {
                strong { (severity(first)) ": " }
                @if problems.len() == 1 { (inert(&first.what)) (details(first)) } @else { (count(problems.len() as u64)) " " (plural(first)) "." }
            }
            @if problems.len() > 1 {
                table { tbody { @for problem in problems.iter().take(NAMED_MAX) { tr { td { (inert(&problem.what)) } td { (details(problem)) } } } } }
                (rest(problems.len(), NAMED_MAX))
            }
            p { @if problems.len() > 1 { "For the first: " } (first.next) }
            (shown(&first.command))
            p.note { "In the manual: " (first.manual) }
        }
    }
}

/// Follows a number.
fn plural(problem: &Problem) -> String {
    match ProblemKind::from_name(&problem.kind) {
        ProblemKind::GroupLostRecords => "groups have lost records".to_owned(),
        ProblemKind::GroupAboutToLoseRecords => "groups are about to lose records".to_owned(),
        ProblemKind::GroupFallingBehind => "groups are falling behind".to_owned(),
        ProblemKind::GroupStuck => "groups are stuck".to_owned(),
        ProblemKind::GroupRebalancing => "groups rebalance frequently".to_owned(),
        ProblemKind::InvalidRecords => "topics get invalid records".to_owned(),
        ProblemKind::BrokerDown => "brokers are down".to_owned(),
        other if problem.is_warning => format!("warnings of the kind {other}"),
        other => format!("problems of the kind {other}"),
    }
}

/// Counts what a list leaves out.
fn rest(all: usize, shown: usize) -> Html {
    html! { @if all > shown { p.note { "And " (count((all - shown) as u64)) " more; " a href="/api/v1/overview" { "the JSON" } " has all." } } }
}

fn begin(overview: &Overview) -> Html {
    html! {
        section.empty {
            h2 { "No topics yet" }
            p { a href="/create-topic" { "Create one" } ", or create it and produce a record with the CLI:" }
            (shown(&command(&overview.address, "topics create orders --partitions 4", None)))
            (shown(&format!("echo hello | {}", command(&overview.address, "produce", Some("orders")))))
        }
    }
}

fn figures(overview: &Overview) -> Html {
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
            (figure("Lag", &super::groups::total_lag(overview.lag, overview.unknown_partitions), &html! { "offsets, " a href="/groups?sort=-lag" { (many(overview.groups, "group", "groups")) } }))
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
        page(&overview, Actions::ALL, &Html::default()).live.into_string()
    }

    #[test]
    fn the_headline_follows_the_worst_problem() {
        assert!(shown_with(Vec::new()).contains("The cluster is healthy."));
        let problem = |is_outage| Problem {
            kind: ProblemKind::GroupFallingBehind.to_string(),
            is_outage,
            is_warning: false,
            what: "<x>".into(),
            next: String::new(),
            manual: String::new(),
            command: String::new(),
            page: "/".into(),
            stuck: None,
        };
        let page = shown_with(vec![problem(false)]);
        assert!(page.contains("The cluster needs attention: 1 problem.") && page.contains("&lt;x&gt;"), "{page}");
        assert!(shown_with(vec![problem(true), problem(false)]).contains("Outage: 2 problems."));
        let warning = Problem { is_warning: true, ..problem(false) };
        assert!(shown_with(vec![warning.clone(); 3]).contains("The cluster is healthy, with 3 warnings."));
        assert!(shown_with(vec![problem(false), warning]).contains("needs attention: 1 problem and 1 warning."));
        let page = shown_with(vec![problem(false); 9]);
        assert!(page.contains("9 groups are falling behind.") && page.contains("And 4 more"), "{page}");
        assert_eq!((page.matches("<li").count(), page.matches("<tr>").count()), (1, 5));
    }

    #[test]
    fn a_partial_result_is_not_called_healthy() {
        let missing = vec![crate::Missing { broker: Some(2), what: "Broker 2 is missing.".into() }];
        let page =
            page(&Overview { missing, ..Overview::default() }, Actions::ALL, &Html::default()).live.into_string();
        assert!(page.contains("partly unknown") && page.contains("Broker 2 is missing."), "{page}");
    }

    #[test]
    fn an_empty_broker_says_how_to_begin() {
        let page = page(&Overview { brokers: 1, ..Overview::default() }, Actions::ALL, &Html::default());
        assert!(page.live.into_string().contains("hanzo-stream topics create orders"));
    }
}
