//! `/`: is it well? Then what is wrong, how much goes through, and how to connect.

use maud::{Markup, html};

use super::connect::connect;
use super::frame::Page;
use super::model::{DirState, LogDir, Overview, Problem};
use super::parts::command::{command, shown};
use super::parts::figure::{count, figure, many, per_second, rate, size};
use super::parts::text::inert;

/// `history` is the plots of what the broker does.
pub(crate) fn page(overview: &Overview, history: &Markup) -> Page {
    let live = html! {
        (verdict(overview))
        (problems(&overview.problems))
        @if overview.topics == 0 { (begin(overview)) }
        (figures(overview))
        (history)
    };
    Page { title: summary(overview).0.to_owned(), live, still: connect(&overview.address, overview.topics > 0) }
}

/// Whether it is well, in a word and in a sentence.
fn summary(overview: &Overview) -> (&'static str, String) {
    let outages = overview.problems.iter().filter(|problem| problem.is_outage).count();
    match (outages, overview.problems.len()) {
        (0, 0) => ("All is well", "All is well.".to_owned()),
        (0, all) => ("Needs a look", format!("It works, and {} a look.", many(all, "thing needs", "things need"))),
        (1, _) => ("Something is down", "Something does not work now.".to_owned()),
        (outages, _) => ("Several things are down", format!("{} things do not work now.", count(outages as u64))),
    }
}

fn verdict(overview: &Overview) -> Markup {
    let (state, mark) = match overview.problems.first() {
        None => ("well", "✓"),
        Some(worst) if worst.is_outage => ("outage", "✕"),
        Some(_) => ("warning", "!"),
    };
    html! {
        div role="status" { h1.verdict.(state) { span.mark aria-hidden="true" { (mark) } (summary(overview).1) } }
        p.note {
            "Broker " (overview.node_id) " of cluster " code { (overview.cluster_id) } ", version " (overview.version)
        }
    }
}

fn problems(problems: &[Problem]) -> Markup {
    html! {
        @if !problems.is_empty() {
            ol.problems aria-label="What is wrong, the worst first" {
                @for problem in problems {
                    li.outage[problem.is_outage] {
                        p { strong { @if problem.is_outage { "Down: " } @else { "Look: " } } (inert(&problem.what)) " " a href=(problem.page) { "Details" } }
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
            p { a href="/create-topic" { "Create one" } ", or type this, which also sends it something:" }
            (shown(&command(&overview.address, "topics create orders --partitions 4", None)))
            (shown(&format!("echo hello | {}", command(&overview.address, "produce", Some("orders")))))
        }
    }
}

fn figures(overview: &Overview) -> Markup {
    let online: Vec<&LogDir> = overview.log_dirs.iter().filter(|dir| dir.state != DirState::Offline).collect();
    let free = online.iter().map(|dir| dir.free_bytes).min();
    let total = online.iter().min_by_key(|dir| dir.free_bytes).map_or(0, |dir| dir.total_bytes);
    let up = overview.brokers - overview.brokers_down.len();
    let leader =
        overview.quorum_leader.map_or_else(|| "no leader".to_owned(), |leader| format!("broker {leader} leads"));
    let text = |text: String| html! { (text) };
    html! {
        h2 { "Now" }
        dl.figures {
            (figure("Records in", &format!("{}/s", per_second(overview.messages_in)), &text(format!("{}, mean of a minute", rate(overview.bytes_in)))))
            (figure("Bytes out", &rate(overview.bytes_out), &text("to consumers".to_owned())))
            (figure("Lag", &super::groups::total_lag(overview.lag, overview.unknown_partitions), &html! { "records, " a href="/groups?sort=-lag" { (many(overview.groups, "group", "groups")) } }))
            (figure("Topics", &count(overview.topics as u64), &text(many(overview.partitions, "partition", "partitions"))))
            @if let Some(free) = free { (figure("Disk free", &size(free), &text(format!("of {}", size(total))))) }
            (figure("Brokers", &format!("{up} of {}", overview.brokers), &text(format!("quorum of {}, {leader}", overview.voters))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown_with(problems: Vec<Problem>) -> String {
        let overview =
            Overview { brokers: 1, voters: 1, quorum_leader: Some(1), topics: 1, problems, ..Overview::default() };
        page(&overview, &Markup::default()).live.into_string()
    }

    #[test]
    fn one_sentence_says_whether_it_is_well() {
        assert!(shown_with(Vec::new()).contains("All is well."));
        let problem = |is_outage| Problem {
            is_outage,
            what: "<x>".into(),
            next: String::new(),
            command: String::new(),
            page: "/".into(),
        };
        let page = shown_with(vec![problem(false)]);
        assert!(page.contains("It works, and 1 thing needs a look.") && page.contains("&lt;x&gt;"), "{page}");
        assert!(shown_with(vec![problem(true), problem(false)]).contains("Something does not work now."));
    }

    #[test]
    fn an_empty_broker_says_how_to_begin() {
        let page = page(&Overview { brokers: 1, ..Overview::default() }, &Markup::default());
        assert!(page.live.into_string().contains("hanzo-stream topics create orders"));
    }
}
