use stream_admin::problems::{Certificate, Disk, InvalidTopic, LaggingGroup, Rejection, Symptoms};

use super::*;

const NOW: i64 = 1_795_260_223_178;
const DAY: f64 = 86_400.0;

fn with(symptoms: Symptoms) -> Overview {
    let disks = vec![Disk { broker: 1, path: "/data".into(), total_bytes: 1000, free_bytes: 500 }];
    Overview { symptoms: Symptoms { now: NOW, disks, ..symptoms }, ..Overview::default() }
}

fn sentences(symptoms: Symptoms) -> Vec<String> {
    problems(&with(symptoms)).into_iter().map(|problem| problem.what).collect()
}

fn with_commands(overview: &Overview) -> Vec<String> {
    problems(overview).into_iter().map(|problem| format!("{} | {}", problem.what, problem.command)).collect()
}

fn group(name: &str, age: f64, kept: Option<f64>, growth: f64) -> LaggingGroup {
    let (age_seconds, growth) = (Some(age), Some(growth));
    LaggingGroup { group: name.into(), lag: 12_400, age_seconds, kept_seconds: kept, growth, ..LaggingGroup::default() }
}

#[test]
fn a_healthy_cluster_has_no_problem() {
    assert_eq!(problems(&with(Symptoms::default())), []);
}

#[test]
fn outages_come_first_then_data_loss_and_each_has_a_command() {
    let cause = |kind: &str, name: &str, message: &str, stops_partitions| {
        let mut cause = problems::Problem::new(ProblemKind::from_name(kind), name, message.into());
        (cause.effects, cause.is_outage) = (vec!["1 partition affected".into()], stops_partitions);
        cause
    };
    let mut overview = with(Symptoms {
        lagging: vec![LaggingGroup { group: "it's".into(), lost: 1200, ..LaggingGroup::default() }],
        invalid: vec![InvalidTopic { topic: "orders".into(), total: 30, recent: 20 }],
        ..Symptoms::default()
    });
    overview.causes =
        vec![cause("broker-down", "3", "broker 3 is down", false), cause("under-min-isr", "a-b-0", "too few", true)];
    overview.symptoms.disks[0].free_bytes = 99;
    assert_eq!(
        with_commands(&overview),
        [
            "Too few. 1 partition affected. | hanzo-stream topics describe a-b",
            "Group it's has lost 1,200 records: they were deleted before it read them. | hanzo-stream groups describe 'it'\\''s'",
            "Broker 3 is down. 1 partition affected. | hanzo-stream cluster status --output json",
            "Log directory /data of broker 1 is nearly full: 99 B of 1.0 kB free. | hanzo-stream cluster log-dirs --partitions",
            "30 records for orders failed schema validation, at least 20 of them in the last 5 minutes. | hanzo-stream topics problems orders",
        ]
    );
    assert_eq!(problems(&overview).iter().filter(|problem| problem.is_outage).count(), 1);
}

#[test]
fn the_next_step_is_that_of_the_kind_and_an_unknown_kind_is_shown() {
    let mut overview = with(Symptoms::default());
    let cause = |kind| problems::Problem::new(ProblemKind::from_name(kind), "", "bad".to_owned());
    overview.causes = vec![cause("store-owner"), cause("of-a-later-release")];

    let shown = problems(&overview);

    assert!(shown[0].next.starts_with("Decide which cluster may write"), "{shown:?}");
    assert_eq!(shown[0].manual, "docs/backup.md#one-writer");
    assert_eq!((shown[1].kind.as_str(), shown[1].is_warning), ("of-a-later-release", false));
}

#[test]
fn rare_and_old_invalid_records_are_only_a_note() {
    for (total, recent, expected) in [(1, 1, "1 record for t"), (500, 0, "500 records for t")] {
        let overview =
            with(Symptoms { invalid: vec![InvalidTopic { topic: "t".into(), total, recent }], ..Symptoms::default() });
        assert_eq!(problems(&overview), []);
        assert_eq!(notes(&overview), [format!("{expected} failed schema validation since the brokers started.")]);
    }
}

