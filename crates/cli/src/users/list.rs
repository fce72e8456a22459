//! `users list`.

use clap::Args;
use serde_json::{Value, json};
use stream_client::ScramUser;

use crate::connection::ConnectionArguments;
use crate::error::{CliError, Tried};
use crate::output::{Rows, print_json};

const EXAMPLES: &str = "\
Examples:
  hanzo-stream users list
  hanzo-stream users list billing --output json";

/// Arguments of `users list`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ListArguments {
    /// Only these users
    names: Vec<String>,
    /// Include the users of the brokers' configuration in JSON too; the table always has them
    #[arg(long)]
    include_declared: bool,
    #[command(flatten)]
    connection: ConnectionArguments,
}

pub(crate) async fn run(arguments: ListArguments) -> Result<(), CliError> {
    let client = arguments.connection.client()?;
    let names = (!arguments.names.is_empty()).then_some(arguments.names.as_slice());
    let mut users = client.scram_users(names).await.tried(|| "listing users".to_owned())?;
    if arguments.connection.is_json() && !arguments.include_declared {
        return print_json(&users.iter().map(as_json).collect());
    }

    let declared = match super::declared(&client).await {
        Err(error) if !arguments.include_declared => {
            eprintln!("warning: only stored users are listed: {error}");
            Default::default()
        }
        declared => declared?,
    };
    for name in declared.keys().filter(|name| names.is_none_or(|names| names.contains(name))) {
        if let Err(position) = users.binary_search_by(|user| user.name.cmp(name)) {
            users.insert(position, ScramUser { name: name.clone(), credentials: Vec::new() });
        }
    }

    if arguments.connection.is_json() {
        let with_flag = |user: &ScramUser| {
            let mut object = as_json(user);
            object["declared"] = declared.contains_key(&user.name).into();
            object
        };
        return print_json(&users.iter().map(with_flag).collect());
    }

    let mut rows = Rows::new(&["USER", "MECHANISM", "ITERATIONS", "SOURCE"]);
    for user in &users {
        for (mechanism, iterations) in &user.credentials {
            rows.push(vec![user.name.clone(), mechanism.clone(), iterations.to_string(), "stored".to_owned()]);
        }
        if let Some(mechanisms) = declared.get(&user.name) {
            rows.push([&user.name, *mechanisms, "-", "declared"].map(str::to_owned).to_vec());
        }
    }
    let nobody = if names.is_some() { "no such user" } else { "no users" };
    rows.print_or(&format!("{nobody}; 'hanzo-stream users create NAME' creates one"))
}

fn as_json(user: &ScramUser) -> Value {
    let credential =
        |(mechanism, iterations): &(String, i32)| json!({"mechanism": mechanism, "iterations": iterations});
    let credentials: Value = user.credentials.iter().map(credential).collect();
    json!({"name": user.name, "credentials": credentials})
}
