//! Reads a history.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use super::parser::{is_keyword, parse};
use super::{EdnError, FORMAT, FORMAT_MARK, MAX_FILE_BYTES, MAX_LINE_BYTES, WORKLOAD_MARK};
use crate::history::recorder::MAX_EVENTS;
use crate::history::{Event, EventKind, History, Value};

/// Reads the history in the file at `path`.
///
/// # Errors
/// As [`read`].
pub fn load(path: &Path) -> Result<History, EdnError> {
    read(BufReader::new(std::fs::File::open(path)?))
}

/// Reads a history.
///
/// # Errors
/// `from` fails; the first lines don't contain the workload; a line is not an operation, or not a valid one after the
/// previous lines; a limit is exceeded.
pub fn read(from: impl BufRead) -> Result<History, EdnError> {
    // One byte more than allowed, to distinguish the end of the file from the limit.
    let mut from = from.take(MAX_FILE_BYTES + 1);
    let mut builder = Builder::default();
    let mut line = Vec::new();
    for number in 1.. {
        line.clear();
        (&mut from).take(MAX_LINE_BYTES as u64 + 2).read_until(b'\n', &mut line)?;
        if from.limit() == 0 {
            return Err(EdnError::File(format!("larger than {MAX_FILE_BYTES} bytes")));
        }
        if line.is_empty() {
            break;
        }
        builder.line(&line).map_err(|what| EdnError::Line { line: number, what })?;
    }
    builder.finish()
}

/// The history read so far.
#[derive(Default)]
struct Builder {
    workload: Option<String>,
    events: Vec<Event>,
    /// The current function of each process.
    open: HashMap<u64, String>,
}

impl Builder {
    fn line(&mut self, line: &[u8]) -> Result<(), String> {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        if line.len() > MAX_LINE_BYTES {
            return Err(format!("longer than {MAX_LINE_BYTES} bytes"));
        }
        let line = std::str::from_utf8(line).map_err(|error| format!("invalid UTF-8: {error}"))?.trim();
        if line.starts_with(';') {
            return self.comment(line);
        }
        if line.is_empty() {
            return Ok(());
        }
        if self.events.len() >= MAX_EVENTS {
            return Err(format!("more than {MAX_EVENTS} events"));
        }
        let event = operation(parse(line)?)?;
        self.fits(&event)?;
        self.events.push(event);
        Ok(())
    }

    fn comment(&mut self, line: &str) -> Result<(), String> {
        if let Some(version) = line.strip_prefix(FORMAT_MARK)
            && version.trim() != FORMAT.to_string()
        {
            return Err(format!("the history has format {version}; this program supports format {FORMAT}"));
        }
        if let Some(workload) = line.strip_prefix(WORKLOAD_MARK)
            && self.workload.is_none()
        {
            let workload = workload.trim();
            if !is_keyword(workload) {
                return Err(format!("{workload:?} is not a valid workload name"));
            }
            self.workload = Some(workload.to_owned());
        }
        Ok(())
    }

    /// Whether `event` is valid after the previous ones.
    fn fits(&mut self, event: &Event) -> Result<(), String> {
        if let Some(before) = self.events.last() {
            if event.index <= before.index {
                return Err(format!("index {} follows index {}", event.index, before.index));
            }
            if event.time < before.time {
                return Err(format!("time {} follows time {}", event.time, before.time));
            }
        }
        let process = event.process;
        let function = &event.function;
        if event.kind == EventKind::Invoke {
            if let Some(open) = self.open.insert(process, function.clone()) {
                return Err(format!("process {process} invokes {function} before its {open} has completed"));
            }
            return Ok(());
        }
        match self.open.remove(&process) {
            Some(open) if open == *function => Ok(()),
            Some(open) => Err(format!("process {process} completes {function} instead of {open}")),
            None => Err(format!("process {process} completes {function} without an invocation")),
        }
    }

    fn finish(self) -> Result<History, EdnError> {
        let Some(workload) = self.workload else {
            let what = format!("the workload is missing: add `{WORKLOAD_MARK}NAME` to the first line");
            return Err(EdnError::File(what));
        };
        Ok(History { workload, events: self.events })
    }
}

/// Converts a map to an event.
fn operation(map: Value) -> Result<Event, String> {
    let Value::Map(entries) = map else { return Err("expected a map with an operation".to_owned()) };
    let mut fields: HashMap<String, Value> = HashMap::new();
    for (key, value) in entries {
        if let Value::Keyword(word) = key {
            fields.insert(word, value);
        }
    }
    let number = |value: Option<Value>, name: &str| match value {
        Some(Value::Int(number)) => {
            u64::try_from(number).map_err(|_| format!(":{name} is negative: {number}"))
        }
        Some(_) => Err(format!(":{name} is not a number")),
        None => Err(format!("missing :{name}")),
    };
    let word = |value: Option<Value>, name: &str| match value {
        Some(Value::Keyword(word)) => Ok(word),
        Some(_) => Err(format!(":{name} is not a keyword")),
        None => Err(format!("missing :{name}")),
    };
    let kind = word(fields.remove("type"), "type")?;
    let kinds = [EventKind::Invoke, EventKind::Ok, EventKind::Fail, EventKind::Info];
    let Some(kind) = kinds.into_iter().find(|known| known.keyword() == kind) else {
        return Err(format!("invalid :type :{kind}: expected :invoke, :ok, :fail or :info"));
    };
    let error = match fields.remove("error") {
        None | Some(Value::Nil) => None,
        Some(Value::Text(text) | Value::Keyword(text)) => Some(text),
        Some(_) => return Err(":error must be a string or a keyword".to_owned()),
    };
    Ok(Event {
        index: number(fields.remove("index"), "index")?,
        time: number(fields.remove("time"), "time")?,
        process: number(fields.remove("process"), "process")?,
        kind,
        function: word(fields.remove("f"), "f")?,
        value: fields.remove("value").unwrap_or(Value::Nil),
        error,
    })
}
