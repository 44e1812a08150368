//! RocksDB without Raft, gRPC and documents, on the same encrypted files.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use coffer_disk::RealDisk;
use coffer_storage::encrypted_fs::{
    EncryptionKey, KeySource, allow_missing_wal, encrypted_env, harden_options,
};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rocksdb::{DB, DBCompressionType, Options, WriteBatch, WriteOptions};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::super::target::text;

/// Records of one write.
const BATCH: u64 = 1000;

/// The duration of a RocksDB load.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Loaded {
    /// Written records.
    pub records: u64,
    /// Bytes of a value.
    pub value_size: usize,
    /// Seconds until everything was flushed and synced.
    pub seconds: f64,
}

impl Loaded {
    /// Records per second.
    pub fn per_second(&self) -> f64 {
        self.records as f64 / self.seconds
    }
}

struct OneKey(Arc<EncryptionKey>);

impl KeySource for OneKey {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        Some(Arc::clone(&self.0))
    }

    fn version(&self, version: u32) -> Option<Arc<EncryptionKey>> {
        (version == self.0.version()).then(|| self.current()).flatten()
    }
}

/// Writes `records` records in batches, without a WAL as in Coffer's databases, and flushes. Encrypted unless `plain`.
/// Blocks.
///
/// # Errors
/// RocksDB's.
pub fn import(records: u64, value_size: usize, plain: bool) -> anyhow::Result<Loaded> {
    let folder = tempfile::tempdir()?;
    let key: Arc<dyn KeySource> = Arc::new(OneKey(Arc::new(EncryptionKey::new(1, Zeroizing::new([9; 32]))?)));
    let env = encrypted_env(Arc::new(RealDisk), (!plain).then_some(key), 2)?;
    let mut options = Options::default();
    options.set_env(&env);
    options.create_if_missing(true);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(64 << 20);
    harden_options(&mut options);
    allow_missing_wal(&mut options);
    let db = DB::open(&options, folder.path().join("db")).context("opening RocksDB")?;
    let mut without_wal = WriteOptions::default();
    without_wal.disable_wal(true);
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut value = vec![0; value_size];
    let mut busy = Duration::ZERO;
    let mut next = 0;
    while next < records {
        let mut batch = WriteBatch::default();
        for key in next..records.min(next + BATCH) {
            rng.fill_bytes(&mut value);
            batch.put(text(key), &value);
        }
        next += BATCH;
        // Generating values isn't RocksDB's work.
        let start = Instant::now();
        db.write_opt(batch, &without_wal)?;
        busy += start.elapsed();
    }
    let start = Instant::now();
    db.flush()?;
    busy += start.elapsed();
    Ok(Loaded { records, value_size, seconds: busy.as_secs_f64() })
}
