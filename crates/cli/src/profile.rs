//! `--profile`: a cluster's address, TLS and login under a short name, in a file of Kafka's client properties.

use std::path::{Path, PathBuf};

use crate::error::CliError;

/// The profile of every command that names none.
const VARIABLE: &str = "HANZO_STREAM_PROFILE";
const ENDING: &str = "properties";

/// The file of client properties that a command names, or its profile, or that of every command.
pub(crate) fn properties_file(named: Option<&Path>, profile: Option<&str>) -> Result<Option<PathBuf>, CliError> {
    if let Some(path) = named {
        return Ok(Some(path.to_owned()));
    }
    name(profile).map(|name| file(&name)).transpose()
}

/// The profile that a command names, or that of every command.
pub(crate) fn name(given: Option<&str>) -> Option<String> {
    given.map(str::to_owned).or_else(|| std::env::var(VARIABLE).ok().filter(|name| !name.is_empty()))
}

/// The file of a profile; an error names the profiles that there are.
fn file(name: &str) -> Result<PathBuf, CliError> {
    let folder = folder().ok_or_else(|| {
        CliError::usage("--profile: there is no home directory to look for profiles in: set XDG_CONFIG_HOME")
    })?;
    find(&folder, name).map_err(CliError::usage)
}

fn folder() -> Option<PathBuf> {
    let set = |variable| std::env::var_os(variable).filter(|path| !path.is_empty()).map(PathBuf::from);
    let config = set("XDG_CONFIG_HOME").or_else(|| Some(set("HOME")?.join(".config")))?;
    Some(config.join("hanzo-stream"))
}

fn find(folder: &Path, name: &str) -> Result<PathBuf, String> {
    if name.is_empty() || name.contains('/') {
        return Err(format!("'{name}' is not a profile name; give only the name, such as --profile staging"));
    }
    let path = folder.join(format!("{name}.{ENDING}"));
    if path.is_file() {
        return Ok(path);
    }
    let mut others: Vec<String> = std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|ending| ending == ENDING))
        .filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()))
        .collect();
    others.sort();
    let others =
        if others.is_empty() { "there is no other".to_owned() } else { format!("there are: {}", others.join(", ")) };
    Err(format!("there is no profile '{name}': {} is missing; {others}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_a_file_and_a_missing_one_is_told_with_the_others() {
        let folder = std::env::temp_dir().join(format!("hanzo-stream-profiles-{}", std::process::id()));
        std::fs::create_dir_all(&folder).expect("a folder");
        for name in ["staging.properties", "production.properties", "notes.txt"] {
            std::fs::write(folder.join(name), "").expect("a file");
        }
        assert_eq!(find(&folder, "staging"), Ok(folder.join("staging.properties")));
        let problem = find(&folder, "test").expect_err("missing");
        assert!(problem.ends_with("; there are: production, staging"), "{problem}");
        assert!(find(&folder, "../staging").is_err());
        std::fs::remove_dir_all(&folder).expect("removed");
        assert!(find(&folder, "test").expect_err("missing").ends_with("there is no other"));
    }
}
