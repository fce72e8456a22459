//! The hanzo-stream binary: its command line. `server` starts the broker; the other commands are clients.

mod arguments;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};
use stream_broker::{linux_host, logging};
use stream_cli::{BackupCommand, ListBackupsArguments};
use stream_config::{Arguments, Loaded, ServerConfig, Warning};
use stream_server::adopt::{self, AdoptArguments, ReportFormat};
use stream_server::ephemeral::EphemeralDir;
use stream_server::offline::{self, Confirmation, MetadataSource, OfflineError, RestoreOptions, RollbackPolicy};
use stream_server::service::{Service, Writes, load_as_service};
use stream_server::stored_archive::StoredArchive;
use stream_server::verify_archive::{self, VerifyArguments};
use stream_server::{help, process};

use crate::arguments::{
    AdoptCommand, ArchiveCommand, CaptureArguments, Command, CommandLine, OutputFormat, RecoverMetadataCommand,
    RecoverQuorumCommand, RepairLogCommand, RestoreCommand, ServerArguments, StoppedNodeArguments, StoreCheckArguments,
    StoreCommand,
};

/// Wrong usage or configuration, as `docs/configuration.md` lists the exit codes.
const EXIT_CONFIGURATION: u8 = 2;

fn main() -> ExitCode {
    if std::env::var_os("STREAM_FALLBACKS").is_some_and(|value| value == "yes") {
        stream_types::platform::force_fallbacks();
    }

    if let Some(status) = stream_cli::run_called_as(std::env::args_os().collect()) {
        return status;
    }
    stream_cli::answer_shell(CommandLine::command);
    let command = help::with_groups(numbers_are_values(CommandLine::command()));
    let words = connection_options_last(&command, std::env::args_os());
    let parsed = command.try_get_matches_from(words);
    let parsed = parsed.and_then(|mut matches| CommandLine::from_arg_matches_mut(&mut matches));
    let command_line = parsed.unwrap_or_else(|error| refuse(&error));
    match command_line.command {
        Command::Server(arguments) => server(arguments),
        Command::Capture(CaptureArguments { bootstrap_server, command_config, config, set }) => {
            let arguments = Arguments { config_file: config, set, ..Arguments::default() };
            process::run_capture(arguments, bootstrap_server, command_config)
        }
        Command::Adopt(AdoptCommand { dirs, dry_run, undo, config, output }) => {
            let format = match output {
                OutputFormat::Table => ReportFormat::Table,
                OutputFormat::Json => ReportFormat::Json,
            };
            process::close_new_files_to_others();
            adopt::run(&AdoptArguments { dirs, dry_run, undo, config, format })
        }
        Command::Store(StoreCommand::Check(arguments)) => check_store(arguments),
        Command::Archive(ArchiveCommand::Verify(arguments)) => verify_archive(&arguments),
        Command::Restore(RestoreCommand { in_place: true, node, .. }) => repair(node, offline::restore_in_place),
        Command::Restore(command) => restore(command),
        Command::RecoverQuorum(RecoverQuorumCommand { yes, node }) => repair(node, |config, dry_run| {
            let confirmation = match (dry_run, yes) {
                (true, _) => Confirmation::DryRun,
                (false, true) => Confirmation::Given,
                (false, false) => Confirmation::Prompt,
            };
            offline::recover_quorum(config, confirmation)
        }),
        Command::RecoverMetadata(RecoverMetadataCommand { from_backup, from, accept_loss, node }) => {
            let source = from.map(MetadataSource::Copy).or(from_backup.then_some(MetadataSource::Backup));
            let source = source.or(accept_loss.then_some(MetadataSource::Salvage));
            repair(node, |config, dry_run| offline::recover_metadata(config, source, dry_run))
        }
        Command::ReplayJournal(node) => repair(node, offline::replay_journal),
        Command::RepairLog(RepairLogCommand { partition, node }) => {
            repair(node, |config, dry_run| offline::repair_log(config, &partition, dry_run))
        }
        Command::Client(stream_cli::Command::Backup(BackupCommand::List(list))) if list.reads_store() => {
            list_backups(&list)
        }
        Command::Client(command) => run_client(command),
    }
}

/// Opens the object store for a command with `--archive`: only this crate can read a broker's configuration.
fn run_client(mut command: stream_cli::Command) -> ExitCode {
    if let Some(archive) = command.archive() {
        let arguments =
            Arguments { config_file: archive.config.clone(), set: archive.set.clone(), ..Arguments::default() };
        let status = run_offline(&arguments, Writes::Nothing, |config| {
            archive.store = Some(Box::new(StoredArchive::open(config)?));
            Ok(())
        });
        if archive.store.is_none() {
            return status;
        }
    }
    stream_cli::run(command, CommandLine::command())
}

