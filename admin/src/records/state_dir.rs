//! The local files, `KIND-ID`: what must work while every member is sealed. Each is encrypted and replaced atomically.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::RecordsKey;
use crate::model::Id;

pub struct StateDir {
    path: PathBuf,
    key: RecordsKey,
    _lock: File,
}

impl StateDir {
    pub fn open(path: &Path, key: RecordsKey) -> Result<Self, String> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
        let lock = created.and_then(|()| File::create(path.join("lock")));
        let lock = lock.map_err(|error| format!("can't write {}: {error}", path.display()))?;
        lock.try_lock()
            .map_err(|_| format!("another coffer-admin uses {}: stop it first", path.display()))?;
        Ok(Self { path: path.to_owned(), key, _lock: lock })
    }

    /// All files of a kind. Blocks.
    pub fn load<T: DeserializeOwned>(&self, kind: &str) -> Result<Vec<(Id, T)>, String> {
        let unreadable = |error: io::Error| format!("can't read {}: {error}", self.path.display());
        let mut all = Vec::new();
        for entry in self.path.read_dir().map_err(unreadable)? {
            let name = entry.map_err(unreadable)?.file_name().to_string_lossy().into_owned();
            let Some(id) = name.strip_prefix(&format!("{kind}-")).and_then(|id| id.parse().ok()) else {
                continue;
            };
            let value = self.key.open(&name, &fs::read(self.path.join(&name)).map_err(unreadable)?);
            all.push((
                id,
                value.map_err(|error| {
                    format!("{}/{error}: correct that, or delete the file", self.path.display())
                })?,
            ));
        }
        Ok(all)
    }

    /// Encodes `value` at once. The future writes it, and returns whether that worked: a full disk must not keep anybody
    /// from being notified of a revocation. Callers take turns for one file.
    pub fn save<T: Serialize>(&self, kind: &str, id: Id, value: &T) -> impl Future<Output = bool> + use<T> {
        let directory = self.path.clone();
        let name = format!("{kind}-{id}");
        let encrypted = self.key.seal(&name, value);
        let write = move || {
            let written = replace(&directory, &name, &encrypted);
            written.inspect_err(|error| tracing::error!(%error, name, "can't write to state_dir")).is_ok()
        };
        async { tokio::task::spawn_blocking(write).await.unwrap_or(false) }
    }

    pub fn remove(&self, kind: &str, id: Id) {
        // It may never have been written. One that stays is removed after the next start.
        drop(fs::remove_file(self.path.join(format!("{kind}-{id}"))));
    }
}

fn replace(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = directory.join(format!("{name}.new"));
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(temporary, directory.join(name))?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::activity::{Journal, report::Report};
    use crate::alerts::Book;
    use crate::model::{Moment, Organization};
    use crate::records::UsedCodes;

    /// The files are never replaced: a new format adds a directory.
    fn golden(name: &str) -> tempfile::TempDir {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
        let copy = tempfile::tempdir().unwrap();
        for file in golden.read_dir().unwrap().map(Result::unwrap) {
            fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
        }
        copy
    }

    #[tokio::test]
    async fn second_factors_and_their_used_codes_open() {
        let copy = golden("sign-in");
        let local = StateDir::open(copy.path(), RecordsKey::new(&[0; 32])).unwrap();
        let (_, organization): (_, Organization) = local.load("organization").unwrap().remove(0);
        assert!(organization.requires_second_factor);
        let (id, factor) = organization
            .accounts
            .values()
            .find_map(|one| Some((one.id, one.second_factor.as_ref()?)))
            .unwrap();
        let used = UsedCodes::load(local.into()).unwrap();
        assert!(!used.spend_step(id, factor, 1).await);
        assert!(used.spend_step(id, factor, u32::MAX.into()).await);
    }

    #[test]
    fn an_activity_with_a_revocation_opens() {
        let copy = golden("activity");
        let key = RecordsKey::new(&[0; 32]);
        let local = StateDir::open(copy.path(), key.clone()).unwrap();
        let (project, _): (_, Book) = local.load("alerts").unwrap().remove(0);
        let report =
            Report::read(&Journal::new(copy.path(), key), project, None, &(Moment(0)..=Moment(i64::MAX)))
                .unwrap();
        assert_eq!(report.revocations.iter().filter(|one| one.stopped.is_some()).count(), 3);
        assert!(report.keys.iter().any(|one| one.held.starts_with("arn:aws:kms:")));
        assert!(report.roles.iter().any(|one| one.holder == "ada@example.com"));
    }

    #[test]
    fn files_of_format_1_open() {
        let copy = golden("1");
        let local = StateDir::open(copy.path(), RecordsKey::new(&[0; 32])).unwrap();
        let (_, organization): (_, Organization) = local.load("organization").unwrap().remove(0);
        let (id, book): (_, Book) = local.load("alerts").unwrap().remove(0);
        let project = &organization.projects[&id];
        assert_eq!(organization.owners_of(id), ["ada@example.com"]);
        assert_eq!(
            (organization.accounts.len(), project.iam_roles.len(), project.alert_configs.len()),
            (3, 1, 2)
        );
        assert_eq!((project.key.as_ref().unwrap().home(), project.window.unwrap().hour), ("eu-central-1", 3));
        assert_eq!(project.cluster("orders").unwrap().endpoints.len(), 3);
        assert_eq!(
            (book.alerts[0].acknowledgement.as_ref().unwrap().comment.as_str(), book.outbox.len()),
            ("seen", 2)
        );
    }
}
