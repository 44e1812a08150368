//! Reads backups and files as somebody would who holds every key that still works. The process tests include this file too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use coffer_archive::store::{Directory, Store};
use coffer_archive::{ArchiveError, Catalog, Chain, Cmks, LogReader, Manifest, RestorePlan, SecretOpener};
use coffer_keyring::kms::KeyName;
use coffer_keyring::kms::local::LocalKms;
use coffer_keyring::secret::SecretArena;
use coffer_keyring::{ClusterId, DatabaseId, KeyVersion, StagedKey, TenantId, TenantKey, WrappedTenantKey};
use coffer_proto::MANAGED_KEY;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::log_entry::Payload;
use coffer_proto::internal::v1::{Command, ImageHead, LogEntry, SealedSection, SystemRecord, TenantRecord};
use coffer_storage::encrypted_fs::direct::Files;
use coffer_storage::encrypted_fs::{EncryptionKey, KeySource, check_header, decrypt_stream};
use coffer_storage::{StorageOptions, SystemKind};
use prost::Message;

/// One key, whatever version a file asks for.
struct AnyVersion([u8; 32]);

impl KeySource for AnyVersion {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        None
    }

    fn version(&self, version: u32) -> Option<Arc<EncryptionKey>> {
        EncryptionKey::new(version, self.0.into()).ok().map(Arc::new)
    }
}

fn has(bytes: &[u8], marker: &str) -> bool {
    coffer_testkit::search::contains(bytes, marker.as_bytes())
}

/// Whether `path` is a table file whose header one of `keys` decrypts.
pub fn is_open_table(path: &Path, keys: &[Vec<u8>]) -> bool {
    let disk = StorageOptions::new("").disk;
    let opens = |key: &Vec<u8>| {
        matches!(check_header(&*disk, &AnyVersion(key.as_slice().try_into().unwrap()), path), Ok(Some(_)))
    };
    path.extension().is_some_and(|extension| extension == "sst") && keys.iter().any(opens)
}

/// Whether one of the files has `marker`, as the file is or decrypted with one of `keys`.
pub fn is_in_any(paths: &[PathBuf], keys: &[Vec<u8>], marker: &str) -> anyhow::Result<bool> {
    Ok(readings(paths, keys)?.any(|(_, bytes)| has(&bytes, marker)))
}

/// Whether `path` is a file with the backlogs of many databases, each under another key.
pub fn is_shared_backlog_file(path: &Path) -> bool {
    path.parent().is_some_and(|folder| folder.ends_with("backlogs"))
}

/// Splits a shared backlog file at the headers of its ranges. So it also finds the ranges that no checkpoint record lists any more.
fn ranges(stored: &[u8]) -> Vec<Vec<u8>> {
    let mut bounds = Vec::from_iter((0..stored.len()).filter(|at| stored[*at..].starts_with(b"COFFERSF")));
    bounds.push(stored.len());
    bounds.windows(2).map(|pair| stored[pair[0]..pair[1]].to_vec()).collect()
}

