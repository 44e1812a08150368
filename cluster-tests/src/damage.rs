//! Damages the files of databases, as a failing disk would. It doesn't use the tested code.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::files::files_under;
use crate::member::Member;

const HEADER_LEN: usize = 80;

/// Where the header of a table has its number of chunks, if the table has a checksum.
const CHUNKS: std::ops::Range<usize> = 28..32;

/// A table with a flipped bit.
#[derive(Clone, Debug)]
pub struct DamagedFile {
    /// The member that has it.
    pub member: u64,
    /// Where it is.
    pub path: PathBuf,
    offset: u64,
    /// The header, which distinguishes the file from a peer's copy of the same name, and the byte after the flip.
    content: ([u8; HEADER_LEN], u8),
}

/// The tables of a database on a member that have a checksum, which are those that were written under a tenant's key.
///
/// # Errors
/// If the member's directory can't be read.
pub fn tenant_tables(member: &Member, database: u64) -> anyhow::Result<Vec<PathBuf>> {
    let folder = format!("{database:016x}");
    let mut tables = files_under(&member.data_dir().join("data"))?;
    tables.retain(|path| {
        path.parent().is_some_and(|parent| parent.ends_with(&folder))
            && path.extension().is_some_and(|extension| extension == "sst")
            && read(path, 0).is_ok_and(|(header, _)| header[CHUNKS] != [0; 4])
    });
    Ok(tables)
}

/// The tables of a database on a member that are long enough for [`DamagedFile::flip`].
///
/// # Errors
/// If the member's directory can't be read.
pub fn database_tables(member: &Member, database: u64) -> anyhow::Result<Vec<PathBuf>> {
    let folder = format!("{database:016x}");
    let root = member.data_dir().join("data");
    let mut tables = files_under(&root)?;
    // The path of a table is data/<generation>/<database>/<number>.sst.
    tables.retain(|path| {
        path.ancestors().nth(3) == Some(root.as_path())
            && path.parent().is_some_and(|parent| parent.ends_with(&folder))
            && path.extension().is_some_and(|extension| extension == "sst")
            && path.metadata().is_ok_and(|metadata| metadata.len() > HEADER_LEN as u64)
    });
    Ok(tables)
}

impl DamagedFile {
    /// Flips one bit of a table, at a place that `seed` selects. `None` if a compaction has just deleted the table.
    ///
    /// # Errors
    /// If the file can't be changed.
    pub fn flip(member: u64, path: &Path, seed: u64) -> anyhow::Result<Option<Self>> {
        let flipped = File::options().read(true).write(true).open(path).and_then(|file| {
            let offset = HEADER_LEN as u64 + seed % (file.metadata()?.len() - HEADER_LEN as u64);
            let (header, byte) = read(path, offset)?;
            file.write_all_at(&[byte ^ 1], offset)?;
            Ok(Self { member, path: path.to_owned(), offset, content: (header, byte ^ 1) })
        });
        match flipped {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            flipped => flipped.map(Some).with_context(|| format!("changing {}", path.display())),
        }
    }

    /// Whether the member still has the file with the flipped bit.
    pub fn exists(&self) -> bool {
        read(&self.path, self.offset).is_ok_and(|content| content == self.content)
    }
}

fn read(path: &Path, offset: u64) -> std::io::Result<([u8; HEADER_LEN], u8)> {
    let file = File::open(path)?;
    let mut header = [0; HEADER_LEN];
    let mut byte = [0];
    file.read_exact_at(&mut header, 0)?;
    file.read_exact_at(&mut byte, offset)?;
    Ok((header, byte[0]))
}

/// Parts of the ERROR lines that damage causes: those of the member, and those of RocksDB.
pub const EXPECTED_ERRORS: &[&str] = &["CK0097", "corrupted at byte"];
