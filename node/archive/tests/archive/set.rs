//! A model of a replica set that backs itself up, and remembers its state at each log index.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coffer_archive::store::Store;
use coffer_archive::{
    ArchiveError, Catalog, Chain, ChainPlace, Cmks, LogPosition, LogReader, Manifest, ManifestHead,
    SnapshotWriter, Target,
};
use coffer_keyring::ClusterId;
use coffer_keyring::kms::local::{LocalKms, LocalKmsAdmin};
use coffer_keyring::kms::{KeyName, Region};
use coffer_proto::internal::v1::ArchivedEntry;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::memory::Memory;

pub type Result<T, E = ArchiveError> = std::result::Result<T, E>;

/// Values by database and key.
pub type Data = BTreeMap<(u64, Bytes), Bytes>;

/// In every name, key and value.
pub const MARKER: &str = "canary";

pub const DAY_MS: i64 = 86_400_000;

const KEY_BYTES: usize = 14;

pub struct Set {
    pub memory: Arc<Memory>,
    pub cmks: Cmks,
    pub kms: LocalKmsAdmin,
    pub now_ms: i64,
    pub rng: ChaCha8Rng,
    pub chain: Chain,
    /// The entry with index `n` is at `n - 1`.
    pub log: Vec<ArchivedEntry>,
    pub position: LogPosition,
    previous: Option<Manifest>,
    _runtime: tokio::runtime::Runtime,
    _folder: tempfile::TempDir,
}

