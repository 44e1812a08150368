//! Output files.
//!
//! Invariants:
//! - Data is written to what the path refers to: through symlinks, to pipes and devices, to standard output for `-`.
//! - A regular file is replaced only by renaming a complete file, so that no failure can damage the old content.
//! - A regular file is never open to all users, because it holds documents in plain text. A replaced file keeps its owner.
//! - When data goes to standard output, nothing else may be printed there.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

/// As many symlinks in a row as Linux follows.
const MAX_LINKS: usize = 40;

/// The mode of a file that only its owner can read and write.
const PRIVATE: u32 = 0o600;

/// The bits of a mode that give access to the file's group, and to all other users.
const GROUP_BITS: u32 = 0o070;
const OTHERS_BITS: u32 = 0o007;

/// An output file that is being written.
#[derive(Debug)]
pub enum Destination {
    /// Standard output.
    Output(BufWriter<io::Stdout>),
    /// Written in place: a pipe, a device or a file descriptor.
    Direct(BufWriter<File>),
    /// A regular file, replaced when the new one is complete.
    File {
        /// The new file, in the same directory.
        part: BufWriter<NamedTempFile>,
        /// The path without symlinks.
        target: PathBuf,
    },
}

impl Destination {
    /// Opens `path` for writing.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn open(path: &Path) -> io::Result<Self> {
        if path == Path::new("-") {
            return Ok(Self::Output(BufWriter::new(io::stdout())));
        }
        let there = match fs::metadata(path) {
            Ok(there) => Some(there),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        let names_folder = path.as_os_str().as_encoded_bytes().ends_with(b"/");
        if there.as_ref().map_or(names_folder, Metadata::is_dir) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        if there.as_ref().is_some_and(is_output) {
            return Ok(Self::Output(BufWriter::new(io::stdout())));
        }
        let (target, is_descriptor) = follow(path)?;
        let direct =
            |options: &mut OpenOptions| Ok(Self::Direct(BufWriter::new(options.write(true).open(path)?)));
        match &there {
            // A file that was passed in may already have content.
            Some(_) if is_descriptor => direct(OpenOptions::new().append(true)),
            Some(there) if !there.is_file() => direct(&mut OpenOptions::new()),
            Some(there) => {
                // A rename would also replace a file that is protected against writing.
                OpenOptions::new().write(true).open(&target)?;
                let part = part_of(&target).and_then(|part| inherit(part.as_file(), there).map(|()| part));
                Ok(Self::File { part: BufWriter::new(part.map_err(|error| irreplaceable(&error))?), target })
            }
            None => Ok(Self::File { part: BufWriter::new(part_of(&target)?), target }),
        }
    }

    /// Whether data goes to standard output.
    pub fn is_output(&self) -> bool {
        matches!(self, Self::Output(_))
    }

    /// Completes the output: a regular file has its new content durably.
    ///
    /// # Errors
    /// If not everything could be written; a regular file is then unchanged.
    pub fn finish(self) -> io::Result<()> {
        match self {
            Self::Output(mut out) => out.flush(),
            Self::Direct(out) => {
                let file = out.into_inner().map_err(io::IntoInnerError::into_error)?;
                if file.metadata()?.is_file() { file.sync_all() } else { Ok(()) }
            }
            Self::File { part, target } => {
                let part = part.into_inner().map_err(io::IntoInnerError::into_error)?;
                part.as_file().sync_all()?;
                match part.persist(&target) {
                    Ok(_) => Ok(()),
                    // For example a file mounted into a container.
                    Err(failed) if target.exists() => Err(irreplaceable(&failed.error)),
                    Err(failed) => Err(failed.error),
                }
            }
        }
    }
}

impl Write for Destination {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Output(out) => out.write(bytes),
            Self::Direct(out) => out.write(bytes),
            Self::File { part, .. } => part.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Output(out) => out.flush(),
            Self::Direct(out) => out.flush(),
            Self::File { part, .. } => part.flush(),
        }
    }
}

/// The error for an existing file that could only be overwritten in place, where a failure would destroy its content.
fn irreplaceable(error: &io::Error) -> io::Error {
    let why = format!(
        "the file is unchanged, because a new file can't take its place ({error}): choose another path, or give - as \
         the path and redirect standard output"
    );
    io::Error::new(error.kind(), why)
}

/// Whether this is the file that standard output goes to.
fn is_output(there: &Metadata) -> bool {
    let output = io::stdout().as_fd().try_clone_to_owned().and_then(|output| File::from(output).metadata());
    output.is_ok_and(|output| (output.dev(), output.ino()) == (there.dev(), there.ino()))
}

/// The path that `path` refers to after symlinks, and whether it is an open file descriptor.
fn follow(path: &Path) -> io::Result<(PathBuf, bool)> {
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidFilename)?;
        let folder = match path.parent() {
            Some(folder) if folder != Path::new("") => folder.canonicalize()?,
            _ => Path::new(".").canonicalize()?,
        };
        if folder == Path::new("/dev/fd") || folder.starts_with("/proc") && folder.ends_with("fd") {
            return Ok((path, true));
        }
        let whole = folder.join(name);
        match fs::read_link(&whole) {
            Ok(next) => path = folder.join(next),
            Err(_) => return Ok((whole, false)),
        }
    }
    Err(io::Error::other("too many levels of symbolic links"))
}

