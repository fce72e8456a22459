//! Offline commands and checks whose `--config` names the service's file work as the service would.
//!
//! The process replaces itself up to twice: to get the service's environment, which the store's library reads by
//! itself, and to become the service's user. So not even an interrupted command leaves files of root behind.

use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use stream_client::text_file;
use stream_config::{Arguments, Loaded};

use super::{Owner, Resolved, Service, cannot, environment_file, joined, load};

pub(super) const CONFIG_FILE: &str = "/etc/hanzo-stream/server.properties";
const ENVIRONMENT_FILE: &str = "/etc/hanzo-stream/environment";
const STATE_DIR: &str = "/var/lib/hanzo-stream";
/// Set in a process that has the variables of the environment file.
const HAS_ENVIRONMENT: &str = "STREAM_SERVICE_ENVIRONMENT";

/// Where a command may create files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writes {
    /// A check or a dry run.
    Nothing,
    /// Only in the object store.
    Store,
    /// In the data directories and the object store.
    Everything,
}

/// Loads the configuration, and returns the service if it is the service's. Call it before any output.
///
/// # Errors
/// When the configuration is invalid, or the service's files cannot be used.
pub fn load_as_service(arguments: &Arguments, writes: Writes) -> Result<(Loaded, Option<Service>), String> {
    let Some(service) = arguments.config_file.as_deref().and_then(service_of) else {
        return Ok((load(arguments)?, None));
    };

    add_environment()?;
    let Resolved { loaded, warning } = service.resolve(arguments)?;

    let owner = Owner::of(&service.own_dir)?;
    if writes != Writes::Nothing && rustix::process::geteuid().is_root() && owner.uid != 0 {
        if writes == Writes::Everything {
            service.state.remove_dangling_link()?;
            service.prepare_log_dirs(owner, &loaded.config)?;
        }
        owner.take_stores(&loaded.config);
        return Err(become_user(owner));
    }

    if let Some(warning) = warning {
        eprintln!("hanzo-stream: warning: {warning}");
    }
    eprintln!("hanzo-stream: using the service's configuration, with the data in {}", joined(&loaded.config.log_dirs));
    Ok((loaded, Some(service)))
}

/// A container or an older unit may have the same file, but not the service's own directory.
fn service_of(config_file: &Path) -> Option<Service> {
    if fs::canonicalize(config_file).ok()? != fs::canonicalize(CONFIG_FILE).ok()? {
        return None;
    }
    Some(Service::new(Path::new(STATE_DIR))).filter(|service| service.own_dir.is_dir())
}

/// Returns only if there is nothing to add.
fn add_environment() -> Result<(), String> {
    if env::var_os(HAS_ENVIRONMENT).is_some() {
        return Ok(());
    }

    let text = match text_file::read(Path::new(ENVIRONMENT_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        text => text.map_err(cannot("read", Path::new(ENVIRONMENT_FILE)))?,
    };

    let program = env::current_exe().unwrap_or_default();
    let mut command = Command::new(&program);
    command.args(env::args_os().skip(1)).envs(environment_file::parse(&text)).env(HAS_ENVIRONMENT, "yes");
    Err(cannot("run", &program)(command.exec()))
}

/// Returns only the reason for a failure. The process may still read what root may, such as the configuration.
fn become_user(Owner { uid, gid }: Owner) -> String {
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={uid}"), format!("--regid={gid}")]);
    command.args(["--init-groups", "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search", "--"]);
    command.arg(env::current_exe().unwrap_or_default()).args(env::args_os().skip(1));
    format!("cannot run setpriv, of util-linux, to become the service's user: {}", command.exec())
}