/// The content of each file as it is, and as each of the `keys` that opens the file decrypts it.
pub fn readings<'a>(
    paths: &'a [PathBuf],
    keys: &[Vec<u8>],
) -> anyhow::Result<impl Iterator<Item = (&'a PathBuf, Vec<u8>)> + use<'a>> {
    let mut readers = Vec::new();
    let mut sources = Vec::new();
    for key in keys {
        let key = Arc::new(AnyVersion(key.as_slice().try_into()?));
        sources.push(key.clone());
        readers.push(Files::new(StorageOptions::new("").disk, Some(key)));
    }
    Ok(paths.iter().flat_map(move |path| {
        // The member may just have deleted the file.
        let mut contents = Vec::from_iter(std::fs::read(path).ok());
        if is_shared_backlog_file(path) {
            for range in contents.first().map(|stored| ranges(stored)).unwrap_or_default() {
                contents.extend(
                    sources.iter().filter_map(|key| decrypt_stream(&**key, path, range.clone()).ok()),
                );
            }
        }
        for mut file in readers.iter().filter_map(|reader| reader.stream(path).ok()) {
            let mut plain = Vec::new();
            let mut piece = [0; 4096];
            // The bytes before an error count too.
            while let Ok(length @ 1..) = file.read(&mut piece) {
                plain.extend_from_slice(&piece[..length]);
            }
            contents.push(plain);
        }
        contents.into_iter().map(move |bytes| (path, bytes))
    }))
}

/// The keys of those `records` whose key is managed, or wrapped by a customer key that works now.
pub async fn unwrap_keys(kms_dir: &Path, records: &[TenantRecord]) -> anyhow::Result<Vec<TenantKey>> {
    let kms = LocalKms::open(kms_dir)?;
    let mut keys = Vec::new();
    let mut seen = BTreeSet::new();
    for record in records.iter().filter(|record| !record.wrapped_key.is_empty()) {
        if !seen.insert(record.wrapped_key.to_vec()) {
            continue;
        }
        let wrapped = WrappedTenantKey {
            key_material_id: None,
            newest: record.wrapped_key.to_vec(),
            older: record.older_keys.to_vec(),
        };
        keys.extend(match record.key.as_str() {
            MANAGED_KEY => Some(TenantKey::from_managed(TenantId(record.id), wrapped)?),
            key => TenantKey::unwrap(TenantId(record.id), &kms, &KeyName::parse(key)?, &wrapped).await.ok(),
        });
    }
    Ok(keys)
}

/// Each of the members' `halves` alone, and combined with each version of each of the `tenant_keys`.
pub fn file_keys(halves: &BTreeSet<Vec<u8>>, tenant_keys: &[TenantKey]) -> anyhow::Result<Vec<Vec<u8>>> {
    let mut keys = halves.clone();
    for half in halves {
        let mut half = BTreeMap::from([(KeyVersion::FIRST, half.as_slice().try_into()?)]);
        let half = StagedKey::of_bytes(DatabaseId(1), None, &mut half)?.key().context("no half")?;
        for key in tenant_keys {
            let combined = (1..=key.version()).filter_map(|version| key.file_key(version, &half));
            keys.extend(combined.map(|key| key.bytes().to_vec()));
        }
    }
    Ok(keys.into_iter().collect())
}

/// All that somebody finds in a store of backups who has the replica set's key, and every customer key that works at that moment.
#[derive(Default)]
pub struct BackupContents {
    /// Keys and values of databases, and entries of the log.
    plain: Vec<u8>,
    /// The halves that came with images, and their files.
    halves: BTreeSet<Vec<u8>>,
    files: BTreeMap<String, Vec<u8>>,
    sections: Vec<(DatabaseId, SealedSection)>,
    /// Every copy of a tenant's record, wherever it is.
    records: Vec<TenantRecord>,
    /// The records in the notes of erasures.
    pub erased_tenants: Vec<TenantRecord>,
    /// The tenants' keys that the backups yield.
    pub tenant_keys: Arc<Vec<TenantKey>>,
}

impl BackupContents {
    /// Reads a store that has the backups of one replica set.
    pub async fn read(kms_dir: &Path, cmk: &KeyName, store: &Path) -> anyhow::Result<Self> {
        let clusters = Catalog::clusters(&open_store(store))?;
        Self::read_of(kms_dir, cmk, store, &clusters[0]).await
    }

    /// Reads the backups of the replica set `cluster` in a store.
    pub async fn read_of(
        kms_dir: &Path,
        cmk: &KeyName,
        store: &Path,
        cluster: &ClusterId,
    ) -> anyhow::Result<Self> {
        let first = Self::default().fill(kms_dir, cmk, store, cluster.clone()).await?;
        let tenant_keys = unwrap_keys(kms_dir, &first.records).await?;
        // With these keys, the databases from before a conversion can be read too.
        let records = first.records;
        Self { records, tenant_keys: Arc::new(tenant_keys), ..Self::default() }
            .fill(kms_dir, cmk, store, cluster.clone())
            .await
    }

    /// Whether `marker` is in a database or in the log.
    pub fn show(&self, marker: &str) -> anyhow::Result<bool> {
        let opened = self.sections.iter().flat_map(|(id, section)| {
            self.tenant_keys
                .iter()
                .filter_map(|key| key.open_section(section.key_version, *id, &section.bytes))
        });
        Ok(has(&self.plain, marker)
            || opened.into_iter().any(|section| has(&section, marker))
            || is_in_any(
                &paths_in(self.files_of(None)?.path())?,
                &file_keys(&self.halves, &self.tenant_keys)?,
                marker,
            )?)
    }

    /// How many tables in the images of a database can be opened. They are compressed, so no marker would be found in them.
    pub fn open_tables(&self, database: u64) -> anyhow::Result<usize> {
        let dir = self.files_of(Some(database))?;
        let keys = file_keys(&self.halves, &self.tenant_keys)?;
        Ok(paths_in(dir.path())?.iter().filter(|path| is_open_table(path, &keys)).count())
    }

    fn files_of(&self, database: Option<u64>) -> anyhow::Result<tempfile::TempDir> {
        let dir = tempfile::tempdir()?;
        let prefix = database.map(|id| format!("{id}-")).unwrap_or_default();
        let mut own = self.files.iter().filter(|(name, _)| name.starts_with(&prefix));
        own.try_for_each(|(name, bytes)| std::fs::write(dir.path().join(name), bytes))?;
        Ok(dir)
    }

    async fn fill(
        mut self,
        kms_dir: &Path,
        cmk: &KeyName,
        store: &Path,
        cluster: ClusterId,
    ) -> anyhow::Result<Self> {
        let store = open_store(store);
        let cmks = Cmks {
            kms: Arc::new(LocalKms::open(kms_dir)?),
            runtime: tokio::runtime::Handle::current(),
            role_arn: String::new(),
            accepted: vec![cmk.clone()],
            standbys: Vec::new(),
            accepts_plain: false,
        };
        let opener = self.secret_opener();
        tokio::task::spawn_blocking(move || {
            for listed in &Catalog::read(&store, &cluster)?.chains {
                let chain = listed.open(&cmks)?.with_tenant_keys(opener.clone());
                for name in listed.place.tenant_wraps()?.values().flatten() {
                    self.records.extend(chain.tenant_wrap(name)?);
                }
                self.erased_tenants
                    .extend(chain.erased_tenants()?.into_iter().filter_map(|note| note.record));
                for backup in &listed.backups {
                    self.add_backup(&chain, backup.id)?;
                    self.add_log(LogReader::new(&chain, RestorePlan::longest(listed, backup).segments))?;
                }
            }
            Ok(self)
        })
        .await?
    }

    /// Decrypts the secret of a conversion with a tenant's key, or finds it in a record.
    fn secret_opener(&self) -> SecretOpener {
        let keys = self.tenant_keys.clone();
        let found = Vec::from_iter(self.records.iter().filter_map(|record| record.conversion_secret.clone()));
        Arc::new(move |sealed| {
            let in_record = found.iter().filter(|one| one.sealed.as_ref() == Some(sealed));
            let mut in_record = in_record.filter_map(|one| one.secret.as_ref().try_into().ok());
            let opened = keys.iter().find_map(|key| key.open_secret(sealed.key_version, &sealed.bytes));
            Ok(opened.or_else(|| SecretArena::new().adopt(&mut in_record.next()?).ok()))
        })
    }

    fn add_backup(&mut self, chain: &Chain, id: u64) -> anyhow::Result<()> {
        let tenants = [b"S", &SystemKind::Tenant.number().to_be_bytes()[..]].concat();
        for database in &Manifest::read(chain, id)?.databases {
            if_it_opens(chain.read_database(database, |chunk| {
                for (key, value) in chunk.entries() {
                    self.plain.extend_from_slice(&[key, value].concat());
                    match key {
                        [0] => self
                            .halves
                            .extend(ImageHead::decode(value).unwrap().halves.into_values().map(Vec::from)),
                        [0, name @ .., 0, _, _, _, _, _, _, _, _] => {
                            let name = format!("{}-{id}-{}", database.id, String::from_utf8_lossy(name));
                            self.files.entry(name).or_default().extend(value);
                        }
                        _ if database.id == 0 && key.starts_with(&tenants) => {
                            self.records.push(
                                TenantRecord::decode(SystemRecord::decode(value).unwrap().value).unwrap(),
                            );
                        }
                        _ => {}
                    }
                }
                Ok::<_, ArchiveError>(())
            }))?;
        }
        Ok(())
    }

    fn add_log(&mut self, mut log: LogReader) -> anyhow::Result<()> {
        while let Some(mut segment) = log.next_segment()? {
            for index in segment.name().first..segment.name().end {
                for (database, _) in segment.parts(index) {
                    let Some(entry) = if_it_opens(segment.entry(index, database))? else { continue };
                    self.plain.extend(&entry);
                    if let Some(Payload::Command(command)) = LogEntry::decode(entry)?.payload {
                        self.add_command(Command::decode(command)?)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn add_command(&mut self, command: Command) -> anyhow::Result<()> {
        match command.action {
            Some(Action::Effects(effects)) => self.sections.extend(
                effects
                    .sections
                    .into_iter()
                    .filter_map(|one| Some((DatabaseId(one.database_id), one.sealed?))),
            ),
            Some(Action::PutSystemRecord(put)) if put.kind == SystemKind::Tenant.number() => {
                self.records.push(TenantRecord::decode(put.value)?);
            }
            _ => {}
        }
        Ok(())
    }
}

/// The store of backups in a directory.
pub fn open_store(directory: &Path) -> Store {
    Store::new(Arc::new(Directory::new(directory.into())))
}

/// `None` if the key is destroyed or out of reach.
fn if_it_opens<T>(read: Result<T, ArchiveError>) -> Result<Option<T>, ArchiveError> {
    match read {
        Err(ArchiveError::Shredded(_) | ArchiveError::NeedsTenantKey(_)) => Ok(None),
        read => read.map(Some),
    }
}

fn paths_in(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    std::fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
}
