//! The commands, options and examples of the binary. Those of the client commands are in `stream_cli`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use stream_cli::key_and_value;
use stream_server::verify_archive::VerifyArguments;
use stream_types::WallMillis;

/// A Kafka-compatible event streaming broker in one binary.
#[derive(Parser)]
#[command(name = "hanzo-stream", version, propagate_version = true, arg_required_else_help = true)]
pub(crate) struct CommandLine {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand)]
#[allow(clippy::large_enum_variant)]
pub(crate) enum Command {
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
    /// Verify that a topic's archive is complete
    #[command(subcommand, after_help = ARCHIVE_EXAMPLES)]
    Archive(ArchiveCommand),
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

const ARCHIVE_EXAMPLES: &str = "\
Examples:
  hanzo-stream archive verify audit_log --config server.properties
      compares the objects with the log, and changes nothing in the store
  hanzo-stream archive verify audit_log --config server.properties \\
      --command-config client.properties --digests audit_log.digests --save
      with a login; the digests prove these records after the log has expired
  hanzo-stream archive verify audit_log --config server.properties \\
      --digests audit_log.digests --expired-before 400d
      where a lifecycle rule deletes objects after 400 days

Exit status: 0 every range matches the log or a digest, or was compacted, 5 something is different,
6 nothing is different but a range is unproven. Errors: 1 the cluster refused or the digests were
not saved, 2 wrong usage or digest file, 3 no connection, 4 the object store failed.";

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

Exit status: 0 done, 2 refused (such as a directory with data), 4 the backup cannot be
restored or the storage failed, 5 --dry-run found that it can, but is damaged or incomplete.";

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
pub(crate) enum StoreCommand {
    /// Try every kind of request on hanzo.store.url, with objects of its own
    #[command(after_help = STORE_EXAMPLES)]
    Check(StoreCheckArguments),
}

#[derive(Subcommand)]
pub(crate) enum ArchiveCommand {
    /// Compare a topic's archive with its log, and with saved digests
    #[command(after_help = ARCHIVE_EXAMPLES)]
    Verify(VerifyArguments),
}

#[derive(Args)]
pub(crate) struct StoreCheckArguments {
    /// Read keys from the broker's .properties file
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Set a key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value = "table")]
    pub(crate) output: OutputFormat,
}

#[derive(Args)]
pub(crate) struct RepairLogCommand {
    /// The topic and the partition's number, such as orders-0
    pub(crate) partition: String,

    #[command(flatten)]
    pub(crate) node: StoppedNodeArguments,
}

#[derive(Args)]
pub(crate) struct RestoreCommand {
    /// The backup has already been copied into the data directories
    #[arg(long)]
    pub(crate) in_place: bool,

    /// Leave out the records in damaged or missing objects, instead of failing
    #[arg(long, conflicts_with = "in_place")]
    pub(crate) skip_damaged: bool,

    /// Restore the cluster as it was at this time, such as 2026-03-01T12:00:00Z, or 15m for 15 minutes ago
    #[arg(long, value_name = "TIME", value_parser = moment, conflicts_with = "in_place")]
    pub(crate) at: Option<WallMillis>,

    /// Make a cluster that reads the object store and never changes it, beside the one that runs
    #[arg(long, conflicts_with = "in_place")]
    pub(crate) clone: bool,

    /// Do not watch for backups of a running cluster, and take the object store from it
    #[arg(long, conflicts_with_all = ["in_place", "clone"])]
    pub(crate) force: bool,

    /// Confirm what is rolled back because one broker's backup is far behind the others
    #[arg(long, conflicts_with = "in_place")]
    pub(crate) accept_rollback: bool,

    /// Keep every stored commit, although transactions can then be partial and applications can skip input
    #[arg(long, conflicts_with_all = ["in_place", "accept_rollback"])]
    pub(crate) no_rollback: bool,

    /// For every start of a single node: do nothing if it has data or the object store is empty, and fail rather than lose anything
    #[arg(long, conflicts_with_all = ["in_place", "clone", "force", "at", "skip_damaged", "accept_rollback", "no_rollback"])]
    pub(crate) if_empty: bool,

    #[command(flatten)]
    pub(crate) node: StoppedNodeArguments,
}

#[derive(Args)]
pub(crate) struct RecoverQuorumCommand {
    /// Do not prompt for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,

    #[command(flatten)]
    pub(crate) node: StoppedNodeArguments,
}

#[derive(Args)]
pub(crate) struct RecoverMetadataCommand {
    /// Restore the metadata of the last backup in the object store
    #[arg(long, group = "source")]
    pub(crate) from_backup: bool,

    /// Restore it from a copy of hanzo-metadata
    #[arg(long, value_name = "DIR", group = "source")]
    pub(crate) from: Option<PathBuf>,

    /// Keep the log's intact entries, and give up the others
    #[arg(long, group = "source")]
    pub(crate) accept_loss: bool,

    #[command(flatten)]
    pub(crate) node: StoppedNodeArguments,
}

#[derive(Args)]
pub(crate) struct StoppedNodeArguments {
    /// Read keys from the node's .properties file
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Set a key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,

    /// The node's data (the same as --set log.dirs=DIR) [default: ./data]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,

    /// Show what would be done, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Args)]
pub(crate) struct CaptureArguments {
    /// Bootstrap brokers, separated by commas [default: as for the client commands]
    #[arg(short, long, value_name = "HOST:PORT")]
    pub(crate) bootstrap_server: Option<String>,

    /// Read Kafka client properties, such as TLS and SASL, from a file
    #[arg(long, value_name = "FILE")]
    pub(crate) command_config: Option<PathBuf>,

    /// Read hanzo.capture.* and other keys from a .properties file
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Set a key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,
}

#[derive(Args)]
pub(crate) struct AdoptCommand {
    /// All of the node's log.dirs
    #[arg(value_name = "DIR", required = true)]
    pub(crate) dirs: Vec<PathBuf>,

    /// Report what was found and what cannot be migrated, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,

    /// Return the directories to Apache Kafka, including everything written since
    #[arg(long)]
    pub(crate) undo: bool,
    /// With --dry-run: the node's server.properties, checked for rejected settings and for what retention would delete
    #[arg(long, value_name = "FILE", requires = "dry_run")]
    pub(crate) config: Option<PathBuf>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value = "table")]
    pub(crate) output: OutputFormat,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum OutputFormat {
    /// A table
    Table,
    /// JSON
    Json,
}

#[derive(Args)]
pub(crate) struct ServerArguments {
    /// Read keys from a .properties file
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    /// Set a key, overriding the file and the environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_and_value)]
    pub(crate) set: Vec<(String, String)>,

    /// The data directory (the same as --set log.dirs=DIR) [default: ./data]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,

    /// Print the effective configuration, secrets hidden, and exit
    #[arg(long)]
    pub(crate) check: bool,

    /// For tests: listen on free ports, print the address, keep no data, and exit with the parent process
    #[arg(long, conflicts_with_all = ["data_dir", "check"])]
    pub(crate) ephemeral: bool,

    /// For the systemd unit: the service's state directory
    #[arg(long, value_name = "DIR", hide = true, conflicts_with_all = ["check", "ephemeral"])]
    pub(crate) state_dir: Option<PathBuf>,

    /// For the systemd unit, as root: give the data directories to the service's user, and exit
    #[arg(long, hide = true, requires = "state_dir")]
    pub(crate) prepare: bool,
}

fn moment(text: &str) -> Result<WallMillis, String> {
    stream_admin::time::parse_moment(text, stream_client::clock::wall_millis()).map(WallMillis)
}
