//! Counts the results of an import.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::destination::Destination;
use crate::failure::Failure;
use crate::table::{documents, grouped};

/// Most refused documents that are listed.
const MAX_DESCRIBED: usize = 10;

/// The counts so far.
#[derive(Debug, Default)]
pub struct Tally {
    /// Newly inserted.
    pub inserted: u64,
    /// Already in the collection with the same content.
    pub already_there: u64,
    /// Existing documents that were changed.
    pub modified: u64,
    /// Existing documents that were deleted.
    pub deleted: u64,
    /// Left out on request, or without a match to delete.
    pub skipped: u64,
    /// What the user should know of the file.
    pub notes: Vec<String>,
    /// Refused.
    pub refused: u64,
    /// Documents in which U+FFFD replaced half a surrogate pair.
    pub fixed: u64,
    /// Whether refused documents go to standard output.
    pub is_on_output: bool,
    described: Vec<String>,
    file: Option<(PathBuf, Destination)>,
    /// The file that holds the refused documents.
    written: Option<PathBuf>,
}

impl Tally {
    /// Creates empty counts. Refused documents are written to `file`, if given; `source` is read meanwhile.
    ///
    /// # Errors
    /// [`Failure::Usage`] if `file` cannot be written, or is the source itself.
    pub fn new(file: Option<&Path>, source: &Path) -> Result<Self, Failure> {
        let cannot = |path: &Path, error| Failure::Usage(format!("cannot write {}: {error}", path.display()));
        if let Some(path) = file
            && path
                .canonicalize()
                .is_ok_and(|path| path.is_file() && source.canonicalize().ok() == Some(path))
        {
            return Err(Failure::Usage("--refused must not be the imported file".into()));
        }
        let open = |path: &Path| {
            Destination::open(path).map(|file| (path.to_owned(), file)).map_err(|error| cannot(path, error))
        };
        let file = file.map(open).transpose()?;
        let is_on_output = file.as_ref().is_some_and(|(_, file)| file.is_output());
        Ok(Self { file, is_on_output, ..Self::default() })
    }

    /// All processed documents.
    pub fn done(&self) -> u64 {
        self.inserted + self.already_there + self.modified + self.deleted + self.skipped + self.refused
    }

    /// Counts the document at `position`, with the text `text`, as refused.
    ///
    /// # Errors
    /// If it cannot be written to the file of refused documents.
    pub fn refuse(&mut self, position: u64, why: &str, text: impl FnOnce() -> String) -> Result<(), Failure> {
        self.refused += 1;
        if self.described.len() < MAX_DESCRIBED {
            self.described.push(format!("document {}: {why}", position + 1));
        }
        if let Some((_, file)) = &mut self.file {
            writeln!(file, "{}", text())?;
        }
        Ok(())
    }

    /// Completes the file of refused documents. It is empty if there were none; but if the import is not `complete`, an
    /// existing file is kept in that case.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn finish(&mut self, complete: bool) -> io::Result<()> {
        if let Some((path, file)) = self.file.take()
            && (complete || self.refused > 0)
        {
            file.finish()?;
            self.written = Some(path);
        }
        Ok(())
    }

    /// The refused documents, as shown to the user.
    pub fn refusals(&self) -> String {
        let more = match self.refused - self.described.len() as u64 {
            0 => String::new(),
            more => format!("\n  and {} more", grouped(more)),
        };
        let advice = match &self.written {
            Some(path) => {
                format!("\nrefused documents are in {}: correct them and import that file", path.display())
            }
            None if more.is_empty() => String::new(),
            None => "\nuse --refused FILE to write all of them to a file".to_owned(),
        };
        let were = if self.refused == 1 { "was" } else { "were" };
        format!(
            "{} {were} refused:\n  {}{more}{advice}",
            documents(self.refused),
            self.described.join("\n  ")
        )
    }
}
