//! The hanzo-stream binary: its command line. `server` starts the broker; the other commands are clients.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use stream_broker::{linux_host, logging};
use stream_cli::{BackupCommand, ListBackupsArguments, key_and_value};
use stream_config::{Arguments, Loaded, ServerConfig, Warning};
use stream_server::adopt::{self, AdoptArguments, ReportFormat};
use stream_server::ephemeral::EphemeralDir;
use stream_server::offline::{self, Confirmation, MetadataSource, OfflineError, RestoreOptions};
use stream_server::service::{Service, Writes, load_as_service};
use stream_server::{help, process};
use stream_types::WallMillis;

/// Wrong usage or configuration, as `docs/configuration.md` lists the exit codes.
const EXIT_CONFIGURATION: u8 = 2;

/// A Kafka-compatible event streaming broker in one binary.
#[derive(Parser)]
#[command(name = "hanzo-stream", version, propagate_version = true, arg_required_else_help = true)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
#[allow(clippy::large_enum_variant)]
enum Command {
    /// Run a broker; without options, a single-node cluster on localhost.
    #[command(after_help = SERVER_EXAMPLES)]
    Server(ServerArguments),
    /// Accept events from PostHog's SDKs, and produce them to a cluster
    #[command(after_help = CAPTURE_EXAMPLES)]
    Capture(CaptureArguments),
    /// Take over the data directory of a stopped Apache Kafka node (3.7 to 4.x, KRaft)
    #[command(after_help = ADOPT_EXAMPLES)]
    Adopt(AdoptCommand),
    /// Check that an object store does what a broker needs
    #[command(subcommand, after_help = STORE_EXAMPLES)]
    Store(StoreCommand),
    /// Restore a lost node from the object store, or prepare a copied backup for its first start
    #[command(after_help = RESTORE_EXAMPLES)]
    Restore(RestoreCommand),
    /// Make a stopped node the sole voter after most voters have lost their disks
    #[command(after_help = RECOVER_QUORUM_EXAMPLES)]
    RecoverQuorum(RecoverQuorumCommand),
    /// Restore the damaged metadata of a sole voter beside its partitions, or accept its loss
    #[command(after_help = RECOVER_METADATA_EXAMPLES)]
    RecoverMetadata(RecoverMetadataCommand),
    /// Complete the segments of a crashed node, before a rollback
    #[command(after_help = REPLAY_JOURNAL_EXAMPLES)]
    ReplayJournal(StoppedNodeArguments),
    /// Keep the intact records of a damaged partition that has no other replica
    #[command(after_help = REPAIR_LOG_EXAMPLES)]
    RepairLog(RepairLogCommand),
    #[command(flatten)]
    Client(stream_cli::Command),
}

const SERVER_EXAMPLES: &str = "\
Examples:
  hanzo-stream server
      Kafka on localhost:9092, console and metrics on http://localhost:8080, data in ./data
  hanzo-stream server --data-dir /var/lib/hanzo-stream \\
      --set listeners=PLAINTEXT://0.0.0.0:9092
      the same for other machines
  hanzo-stream server --config server.properties --check
      prints the effective configuration without starting
  hanzo-stream server --ephemeral
      for tests: prints its address, such as 127.0.0.1:40123, once it is ready

Keys are those of Kafka's server.properties, and a few of our own that begin with 'hanzo.'.
Later sources win: the file, the environment (KAFKA_CFG_NUM_PARTITIONS=8 or
KAFKA_NUM_PARTITIONS=8), --set.

Exit status: 0 stopped on request, 2 wrong usage or configuration, 4 the storage failed.";

const CAPTURE_EXAMPLES: &str = "\
Examples:
  hanzo-stream capture --set hanzo.capture.tokens=phc_abc:team_1
      from http://localhost:3000 to the topic events_plugin_ingestion at localhost:9092
  hanzo-stream capture --bootstrap-server kafka:9092 \\
      --command-config client.properties --config capture.properties
      with a login; changes to hanzo.capture.tokens in the file apply while it runs

Exit status: 0 stopped on request, 2 wrong usage or configuration.";

const ADOPT_EXAMPLES: &str = "\
Examples:
  hanzo-stream adopt /bitnami/kafka/data --dry-run
      reports what was found and what cannot be migrated; nothing is changed
  hanzo-stream adopt /bitnami/kafka/data
      the same, and then the directory is this broker's: Kafka will not start on it any more
  hanzo-stream adopt /disk1/kafka /disk2/kafka
      a node with several log.dirs
  hanzo-stream adopt --undo /bitnami/kafka/data
      rollback: Apache Kafka starts on the directory again, with what was written since