#[test]
fn groups_that_lose_records_come_before_those_that_fall_behind() {
    let lagging = vec![
        group("slow", 1380.0, Some(6.0 * DAY), 5.0),
        group("bursts", 60.0, Some(6.0 * DAY), 5.0),
        group("dead", 6.0 * DAY, Some(DAY), 0.0),
        group("late", 6.0 * DAY, Some(-60.0), 1.0),
        LaggingGroup { age_seconds: None, ..group("cold", 0.0, None, 1.0) },
        group("quick", DAY, Some(6.0 * DAY), -1.0),
        group("kept", 60.0 * DAY, None, 0.0),
    ];
    let cause = |name: &str| {
        problems::Problem::new(
            ProblemKind::GroupAboutToLoseRecords,
            name,
            format!("group {name} is about to lose records"),
        )
    };
    let overview = Overview {
        causes: ["dead", "late", "unlisted"].map(cause).into(),
        ..with(Symptoms { lagging, ..Symptoms::default() })
    };
    assert_eq!(
        problems(&overview).into_iter().map(|problem| problem.what).collect::<Vec<_>>(),
        [
            "Group late is about to lose records. Retention may delete unread records at any minute.",
            "Group dead is about to lose records. Retention deletes the oldest unread record at 2026-11-22 11:23 UTC, in 24 h.",
            "Group unlisted is about to lose records.",
            "Group slow is falling behind by 300 records a minute: its lag is 12,400 (23 min). Retention deletes the oldest unread record at 2026-11-27 11:23 UTC, in 6 d.",
            "Group cold is falling behind by 60 records a minute: its lag is 12,400.",
        ]
    );
}

#[test]
fn disks_and_certificates_name_their_broker_and_time() {
    let ends = |days: i64| Certificate {
        broker: 2,
        listener: "SSL".into(),
        address: "a:1".into(),
        ends: NOW + days * 86_400_000,
    };
    let symptoms = Symptoms {
        filling: vec![(3, "/data".into(), 21_600.0), (3, "/large".into(), 100_000.0)],
        certificates: vec![ends(12), ends(-1), ends(90), ends(12)],
        ..Symptoms::default()
    };
    assert_eq!(
        sentences(symptoms),
        [
            "The certificate of listener SSL on broker 2 has expired: clients refuse to connect.",
            "At the last hour's rate, log directory /data of broker 3 will be full at 2026-11-21 17:23 UTC, in 6 h.",
            "The certificate of listener SSL on broker 2 (and 1 more) expires at 2026-12-03 11:23 UTC, in 12 d.",
        ]
    );
}

#[test]
fn each_kind_of_rejection_is_listed_once() {
    let denied = RefusalKind::Right {
        principal: "User:it's".into(),
        operation: "READ".into(),
        resource: "TRANSACTIONAL_ID".into(),
        name: "-x".into(),
    };
    let refusal = |kind: &RefusalKind, why: &str| Rejection {
        broker: 2,
        kind: kind.clone(),
        reason: why.into(),
        address: "10.0.0.7".into(),
    };
    let rejections =
        vec![refusal(&denied, "no"), refusal(&RefusalKind::Login, "wrong"), refusal(&RefusalKind::Login, "old")];
    assert_eq!(
        with_commands(&with(Symptoms { rejections, ..Symptoms::default() })),
        [
            "Authorization denied for a client at 10.0.0.7 on broker 2: no. | hanzo-stream acls add --dry-run --principal='User:it'\\''s' --operation=read --transactional-id=-x",
            "Authentication failed for a client at 10.0.0.7 on broker 2: wrong (and 1 more). | hanzo-stream users list",
        ]
    );
}

#[test]
fn frequent_rebalances_are_a_problem() {
    let symptoms = Symptoms { frequent_rebalances: vec![("billing".into(), 24)], ..Symptoms::default() };
    assert_eq!(sentences(symptoms), ["Group billing rebalances frequently: 24 times in the last 5 minutes."]);
}
