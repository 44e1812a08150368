//! Reverts the real files to a possible state after a power loss.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::Path;

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::content::Content;
use super::disk::ChaosDisk;
use super::recorder::{Entry, Recorder, link, remove};
use crate::power_loss::Meanings;

/// Size of one copy operation.
const CHUNK: u64 = 64 << 10;

/// What a power loss took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PowerLoss {
    /// Names whose changes were reverted.
    pub names: usize,
    /// Files with lost content.
    pub files: usize,
    /// Bytes lost at the ends of files, and reverted bytes within them.
    pub bytes: u64,
}

impl ChaosDisk {
    /// Blocks all users of the disk permanently, and reverts the real files to a possible state after a power loss,
    /// determined by the seed. The process must be killed afterwards.
    ///
    /// # Errors
    /// If the real disk fails.
    pub fn power_loss(&self, seed: u64) -> io::Result<PowerLoss> {
        let mut recorder = self.recorder()?;
        self.switch_off();
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut loss = PowerLoss::default();
        for (inode, content) in &recorder.journal.files {
            take_content(&recorder.second_name(*inode), content, &mut rng, &mut loss)?;
        }
        let seen = recorder.journal.names.seen();
        let found = recorder.journal.names.after_power_loss(&mut rng);
        put_names(&recorder, &seen, &found, &mut loss)?;
        recorder.forget()?;
        Ok(loss)
    }
}

fn take_content(
    path: &Path,
    content: &Content,
    rng: &mut ChaCha8Rng,
    loss: &mut PowerLoss,
) -> io::Result<()> {
    let remains = content.after_power_loss(rng);
    let file = File::options().write(true).open(path)?;
    let taken = remains.undone.iter().map(|(from, to)| to - from).sum::<u64>()
        + content.len().saturating_sub(remains.len);
    if taken > 0 {
        loss.files += 1;
        loss.bytes += taken;
    }
    file.set_len(remains.len)?;
    for (from, to) in remains.undone {
        let mut at = from;
        while at < to {
            let n = (to - at).min(CHUNK);
            file.write_all_at(&vec![0; usize::try_from(n).map_err(io::Error::other)?], at)?;
            at += n;
        }
        // The oldest change is the durable one, so it is applied last.
        for old in content.overwritten().iter().rev() {
            let start = from.max(old.at);
            let end = to.min(old.at + old.bytes.len() as u64);
            if start < end {
                let within = |offset: u64| usize::try_from(offset - old.at).map_err(io::Error::other);
                file.write_all_at(&old.bytes[within(start)?..within(end)?], start)?;
            }
        }
    }
    Ok(())
}

fn put_names(
    recorder: &Recorder,
    seen: &Meanings<u64>,
    found: &Meanings<u64>,
    loss: &mut PowerLoss,
) -> io::Result<()> {
    let changed: Meanings<u64> = found
        .iter()
        .filter(|(path, entry)| seen.get(*path) != Some(*entry))
        .map(|(p, e)| (p.clone(), *e))
        .collect();
    loss.names = changed.len();
    for path in changed.keys() {
        if let Some(Some(Entry::File(_))) = seen.get(path) {
            remove(path)?;
        }
    }
    // Those above come first.
    for (path, entry) in &changed {
        match entry {
            Some(Entry::Dir) => make_dir(path)?,
            Some(Entry::File(inode)) => {
                // The content of a directory that was not kept keeps it.
                path.parent().map_or(Ok(()), make_dir)?;
                link(&recorder.second_name(*inode), path)?;
            }
            None => {}
        }
    }
    for (path, entry) in changed.iter().rev() {
        if entry.is_none() && seen.get(path) == Some(&Some(Entry::Dir)) {
            match fs::remove_dir(path) {
                Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
                // A directory that was changed without this disk would be a bug, which the path helps to find.
                other => other.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?,
            }
        }
    }
    Ok(())
}

fn make_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}