impl Set {
    pub fn new(seed: u64) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let kms = LocalKmsAdmin::new(folder.path());
        let cmk = kms.create(&Region::parse("eu-central-1").unwrap(), true).unwrap();
        let cmks = Cmks {
            kms: Arc::new(LocalKms::open(folder.path()).unwrap()),
            runtime: runtime.handle().clone(),
            role_arn: String::new(),
            accepted: vec![cmk.clone()],
            standbys: Vec::new(),
            accepts_plain: false,
        };
        let memory = Arc::new(Memory::new(seed));
        let now_ms = 20_000 * DAY_MS;
        let store = Store::new(memory.clone()).without_pauses();
        store.mark().unwrap();
        let place = ChainPlace { store, cluster: ClusterId::generate(), id: now_ms.unsigned_abs() };
        let chain = Chain::create(place, &cmks, Some(&cmk), 0, 0).unwrap();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        let position = LogPosition { next: 1, ..LogPosition::default() };
        let log = Vec::new();
        let previous = None;
        Self {
            memory,
            cmks,
            kms,
            now_ms,
            rng,
            chain,
            log,
            position,
            previous,
            _runtime: runtime,
            _folder: folder,
        }
    }

    /// A full backup, an increment, and the log between and after them.
    pub fn with_backups(seed: u64) -> Self {
        let mut set = Self::new(seed);
        for round in 0..3 {
            set.write(12, 20);
            set.ship().unwrap();
            if round < 2 {
                set.back_up(0).unwrap();
            }
        }
        set
    }

    pub fn cmk(&self) -> KeyName {
        self.cmks.accepted[0].clone()
    }

    pub fn new_chain(&mut self, cmk: Option<&KeyName>) {
        self.now_ms += 1;
        let place = ChainPlace { id: self.now_ms.unsigned_abs(), ..self.chain.place().clone() };
        self.chain =
            Chain::create(place, &Cmks { accepts_plain: true, ..self.cmks.clone() }, cmk, 0, 0).unwrap();
        (self.previous, self.position) =
            (None, LogPosition { next: self.index() + 1, ..LogPosition::default() });
    }

    pub fn index(&self) -> u64 {
        self.log.len() as u64
    }

    /// Writes to random keys of the databases 1 to 3.
    pub fn write(&mut self, count: usize, value_bytes: usize) {
        for _ in 0..count {
            let database = self.rng.random_range(1..4);
            let key = self.rng.random_range(0..5000);
            self.put(database, key, value_bytes);
        }
    }

    pub fn put(&mut self, database_id: u64, key: u32, value_bytes: usize) {
        let mut entry = format!("{MARKER}{key:08}{MARKER}").into_bytes();
        entry.extend((0..value_bytes).map(|_| self.rng.random::<u8>()));
        self.now_ms += 10;
        let time_ms = self.now_ms;
        let fingerprint = self.rng.random();
        let entry = entry.into();
        self.log.push(ArchivedEntry {
            term: 1,
            database_id,
            time_ms,
            fingerprint,
            entry,
            ..Default::default()
        });
    }

    pub fn data_at(&self, index: u64) -> Data {
        self.log[..index as usize].iter().map(|entry| item(entry.database_id, entry.entry.clone())).collect()
    }

    pub fn ship(&mut self) -> Result<()> {
        let entries = self.log[self.position.next as usize - 1..].to_vec();
        self.position = self.chain.append(self.position, entries, self.now_ms)?;
        Ok(())
    }

    pub fn back_up(&mut self, keep_ms: i64) -> Result<ManifestHead> {
        self.now_ms += 1;
        let data = self.data_at(self.index());
        let log_index = self.index();
        let time_ms = self.now_ms;
        let mut writer =
            SnapshotWriter::new(self.chain.clone(), time_ms.unsigned_abs(), self.previous.clone());
        for id in 1..4 {
            let writes_end =
                self.log.iter().rposition(|entry| entry.database_id == id).map_or(0, |at| at as u64 + 1);
            if !writer.reuse(id, writes_end) {
                let mut database = writer.database(id, format!("{MARKER}{id}"), writes_end)?;
                let mut own = data.iter().filter(|((database, _), _)| *database == id);
                own.try_for_each(|((_, key), value)| database.add(key, value))?;
                database.finish()?;
            }
        }
        let whole_index = log_index;
        let whole_ms = time_ms;
        let kept_until_ms = time_ms + keep_ms;
        let head =
            ManifestHead { log_index, time_ms, whole_index, whole_ms, kept_until_ms, ..Default::default() };
        Ok(self.previous.insert(writer.finish(head)?).head.clone())
    }

    pub fn catalog(&self) -> Result<Catalog> {
        Catalog::read(&self.chain.place().store, &self.chain.place().cluster)
    }

    /// The log index and the data that the store gives for a target, with nothing from memory but the customer key.
    pub fn restore(&self, target: Target) -> Result<(u64, Data)> {
        self.restore_some(target, |_| true)
    }

    pub fn restore_some(&self, target: Target, wanted: impl Fn(u64) -> bool) -> Result<(u64, Data)> {
        let catalog = self.catalog()?;
        let plan = catalog.plan(target)?;
        let chain = plan.chain.open(&self.cmks)?;
        let manifest = Manifest::read(&chain, plan.backup.id)?;
        let mut data = Data::new();
        for database in manifest.databases.iter().filter(|database| wanted(database.id)) {
            chain.read_database(database, |chunk| {
                let copy = Bytes::copy_from_slice;
                data.extend(chunk.entries().map(|(key, value)| ((database.id, copy(key)), copy(value))));
                Ok::<_, ArchiveError>(())
            })?;
        }
        let mut index = manifest.head.log_index;
        let mut log = LogReader::new(&chain, plan.segments.clone());
        while let Some(mut segment) = log.next_segment()? {
            while let Some(entry) = segment.described(index + 1) {
                if index >= plan.to_index || entry.time_ms > plan.to_ms {
                    return Ok((index, data));
                }
                let database = entry.database_id;
                index += 1;
                if wanted(database) {
                    data.extend([item(database, segment.entry(index, database)?)]);
                }
            }
        }
        Ok((index, data))
    }

    #[track_caller]
    pub fn assert_restores(&self, target: Target, index: u64) {
        let (reached, data) = self.restore(target).unwrap_or_else(|error| panic!("{target:?}: {error}"));
        assert_eq!(reached, index, "{target:?}");
        assert!(data == self.data_at(index), "{target:?} gives other data");
    }

    /// What a check of the whole store reports.
    pub fn problems(&self) -> Vec<String> {
        let catalog = self.catalog().unwrap();
        let found = catalog.chains.iter().flat_map(|chain| {
            chain.open(&self.cmks).and_then(|open| chain.verify(&open)).unwrap_or_else(|error| vec![error])
        });
        catalog.problems.iter().cloned().chain(found).map(|problem| problem.to_string()).collect()
    }

    pub fn names(&self, part: &str) -> Vec<String> {
        self.memory.state().objects.keys().filter(|name| name.contains(part)).cloned().collect()
    }
}

fn item(database: u64, entry: Bytes) -> ((u64, Bytes), Bytes) {
    ((database, entry.slice(..KEY_BYTES)), entry.slice(KEY_BYTES..))
}