Exit status: 0 done (with --dry-run: possible), 2 refused, 4 the storage failed.";

const STORE_EXAMPLES: &str = "\
Examples:
  hanzo-stream store check --config server.properties
      needs no broker, is safe beside a running one, and ends within a minute
  hanzo-stream store check --set hanzo.store.url=s3://my-bucket/stream --output json

Exit status: 0 a broker can use the store, 1 it would fail there, 2 wrong usage or configuration.";

const RESTORE_EXAMPLES: &str = "\
Examples:
  hanzo-stream restore --config server.properties --dry-run
      verifies the last backup in hanzo.store.url, and shows what it holds
  hanzo-stream restore --config server.properties
      fills the empty log.dirs from it; the old nodes can no longer write to the store
  hanzo-stream restore --config server.properties --if-empty
      before every start, as in an init container: restores only after the volume was lost
  hanzo-stream restore --config clone.properties --clone --at 30m
      the cluster of 30 minutes ago, to rehearse
  hanzo-stream restore --in-place --data-dir /var/lib/hanzo-stream
      after a volume snapshot of a single node was put there, and before the broker starts

Exit status: 0 done, 2 refused (such as a directory with data), 4 the backup is damaged or
the storage failed.";

const RECOVER_QUORUM_EXAMPLES: &str = "\
Examples:
  hanzo-stream recover-quorum --config server.properties --dry-run
      which voters would be removed, and which partitions may lose records
  hanzo-stream recover-quorum --config server.properties
      the removed voters can rejoin only with empty data directories

Exit status: 0 done, 2 refused or not confirmed, 4 the storage failed.";

const RECOVER_METADATA_EXAMPLES: &str = "\
Examples:
  hanzo-stream recover-metadata --config server.properties --dry-run
      names the damage, and what each source would give
  hanzo-stream recover-metadata --config server.properties --from-backup
  hanzo-stream recover-metadata --config server.properties --accept-loss
      revoked access may return; nothing is deleted until you acknowledge

Exit status: 0 done, 2 refused (such as a node with other voters), 4 the storage failed.";

const REPLAY_JOURNAL_EXAMPLES: &str = "\
Examples:
  hanzo-stream replay-journal --config server.properties
      only needed before another program uses the directories: a broker replays at startup

Exit status: 0 done, 2 refused (such as a running node), 4 the journal is damaged or the storage failed.";

const REPAIR_LOG_EXAMPLES: &str = "\
Examples:
  hanzo-stream repair-log orders-0 --config server.properties --dry-run
      reads the whole log, and names the offsets that are lost
  hanzo-stream repair-log orders-0 --config server.properties
      sets the damaged bytes aside; every other record keeps its offset

Exit status: 0 done, 2 refused (such as a running node, or other replicas), 4 the storage failed.";

#[derive(Subcommand)]
enum StoreCommand {
    /// Try every kind of request on hanzo.store.url, with objects of its own
    #[command(after_help = STORE_EXAMPLES)]
    Check(StoreCheckArguments),
}

#[derive(Args)]
struct StoreCheckArguments {
    /// Read keys from the broker's .properties file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Set a key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    set: Vec<(String, String)>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value = "table")]
    output: OutputFormat,
}

#[derive(Args)]
struct RepairLogCommand {
    /// The topic and the partition's number, such as orders-0
    partition: String,

    #[command(flatten)]
    node: StoppedNodeArguments,
}

#[derive(Args)]
struct RestoreCommand {
    /// The backup has already been copied into the data directories
    #[arg(long)]
    in_place: bool,

    /// Leave out the records in damaged or missing objects, instead of failing
    #[arg(long, conflicts_with = "in_place")]
    skip_damaged: bool,

    /// Restore the cluster as it was at this time, such as 2026-03-01T12:00:00Z, or 15m for 15 minutes ago
    #[arg(long, value_name = "TIME", value_parser = moment, conflicts_with = "in_place")]
    at: Option<WallMillis>,

    /// Make a cluster that reads the object store and never changes it, beside the one that runs
    #[arg(long, conflicts_with = "in_place")]
    clone: bool,

    /// Do not watch for backups of a running cluster, and take the object store from it
    #[arg(long, conflicts_with_all = ["in_place", "clone"])]
    force: bool,

