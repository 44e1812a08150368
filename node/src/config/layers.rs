//! Merges the layers of a configuration, file, environment and flags, into one table before it is parsed.

use std::fs::File;
use std::io::Read;
use std::path::{Path, absolute};

use toml::{Table, Value};

use super::error::ConfigError;
use super::unknown::{default_of, known, refuse_unknown};

/// Largest configuration file; the documented one has some 10 KiB.
const MAX_FILE: u64 = 1 << 20;

/// The prefix of variable names.
const PREFIX: &str = "COFFER_";

/// The options that are paths.
const PATHS: [&str; 17] = [
    "cluster.marker_dir",
    "tls.certificate",
    "tls.member_certificate",
    "tls.ca",
    "tls.client_ca",
    "tls.crl",
    "storage.data_dir",
    "encryption.local_dir",
    "encryption.vault.ca",
    "encryption.vault.token_file",
    "encryption.vault.certificate",
    "encryption.google.ca",
    "encryption.google.token_file",
    "encryption.azure.ca",
    "encryption.azure.token_file",
    "encryption.kmip.ca",
    "encryption.kmip.certificate",
];

/// Reads the file and rejects unknown options. Relative paths are relative to its directory: otherwise a member started
/// from elsewhere could find an empty data directory and consider itself new.
pub(super) fn read(path: &Path) -> Result<Table, ConfigError> {
    let mut text = String::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE + 1).read_to_string(&mut text));
    read.map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
    parse(path, &text)
}

/// As [`read`], where `text` is the content of the file.
pub(super) fn parse(path: &Path, text: &str) -> Result<Table, ConfigError> {
    let refuse = |message: String| ConfigError::File { path: path.to_owned(), message };
    if text.len() as u64 > MAX_FILE {
        return Err(refuse(format!("larger than {MAX_FILE} bytes")));
    }
    let mut table: Table = text.parse().map_err(|error: toml::de::Error| refuse(error.to_string()))?;
    refuse_unknown(&table).map_err(refuse)?;
    // The types are checked here, where the line is still known.
    let _: crate::config::Config = toml::from_str(text).map_err(|error| refuse(error.to_string()))?;
    resolve_paths(&mut table, path).map_err(refuse)?;
    Ok(table)
}

fn resolve_paths(table: &mut Table, file: &Path) -> Result<(), String> {
    for option in PATHS {
        let Some((section, keys)) = option.split_once('.') else { continue };
        let value = keys.split('.').fold(table.get_mut(section), |value, key| value?.get_mut(key));
        let Some(Value::String(path)) = value else { continue };
        if path.is_empty() || Path::new(path).is_absolute() {
            continue;
        }
        let resolved = absolute(file)
            .ok()
            .and_then(|file| file.parent()?.join(&*path).into_os_string().into_string().ok())
            .ok_or_else(|| {
                format!("`{option}`: the directory of this file is not valid UTF-8: use an absolute path")
            })?;
        *path = resolved;
    }
    Ok(())
}

/// Lays `COFFER_SECTION__KEY` variables over the table. Variables that belong to other programs are left alone.
pub(super) fn lay_environment(
    table: &mut Table,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<(), ConfigError> {
    let mut variables: Vec<_> = environment.into_iter().collect();
    variables.sort();
    for (name, value) in variables {
        let Some(rest) = name.strip_prefix(PREFIX) else { continue };
        let lower = rest.to_ascii_lowercase();
        if let Some((section, key)) = lower.split_once("__") {
            set(table, &format!("{section}.{}", key.replace("__", ".")), &value, &name)?;
        } else if let Some((section, key)) = lower.split_once('_')
            && known().contains_key(section)
        {
            let wanted = format!("{PREFIX}{}__{}", section.to_uppercase(), key.to_uppercase());
            let message = format!("use two underscores between section and key: {wanted}");
            return Err(ConfigError::Setting { source_name: name, message });
        }
    }
    Ok(())
}

/// Sets `section.key` to `value`, read as the type that the option has.
pub(super) fn set(table: &mut Table, key: &str, value: &str, from: &str) -> Result<(), ConfigError> {
    let refuse = |message: String| ConfigError::Setting { source_name: from.to_owned(), message };
    let value = match default_of(key).map_err(refuse)? {
        Value::String(_) => Value::String(value.to_owned()),
        Value::Boolean(_) => Value::Boolean(
            value
                .parse()
                .map_err(|_| refuse(format!("`{key}` must be true or false, not `{}`", cut(value))))?,
        ),
        Value::Integer(_) => Value::Integer(
            value.parse().map_err(|_| refuse(format!("`{key}` must be an integer, not `{}`", cut(value))))?,
        ),
        _ => parse_value(value)
            .map_err(|why| refuse(format!("`{key}` must be a TOML value, such as [\"a\", \"b\"]: {why}")))?,
    };
    // A single setting is checked by its type immediately, so that the error contains its source.
    let mut alone = Table::new();
    insert(&mut alone, key, value.clone()).map_err(refuse)?;
    let _: crate::config::Config =
        alone.try_into().map_err(|error: toml::de::Error| refuse(format!("`{key}`: {}", error.message())))?;
    insert(table, key, value).map_err(refuse)
}

fn parse_value(text: &str) -> Result<Value, String> {
    let table: Table =
        format!("value = {text}").parse().map_err(|error: toml::de::Error| error.message().to_owned())?;
    let mut values = table.into_iter();
    match (values.next(), values.next()) {
        (Some((_, value)), None) => Ok(value),
        _ => Err("more than one value".to_owned()),
    }
}

fn insert(table: &mut Table, key: &str, value: Value) -> Result<(), String> {
    match key.split_once('.') {
        None => {
            table.insert(key.to_owned(), value);
            Ok(())
        }
        Some((section, rest)) => {
            let inner = table.entry(section.to_owned()).or_insert_with(|| Value::Table(Table::new()));
            match inner.as_table_mut() {
                Some(inner) => insert(inner, rest, value),
                None => Err(format!("`{section}` is not a section")),
            }
        }
    }
}

fn cut(text: &str) -> String {
    text.chars().take(64).collect()
}
