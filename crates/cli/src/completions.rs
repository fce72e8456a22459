//! `completions`, and what the shell's script asks for when somebody presses Tab: commands, options, topics, groups, subjects and keys.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap_complete::env::Shells;
use clap_complete::{CompleteEnv, CompletionCandidate, Shell};
use stream_client::{Client, ClientError, ConfigResource};

use crate::command::block_on;
use crate::connection::ConnectionArguments;
use crate::error::CliError;
use crate::output::{Format, escaped, print};
use crate::registry::RegistryArguments;

const EXAMPLES: &str = "\
Examples:
  hanzo-stream completions bash > /etc/bash_completion.d/hanzo-stream
  hanzo-stream completions zsh > ~/.hanzo-stream.zsh
      and in ~/.zshrc, after compinit: source ~/.hanzo-stream.zsh
  hanzo-stream completions fish > ~/.config/fish/completions/hanzo-stream.fish";

const NAME: &str = "hanzo-stream";
/// The script sets it to the shell's name when it asks.
const ASKING: &str = "HANZO_STREAM_COMPLETE";
/// Somebody waits at a prompt.
const PATIENCE: Duration = Duration::from_secs(2);

/// Arguments of `completions`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CompletionsArguments {
    /// The shell
    #[arg(value_enum)]
    shell: Shell,
}

pub(crate) fn run(arguments: &CompletionsArguments) -> Result<(), CliError> {
    let shell = arguments.shell.to_string();
    let shells = Shells::builtins();
    let Some(completer) = shells.completer(&shell) else {
        return Err(CliError::usage(format!("there is no completion for {shell}")));
    };
    let mut script = Vec::new();
    let written = completer.write_registration(ASKING, NAME, NAME, NAME, &mut script);
    written.map_err(|error| CliError::local("writing the completion script", &error))?;
    print(&String::from_utf8_lossy(&script))
}

/// Answers the shell's script and ends, if it is the one that asks; `whole` makes the command line.
pub fn answer_shell(whole: fn() -> clap::Command) {
    CompleteEnv::with_factory(whole).var(ASKING).complete();
}

pub(crate) fn topics() -> Vec<CompletionCandidate> {
    ask(async |client| Ok(client.all_topics().await?.into_iter().map(|topic| topic.name).collect()))
}

pub(crate) fn groups() -> Vec<CompletionCandidate> {
    ask(async |client| Ok(client.list_groups().await?.into_iter().map(|group| group.group_id).collect()))
}

pub(crate) fn subjects() -> Vec<CompletionCandidate> {
    let arguments = RegistryArguments { registry: option(&typed(), "--registry"), connection: typed_connection() };
    let subjects = async { arguments.silent_registry().await.ok()?.subjects().await.ok() };
    candidates(block_on(async { tokio::time::timeout(PATIENCE, subjects).await.ok()? }))
}

pub(crate) fn keys() -> Vec<CompletionCandidate> {
    ask(async |client| config_keys(&client).await)
}

/// Keys for options that take KEY=VALUE.
pub(crate) fn keys_to_set() -> Vec<CompletionCandidate> {
    ask(async |client| Ok(config_keys(&client).await?.into_iter().map(|key| key + "=").collect()))
}

/// Of a broker where one is named, else of topics: each topic has the same.
async fn config_keys(client: &Client) -> Result<Vec<String>, ClientError> {
    let is_broker = typed().iter().any(|word| word.starts_with("--broker") || word == "--all-brokers");
    let topics = client.all_topics().await?;
    let resource = match (is_broker, topics.first(), client.brokers().first()) {
        (false, Some(topic), _) => ConfigResource::topic(&topic.name),
        (true, _, Some(broker)) => ConfigResource::broker(broker.id),
        _ => return Ok(Vec::new()),
    };
    Ok(client.describe_configs(&resource, false).await?.into_iter().map(|entry| entry.name).collect())
}

/// The words of the line that is being completed.
fn typed() -> Vec<String> {
    std::env::args().skip_while(|word| word != "--").skip(1).collect()
}

/// What an option was given in these words, as `--option VALUE` or `--option=VALUE`.
fn option(words: &[String], name: &str) -> Option<String> {
    let at = words.iter().position(|word| word.split('=').next() == Some(name))?;
    match words.get(at)?.split_once('=') {
        Some((_, value)) => Some(value.to_owned()),
        None => words.get(at + 1).cloned(),
    }
}

/// Asks the cluster that the line names. Where it cannot be asked there is nothing to choose from.
fn ask(what: impl AsyncFnOnce(Client) -> Result<Vec<String>, ClientError>) -> Vec<CompletionCandidate> {
    let Ok(client) = typed_connection().silent_client() else { return Vec::new() };
    candidates(block_on(async { tokio::time::timeout(PATIENCE, what(client)).await.ok()?.ok() }))
}

fn typed_connection() -> ConnectionArguments {
    let words = typed();
    ConnectionArguments {
        bootstrap_server: option(&words, "--bootstrap-server").or_else(|| option(&words, "-b")),
        command_config: option(&words, "--command-config").map(PathBuf::from),
        profile: option(&words, "--profile"),
        timeout: Some(PATIENCE),
        output: Format::Json,
    }
}

fn candidates(names: Result<Option<Vec<String>>, CliError>) -> Vec<CompletionCandidate> {
    // The shell would print control characters as they are.
    let names = names.ok().flatten().unwrap_or_default().into_iter().filter(|name| escaped(name) == *name);
    names.map(CompletionCandidate::new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_found_in_what_is_typed() {
        let words: Vec<String> = ["x", "--profile=a", "--bootstrap-server", "b:1"].map(str::to_owned).into();
        assert_eq!(option(&words, "--profile").as_deref(), Some("a"));
        assert_eq!(option(&words, "--bootstrap-server").as_deref(), Some("b:1"));
        assert_eq!(option(&words, "--command-config"), None);
    }
}