fn check_store(StoreCheckArguments { config, set, output }: StoreCheckArguments) -> ExitCode {
    let mut has_failed = false;
    let arguments = Arguments { config_file: config, set, ..Arguments::default() };
    let status = run_offline(&arguments, Writes::Store, |config| {
        has_failed = !offline::check_store(config, matches!(output, OutputFormat::Json))?;
        Ok(())
    });
    if has_failed { ExitCode::FAILURE } else { status }
}

fn verify_archive(verify: &VerifyArguments) -> ExitCode {
    let arguments = Arguments { config_file: verify.config.clone(), set: verify.set.clone(), ..Arguments::default() };
    let mut verified = None;
    let status = run_offline(&arguments, Writes::Nothing, |config| {
        verified = Some(verify_archive::run(config, verify));
        Ok(())
    });
    verified.unwrap_or(status)
}

fn list_backups(list: &ListBackupsArguments) -> ExitCode {
    let (config, set, data_dir) = (list.config.clone(), list.set.clone(), list.data_dir.clone());
    let mut backups = None;
    let status = repair(StoppedNodeArguments { config, set, data_dir, dry_run: true }, |config, _| {
        offline::list_backups(config).map(|found| backups = Some(found))
    });
    backups.map_or(status, |backups| list.show(backups))
}

fn restore(command: RestoreCommand) -> ExitCode {
    let RestoreCommand { skip_damaged, at, clone, force, if_empty, accept_rollback, no_rollback, node, .. } = command;
    let rollback = match (accept_rollback, no_rollback) {
        (true, _) => RollbackPolicy::Accepted,
        (_, true) => RollbackPolicy::Declined,
        _ => RollbackPolicy::Recent,
    };

    repair(node, |config, dry_run| {
        let options = RestoreOptions { dry_run, skip_damaged, at, clone, force, if_empty, rollback };
        offline::restore_from_store(config, options)
    })
}

/// Runs an offline command with the node's configuration and `--dry-run`.
fn repair(
    node: StoppedNodeArguments,
    command: impl FnOnce(&ServerConfig, bool) -> Result<(), OfflineError>,
) -> ExitCode {
    let StoppedNodeArguments { config, set, data_dir, dry_run } = node;
    let arguments = Arguments { config_file: config, set, data_dir, ..Arguments::default() };
    let writes = if dry_run { Writes::Nothing } else { Writes::Everything };
    run_offline(&arguments, writes, |config| command(config, dry_run))
}

fn run_offline(
    arguments: &Arguments,
    writes: Writes,
    command: impl FnOnce(&ServerConfig) -> Result<(), OfflineError>,
) -> ExitCode {
    // An interrupted command is run again, so there is nothing to finish first.
    if let Err(error) = process::exit_at_stop_signals() {
        eprintln!("hanzo-stream: warning: cannot catch SIGTERM: {error}");
    }

    let loaded = load_as_service(arguments, writes).map(|(loaded, _)| loaded).map_err(OfflineError::Refused);
    let warnings = loaded.iter().flat_map(|loaded| &loaded.warnings);
    // The other warnings concern a running broker.
    for warning in warnings.filter(|warning| matches!(warning, Warning::Unknown { .. })) {
        eprintln!("hanzo-stream: warning: {warning}");
    }

    // The other commands create at most a file for their user, such as digests.
    if writes != Writes::Nothing {
        process::close_new_files_to_others();
    }

    match loaded.and_then(|loaded| command(&loaded.config)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("hanzo-stream: {error}");
            error.exit_code()
        }
    }
}

/// Moves the options that every client command takes behind the subcommand, as in `-b HOST:PORT topics list`.
fn connection_options_last(mut command: &clap::Command, mut words: impl Iterator<Item = OsString>) -> Vec<OsString> {
    const OPTIONS: [&str; 7] =
        ["-b", "--bootstrap-server", "--command-config", "--profile", "--timeout", "-o", "--output"];
    let takes_them =
        |command: &clap::Command| command.get_arguments().any(|it| it.get_long() == Some("bootstrap-server"));
    let (mut path, mut moved) = (Vec::from_iter(words.next()), Vec::new());
    while command.has_subcommands()
        && !takes_them(command)
        && let Some(word) = words.next()
    {
        let text = word.to_string_lossy().into_owned();
        if OPTIONS.contains(&text.split('=').next().unwrap_or_default()) {
            moved.push(word);
            moved.extend(if text.contains('=') { None } else { words.next() });
            continue;
        }
        path.push(word);
        let Some(subcommand) = command.find_subcommand(&text) else { break };
        command = subcommand;
    }
    // The next word may be a further subcommand, as in `cluster quorum add`.
    let mut words = words.peekable();
    path.extend(words.next_if(|word| command.find_subcommand(word).is_some()));
    path.into_iter().chain(moved).chain(words).collect()
}

