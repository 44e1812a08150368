//! Streams documents from a file, so that its size is not limited by memory.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bson::Document;
use encoding_rs::Encoding;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{json, table};
use crate::failure::Failure;
use crate::source;

/// Groups read ahead of the writes.
const READ_AHEAD: usize = 4;

/// Limits of a group: documents, and bytes of text, unless a single document is larger.
const GROUP_DOCUMENTS: usize = 1000;
const GROUP_BYTES: u64 = 1024 * 1024;

/// Limits of the first entries: bytes of the file, and the wait for more from a pipe.
const HEAD_BYTES: u64 = 32 << 20;
const HEAD_TIMEOUT: Duration = Duration::from_secs(1);

/// One entry of a file, in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Entry {
    /// A document.
    Document(Document),
    /// A document in which U+FFFD replaced half a surrogate pair.
    Fixed(Document),
    /// A valid value that is not a document.
    Refused {
        /// What is wrong with it.
        why: String,
        /// Its text.
        text: String,
    },
    /// A row that is left out on request.
    Skipped,
    /// Something that the user should know. It has no position.
    Note(String),
}

impl Entry {
    /// Its document, if it is one.
    pub fn document(&self) -> Option<&Document> {
        match self {
            Self::Document(document) | Self::Fixed(document) => Some(document),
            Self::Refused { .. } | Self::Skipped | Self::Note(_) => None,
        }
    }

    /// An invalid entry.
    pub fn refused(text: &str, why: impl Into<String>) -> Self {
        Self::Refused { why: why.into(), text: text.to_owned() }
    }
}

/// Receives an entry; an error stops reading.
pub type Take<'a> = &'a mut dyn FnMut(Entry) -> Result<(), String>;

/// The format of a file.
#[derive(Clone, Debug)]
pub enum Form {
    /// JSON, with the pointer to the array, if there is one.
    Json(Option<Vec<String>>),
    /// A table.
    Table(table::TableForm),
}

/// A file that is read by its own thread.
#[derive(Debug)]
pub struct Reader {
    /// The entries in order, in groups; the last item may be the error that stopped reading.
    pub groups: mpsc::Receiver<Result<Vec<Entry>, String>>,
    /// The size of the file, if it has one.
    pub size: Option<u64>,
    read: Arc<AtomicU64>,
}

impl Reader {
    /// Starts reading `path` (`-`: standard input). A byte order mark decides its encoding, else `encoding`, else
    /// UTF-8. Slow input is passed on after `batch` documents.
    ///
    /// # Errors
    /// [`Failure::Usage`] if it cannot be opened.
    pub fn open(
        path: &Path,
        form: Form,
        encoding: Option<&'static Encoding>,
        batch: usize,
    ) -> Result<Self, Failure> {
        let read = Arc::new(AtomicU64::new(0));
        let (source, size): (Box<dyn Read + Send>, _) = if path == Path::new("-") {
            (Box::new(io::stdin()), None)
        } else {
            let cannot = |error| Failure::Usage(format!("cannot read {}: {error}", path.display()));
            let file = File::open(path).map_err(cannot)?;
            let metadata = file.metadata().map_err(cannot)?;
            if metadata.is_dir() {
                return Err(Failure::Usage(format!("{} is a directory", path.display())));
            }
            (Box::new(file), metadata.is_file().then_some(metadata.len()))
        };
        let counted = Counted { source, read: read.clone() };
        let file = size.map(|_| path.to_owned());
        let (sender, groups) = mpsc::channel(READ_AHEAD);
        tokio::task::spawn_blocking(move || {
            let mut group = Group {
                entries: Vec::new(),
                most: batch.min(GROUP_DOCUMENTS),
                started: 0,
                read: counted.read.clone(),
                sender,
            };
            let reopen = file.map(|file| {
                move || match File::open(&file).and_then(|file| source::text(file, encoding)) {
                    Ok(text) => Ok(Box::new(text) as Box<dyn Read>),
                    Err(error) => Err(error.to_string()),
                }
            });
            let reopen = reopen.as_ref().map(|reopen| reopen as table::Reopen<'_>);
            let read =
                source::text(counted, encoding).map_err(|error| error.to_string()).and_then(|source| {
                    let mut take = |entry| group.add(entry);
                    match form {
                        Form::Json(steps) => json::read(source, steps.as_deref(), &mut take),
                        Form::Table(form) => table::read(source, &form, reopen, &mut take),
                    }
                });
            // The receiver is gone because a write failed, which is reported there.
            let _ = group.send();
            if let Err(error) = read {
                let _ = group.sender.blocking_send(Err(error));
            }
        });
        Ok(Self { groups, size, read })
    }

    /// The first `count` entries or more, and the error that ends the file among them. There are fewer if they are large,
    /// or come slowly.
    pub async fn head(&mut self, count: usize) -> (Vec<Entry>, Option<String>) {
        let mut entries = Vec::new();
        let mut next = self.groups.recv().await;
        while let Some(group) = next.take() {
            match group {
                Ok(more) => entries.extend(more),
                Err(error) => return (entries, Some(error)),
            }
            if entries.len() < count && self.bytes_read() < HEAD_BYTES {
                let time_limit = if self.size.is_some() { Duration::MAX } else { HEAD_TIMEOUT };
                next = timeout(time_limit, self.groups.recv()).await.ok().flatten();
            }
        }
        (entries, None)
    }

    /// Reads to the end. Returns the error that ends the file before.
    pub async fn mistake(mut self) -> Option<String> {
        loop {
            if let Err(error) = self.groups.recv().await? {
                return Some(error);
            }
        }
    }

    /// Bytes read so far.
    pub fn bytes_read(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }
}

/// The current group.
struct Group {
    entries: Vec<Entry>,
    most: usize,
    /// Bytes of the file read when the group was started.
    started: u64,
    read: Arc<AtomicU64>,
    sender: mpsc::Sender<Result<Vec<Entry>, String>>,
}

impl Group {
    fn add(&mut self, entry: Entry) -> Result<(), String> {
        self.entries.push(entry);
        let bytes = self.read.load(Ordering::Relaxed) - self.started;
        if self.entries.len() >= self.most || bytes >= GROUP_BYTES { self.send() } else { Ok(()) }
    }

    fn send(&mut self) -> Result<(), String> {
        self.started = self.read.load(Ordering::Relaxed);
        let entries = std::mem::take(&mut self.entries);
        self.sender.blocking_send(Ok(entries)).map_err(|_| "import stopped".to_owned())
    }
}

struct Counted<R> {
    source: R,
    read: Arc<AtomicU64>,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.read.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}