    /// For every start of a single node: do nothing if it has data or the object store is empty, and fail rather than lose anything
    #[arg(long, conflicts_with_all = ["in_place", "clone", "force", "at", "skip_damaged"])]
    if_empty: bool,

    #[command(flatten)]
    node: StoppedNodeArguments,
}

#[derive(Args)]
struct RecoverQuorumCommand {
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,

    #[command(flatten)]
    node: StoppedNodeArguments,
}

#[derive(Args)]
struct RecoverMetadataCommand {
    /// Restore the metadata of the last backup in the object store
    #[arg(long, group = "source")]
    from_backup: bool,

    /// Restore it from a copy of hanzo-metadata
    #[arg(long, value_name = "DIR", group = "source")]
    from: Option<PathBuf>,

    /// Keep the log's intact entries, and give up the others
    #[arg(long, group = "source")]
    accept_loss: bool,

    #[command(flatten)]
    node: StoppedNodeArguments,
}

#[derive(Args)]
struct StoppedNodeArguments {
    /// Read keys from the node's .properties file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Set a key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    set: Vec<(String, String)>,

    /// The node's data (the same as --set log.dirs=DIR) [default: ./data]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Show what would be done, and change nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Args)]
struct CaptureArguments {
    /// Bootstrap brokers, separated by commas [default: as for the client commands]
    #[arg(short, long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,

    /// Read Kafka client properties, such as TLS and SASL, from a file
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,

    /// Read hanzo.capture.* and other keys from a .properties file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Set a key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    set: Vec<(String, String)>,
}

#[derive(Args)]
struct AdoptCommand {
    /// All of the node's log.dirs
    #[arg(value_name = "DIR", required = true)]
    dirs: Vec<PathBuf>,

    /// Report what was found and what cannot be migrated, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Return the directories to Apache Kafka, including everything written since
    #[arg(long)]
    undo: bool,
    /// With --dry-run: the node's server.properties, checked for rejected settings and for what retention would delete
    #[arg(long, value_name = "FILE", requires = "dry_run")]
    config: Option<PathBuf>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value = "table")]
    output: OutputFormat,
}

#[derive(Clone, Copy, ValueEnum)]
enum OutputFormat {
    /// A table
    Table,
    /// JSON
    Json,
}

#[derive(Args)]
struct ServerArguments {
    /// Read keys from a .properties file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Set a key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    set: Vec<(String, String)>,

    /// The data directory (the same as --set log.dirs=DIR) [default: ./data]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Print the effective configuration, secrets hidden, and exit
    #[arg(long)]
    check: bool,

    /// For tests: listen on free ports, print the address, keep no data, and exit with the parent process
    #[arg(long, conflicts_with_all = ["data_dir", "check"])]
    ephemeral: bool,

    /// For the systemd unit: the service's state directory
    #[arg(long, value_name = "DIR", hide = true, conflicts_with_all = ["check", "ephemeral"])]
    state_dir: Option<PathBuf>,

    /// For the systemd unit, as root: give the data directories to the service's user, and exit
    #[arg(long, hide = true, requires = "state_dir")]
    prepare: bool,
}

fn moment(text: &str) -> Result<WallMillis, String> {
    stream_admin::time::parse_moment(text, stream_client::clock::wall_millis()).map(WallMillis)
}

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
            adopt::run(&AdoptArguments { dirs, dry_run, undo, config, format })
        }
        Command::Store(StoreCommand::Check(arguments)) => check_store(arguments),
        Command::Restore(RestoreCommand { in_place: true, node, .. }) => repair(node, offline::restore_in_place),
        Command::Restore(RestoreCommand { skip_damaged, at, clone, force, if_empty, node, .. }) => {
            repair(node, |config, dry_run| {
                offline::restore_from_store(
                    config,
                    RestoreOptions { dry_run, skip_damaged, at, clone, force, if_empty },
                )
            })
        }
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
        Command::Client(command) => stream_cli::run(command, CommandLine::command()),
    }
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

fn list_backups(list: &ListBackupsArguments) -> ExitCode {
    let (config, set, data_dir) = (list.config.clone(), list.set.clone(), list.data_dir.clone());
    let mut backups = None;
    let status = repair(StoppedNodeArguments { config, set, data_dir, dry_run: true }, |config, _| {
        offline::list_backups(config).map(|found| backups = Some(found))
    });
    backups.map_or(status, |backups| list.show(backups))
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