/// Has `-1` taken for the value that it is meant as, so that the option can say what is wrong with it.
fn numbers_are_values(command: clap::Command) -> clap::Command {
    let takes_hyphens = |argument: &clap::Arg| argument.is_allow_hyphen_values_set();
    let command =
        command.mut_args(|argument| match argument.get_action().takes_values() && !takes_hyphens(&argument) {
            true => argument.allow_negative_numbers(true),
            false => argument,
        });
    command.mut_subcommands(numbers_are_values)
}

/// Says in one line what is wrong with the arguments; help and versions are no error.
fn refuse(error: &clap::Error) -> ! {
    use clap::error::{ContextKind, ContextValue, ErrorKind};
    let is_wrong = error.use_stderr() && error.kind() != ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    if !is_wrong {
        error.exit();
    }
    let is_topic = |value: &ContextValue| matches!(value, ContextValue::String(name) if name == "--topic");
    let takes_names = std::env::args().nth(1).is_some_and(|name| ["topics", "produce", "consume"].contains(&&*name));
    if takes_names && error.get(ContextKind::InvalidArg).is_some_and(is_topic) {
        eprintln!("hanzo-stream: write the topic's name without --topic; see --help");
        std::process::exit(EXIT_CONFIGURATION.into());
    }
    let text = error.render().to_string();
    let told =
        text.lines().map(str::trim).take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"));
    let mut line = String::new();
    // An unknown option is rarely meant as a name, and `topics delete -- --dry-run orders` would delete the topic.
    for part in told.filter(|line| !line.is_empty() && !line.starts_with("tip: to pass '--")) {
        let part = part.trim_start_matches("error: ").trim_start_matches("tip: ");
        let joint = if line.is_empty() || line.ends_with(':') { " " } else { "; " };
        line.push_str(joint);
        line.push_str(part);
    }
    eprintln!("hanzo-stream:{line}; see --help");
    std::process::exit(EXIT_CONFIGURATION.into());
}

fn server(arguments: ServerArguments) -> ExitCode {
    #[cfg(feature = "planted")]
    std::env::var("HANZO_STREAM_PLANTED").into_iter().for_each(stream_types::planted::choose);
    let ServerArguments { config, set, data_dir, check, ephemeral, state_dir, prepare } = arguments;
    let temporary = match ephemeral.then(EphemeralDir::create).transpose() {
        Ok(temporary) => temporary,
        Err(error) => {
            eprintln!("hanzo-stream: cannot create a data directory in {}: {error}", std::env::temp_dir().display());
            return ExitCode::from(EXIT_CONFIGURATION);
        }
    };
    let data_dir = temporary.as_ref().map(|temporary| temporary.path().to_owned()).or(data_dir);
    let arguments = Arguments { config_file: config, set, data_dir, ephemeral, ignore_environment: false };
    let service = state_dir.as_deref().map(Service::new);
    if prepare && let Some(service) = &service {
        return service.prepare(&arguments).map_or_else(|reason| refuse_start(&reason), |()| ExitCode::SUCCESS);
    }

    let (config, warnings) = match load_server(&arguments, service.as_ref(), check) {
        Ok(loaded) => loaded,
        Err(reason) => return refuse_start(&reason),
    };

    logging::start(config.log_format, &config.log_level);
    if !check {
        logging::begin_with_version();
    }
    for warning in &warnings {
        tracing::warn!(target: "configuration", "{warning}");
    }
    let status = if check { describe(&config) } else { process::run_server(config, service) };
    logging::finish();
    status
}

/// The configuration and its warnings. `service` is given under the unit; a check finds it by its file.
fn load_server(
    arguments: &Arguments,
    service: Option<&Service>,
    is_check: bool,
) -> Result<(ServerConfig, Vec<String>), String> {
    let mut lines = Vec::new();
    let (Loaded { mut config, warnings }, service) = match service {
        Some(service) => {
            let resolved = service.resolve(arguments)?;
            lines.extend(resolved.warning);
            (resolved.loaded, Some(service.clone()))
        }
        None if is_check => load_as_service(arguments, Writes::Nothing)?,
        None => (stream_broker::load_config(arguments).map_err(|error| error.to_string())?, None),
    };

    if let Some(service) = service {
        service.check(&mut config)?;
    }
    lines.extend(warnings.iter().map(ToString::to_string));
    Ok((config, lines))
}

fn refuse_start(reason: &str) -> ExitCode {
    process::notify_failure(reason);
    eprintln!("hanzo-stream: {reason}");
    ExitCode::from(EXIT_CONFIGURATION)
}

fn describe(config: &ServerConfig) -> ExitCode {
    print!("{}", config.describe());
    for doubt in stream_broker::client_warnings(config)
        .into_iter()
        .chain(stream_broker::missing_log_dirs(&*linux_host(), config))
    {
        tracing::warn!(target: "configuration", "{doubt}");
    }
    if let Err(error) = stream_broker::check_data(&*linux_host(), config) {
        logging::last_words(error);
        return ExitCode::from(EXIT_CONFIGURATION);
    }
    ExitCode::SUCCESS
}
