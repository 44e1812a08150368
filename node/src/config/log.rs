//! `[log]`: what the member writes to its standard error.

use coffer_commands::monitor::MonitorOptions;
use coffer_replica::Span;
use serde::{Deserialize, Serialize};

/// The shape of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// How much is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// An operator must investigate.
    Error,
    /// Something is wrong, but the member continues.
    Warn,
    /// What happens to the member as a whole.
    Info,
    /// What happens to its parts.
    Debug,
    /// Everything.
    Trace,
}

impl LogLevel {
    /// The name as the configuration has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }
}

/// What the member writes to its standard error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogSection {
    /// `text` for people, `json` for programs.
    pub format: LogFormat,
    /// `error`, `warn`, `info`, `debug` or `trace`; libraries stay at `warn`.
    pub level: LogLevel,
    /// Operations that take this long get a line.
    pub slow_operation: Span,
}

impl Default for LogSection {
    fn default() -> Self {
        Self {
            format: LogFormat::Text,
            level: LogLevel::Info,
            slow_operation: Span(MonitorOptions::default().slow),
        }
    }
}