/// A private temporary file in the directory of `target`.
fn part_of(target: &Path) -> io::Result<NamedTempFile> {
    let folder = target.parent().ok_or(io::ErrorKind::InvalidFilename)?;
    let mut prefix = std::ffi::OsString::from(".");
    // File names are limited to 255 bytes, suffix included.
    if let Some(name) = target.file_name().filter(|name| name.len() < 200) {
        prefix.push(name);
        prefix.push(".");
    }
    tempfile::Builder::new()
        .prefix(&prefix)
        .suffix(".part")
        .permissions(Permissions::from_mode(PRIVATE))
        .tempfile_in(folder)
}

/// Gives the `new` file the owner of the `old` file. The old mode is kept only if it excludes other users: a mode such as 0640
/// shares the file with a group on purpose, while 0644 is what any program leaves by default.
fn inherit(new: &File, old: &Metadata) -> io::Result<()> {
    let is_open_to_all = old.mode() & OTHERS_BITS != 0;
    let mode = if is_open_to_all { PRIVATE } else { old.mode() & 0o7777 };
    let own = new.metadata()?;
    let owner = Some(old.uid()).filter(|owner| *owner != own.uid());
    let group = Some(old.gid()).filter(|group| *group != own.gid() && mode & GROUP_BITS != 0);
    if owner.is_some() || group.is_some() {
        fchown(new, owner, group)?;
    }
    new.set_permissions(Permissions::from_mode(mode))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn write(path: &Path, text: &str) -> io::Result<()> {
        let mut destination = Destination::open(path)?;
        destination.write_all(text.as_bytes())?;
        destination.finish()
    }

    #[test]
    fn a_file_keeps_its_symlinks_and_a_mode_for_its_group() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        fs::create_dir(at("deep")).unwrap();
        fs::write(at("deep/secret"), "old").unwrap();
        fs::set_permissions(at("deep/secret"), Permissions::from_mode(0o640)).unwrap();
        symlink("deep/secret", at("one")).unwrap();
        symlink(at("one"), at("two")).unwrap();
        write(&at("two"), "new").unwrap();
        assert_eq!(fs::read_to_string(at("deep/secret")).unwrap(), "new");
        assert_eq!(fs::metadata(at("two")).unwrap().mode() & 0o7777, 0o640);
        assert!(at("one").is_symlink() && at("two").is_symlink());

        fs::hard_link(at("deep/secret"), at("other name")).unwrap();
        write(&at("one"), "newer").unwrap();
        assert_eq!(fs::read_to_string(at("one")).unwrap(), "newer");
        assert_eq!(fs::read_to_string(at("other name")).unwrap(), "new", "the old file is never written");

        symlink("deep/not there yet", at("dangling")).unwrap();
        write(&at("dangling"), "made").unwrap();
        assert_eq!(fs::read_to_string(at("deep/not there yet")).unwrap(), "made");
        assert!(at("dangling").is_symlink());
        assert_eq!(fs::read_dir(at("deep")).unwrap().count(), 2, "nothing is left beside them");
    }

    #[test]
    fn no_file_is_open_to_all_users() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("x");
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o7777;
        write(&file, "new").unwrap();
        assert_eq!(mode(&file), 0o600);

        fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        let destination = Destination::open(&file).unwrap();
        let Destination::File { part, .. } = &destination else { panic!("{destination:?}") };
        assert_eq!(mode(part.get_ref().path()), 0o600);
        destination.finish().unwrap();
        assert_eq!(mode(&file), 0o600);
    }

    #[test]
    fn a_file_in_a_folder_that_is_not_writable_is_not_overwritten_in_place() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("x");
        fs::write(&file, "old").unwrap();
        fs::set_permissions(&folder, Permissions::from_mode(0o500)).unwrap();
        // The superuser may write to the folder anyway.
        if let Err(error) = Destination::open(&file) {
            assert!(error.to_string().contains("redirect standard output"), "{error}");
        }
        fs::set_permissions(&folder, Permissions::from_mode(0o700)).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "old");
    }

    #[test]
    fn what_is_not_finished_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("x");
        fs::write(&file, "old").unwrap();
        let mut destination = Destination::open(&file).unwrap();
        destination.write_all(&[0; 100_000]).unwrap();
        drop(destination);
        assert_eq!(fs::read_to_string(&file).unwrap(), "old");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn what_cannot_be_written_is_refused_at_once() {
        let folder = tempfile::tempdir().unwrap();
        symlink("loop", folder.path().join("loop")).unwrap();
        for name in ["", "no/such/folder", "loop", "x/"] {
            assert!(Destination::open(&folder.path().join(name)).is_err(), "{name}");
        }
    }

    #[test]
    fn devices_stay_devices() {
        write(Path::new("/dev/null"), "gone").unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
        let full = write(Path::new("/dev/full"), "x").unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
    }
}
