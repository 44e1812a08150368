//! Encrypted files: header, frames of a stream, chunks of a block file.

use std::path::Path;
use std::sync::Arc;

use coffer_storage::encrypted_fs::{
    EncryptionKey, KeySource, check_contents, check_header, header_key_versions,
};
use coffer_testkit::SimDisk;
use zeroize::Zeroizing;

/// The keys of the golden files, which are the best part of the corpus: without them nothing but headers would be reached.
struct GoldenKeys;

impl KeySource for GoldenKeys {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        self.version(2)
    }

    fn version(&self, version: u32) -> Option<Arc<EncryptionKey>> {
        let mut secret = [42; 32];
        secret[..4].copy_from_slice(&version.to_le_bytes());
        let key = EncryptionKey::new(version, Zeroizing::new(secret)).expect("there is memory for a key");
        (1..=2).contains(&version).then(|| Arc::new(key))
    }
}

fn read(name: &str, data: &[u8]) {
    let disk = SimDisk::new(64 << 20);
    let path = Path::new("/d").join(name);
    disk.write_file(&path, data.to_vec());
    let header = check_header(&disk, &GoldenKeys, &path);
    let contents = check_contents(Arc::new(disk.clone()), Arc::new(GoldenKeys), &path);
    if let Ok((in_order, at_random)) = contents {
        assert!(header.is_ok(), "a file is read whose header is refused");
        assert_eq!(in_order, at_random, "both ways of reading give the same");
        // Encryption only adds bytes: nothing can be read that isn't in the file.
        assert!(in_order <= data.len() as u64);
    }
    drop(header_key_versions(&disk, Path::new("/d")));
}

/// A WAL, MANIFEST or another file that is written in order.
pub fn stream(data: &[u8]) {
    read("000003.log", data);
}

/// A table.
pub fn block(data: &[u8]) {
    read("000004.sst", data);
}
