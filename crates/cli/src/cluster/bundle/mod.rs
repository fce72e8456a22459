//! `cluster bundle`: the cluster's state in one archive, for a bug report.
//!
//! - Each file is collected on its own and within a time limit. What fails is listed in `manifest.json`.
//! - Nothing here requests records, schemas or validation errors. Everything passes through `redact` on its way into the archive.

mod archive;
mod broker_files;
mod cluster_files;
mod redact;

use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::future::{join, join_all};
use serde_json::json;
use stream_client::wall_millis;

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{bytes, escaped, print, print_json};
use crate::time::format_second;
use archive::Bundle;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream cluster bundle
  hanzo-stream cluster bundle - > bundle.tar.gz
      to standard output, for kubectl exec or docker exec";

/// Arguments of `cluster bundle`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct BundleArguments {
    /// A new file, or - for standard output [default: hanzo-stream-bundle-TIME.tar.gz]
    #[arg(value_hint = clap::ValueHint::FilePath)]
    file: Option<PathBuf>,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: BundleArguments) -> Result<(), CliError> {
    let (connection, now) = (&arguments.connection, wall_millis());
    let name = format!("hanzo-stream-bundle-{}", format_second(now).replace(['-', ':'], ""));
    let path = arguments.file.unwrap_or_else(|| format!("{name}.tar.gz").into());
    let is_piped = path == Path::new("-");
    if is_piped && (io::stdout().is_terminal() || connection.is_json()) {
        return Err(CliError::usage("'-' writes the archive to standard output: redirect it, and omit --output json"));
    }
    if !is_piped && path.exists() {
        return Err(CliError::usage(format!("{} exists already; name a new file", path.display())));
    }
    let bundle = Box::pin(collect(connection)).await?;
    for (file, reason) in bundle.missing() {
        eprintln!("hanzo-stream: warning: missing from {file}: {}", escaped(&reason));
    }
    let tried = || format!("writing {}", path.display());
    let archive = bundle.pack(&name, now).tried(tried)?;
    if is_piped {
        return io::stdout().write_all(&archive).and_then(|()| io::stdout().flush()).tried(tried);
    }
    write_new(&path, &archive).tried(tried)?;
    if connection.is_json() {
        let file = path.display().to_string();
        return print_json(&json!({"file": file, "bytes": archive.len(), "missing": bundle.missing_as_json()}));
    }
    print(&format!(
        "{} written: {}\nit has no secrets, records or broker logs, but it names hosts, topics, groups and users\n",
        path.display(),
        bytes(archive.len() as i64)
    ))
}

async fn collect(connection: &ConnectionArguments) -> Result<Bundle, CliError> {
    let client = connection.client()?;
    let cluster = client.describe_cluster().await.tried(|| "collecting a bundle".to_owned())?;
    let bundle = Bundle::new(client);
    for id in &cluster.fenced {
        bundle.note_missing(&format!("brokers/{id}"), "the broker is down or fenced");
    }
    let brokers = cluster.brokers.iter().map(|broker| broker_files::collect(&bundle, broker, connection));
    join(cluster_files::collect(&bundle, &cluster), join_all(brokers)).await;
    Ok(bundle)
}

fn write_new(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content).inspect_err(|_| drop(fs::remove_file(path)))
}
