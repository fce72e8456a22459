//! The top-level `--help`, which lists the commands in groups.

use clap::Command;

/// Each heading with its commands. A test checks that none is missing.
const GROUPS: &[(&str, &[&str])] = &[
    ("Everyday commands", &["server", "topics", "produce", "consume", "groups", "schemas", "queues", "dead-letters"]),
    ("Administration commands", &["cluster", "configs", "users", "acls", "plan", "apply", "export"]),
    ("Backup and migration commands", &["store", "backup", "restore", "archive", "mirror", "adopt"]),
    ("Repair commands", &["dump", "repair-log", "replay-journal", "recover-metadata", "recover-quorum"]),
    ("Other commands", &["capture", "perf", "completions", "man", "help"]),
];

/// clap has no headings for subcommands. So it aligns and wraps them as one list, and the headings are inserted into that.
pub fn with_groups(command: Command) -> Command {
    let mut ordered = Command::new("list").disable_help_subcommand(true).help_template("{subcommands}");
    for &name in GROUPS.iter().flat_map(|(_, names)| *names) {
        // clap adds `help` only when it parses.
        let about = command.find_subcommand(name).and_then(Command::get_about).cloned();
        let about = about.unwrap_or_else(|| "Print this message, or the help of a command".into());
        ordered = ordered.subcommand(Command::new(name).about(about));
    }

    let header = *command.get_styles().get_header();
    let literal = *ordered.get_styles().get_literal();
    let mut list = ordered.render_help().ansi().to_string();
    for (heading, names) in GROUPS {
        let first = format!("  {literal}{}{literal:#}", names[0]);
        list = list.replacen(&first, &format!("\n{header}{heading}:{header:#}\n{first}"), 1);
    }

    let usage = "{about-with-newline}\n{usage-heading} {usage}";
    command.help_template(format!("{usage}\n{list}\n{header}Options:{header:#}\n{{options}}"))
}
