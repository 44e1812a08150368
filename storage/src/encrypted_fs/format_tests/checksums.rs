//! Damage is found without the key, and nothing else is taken for damage.

use coffer_disk::write_full;
use coffer_keyring::secret::SecretArena;

use super::super::verify_checksums;
use super::*;

struct TenantKeys;

impl KeySource for TenantKeys {
    fn current(&self) -> Option<Arc<EncryptionKey>> {
        self.version(1 << 20 | 1)
    }

    fn version(&self, version: u32) -> Option<Arc<EncryptionKey>> {
        Some(Arc::new(EncryptionKey::derived(version, SecretArena::new().adopt(&mut [7; 32]).unwrap())))
    }
}

fn of_tenant(disk: &SimDisk) -> FileSystem {
    FileSystem::new(Arc::new(disk.clone()), Some(Arc::new(TenantKeys)))
}

fn is_damaged(disk: &SimDisk, path: &str) -> bool {
    verify_checksums(disk, Path::new(path)).inspect_err(|error| assert!(error.is_corruption())).is_err()
}

/// The positions at which a flipped bit is not noticed.
fn unnoticed_flips(disk: &SimDisk, path: &str) -> Vec<usize> {
    let whole = Disk::read(disk, Path::new(path), 1 << 20).unwrap().unwrap();
    let file = disk.open(Path::new(path), OpenMode::Edit).unwrap();
    assert!(!is_damaged(disk, path));
    let is_unnoticed = |at: &usize| {
        write_full(&*file, &[whole[*at] ^ (1 << (at % 8))], *at as u64).unwrap();
        let is_noticed = is_damaged(disk, path);
        write_full(&*file, &[whole[*at]], *at as u64).unwrap();
        !is_noticed
    };
    (0..whole.len()).filter(is_unnoticed).collect()
}

#[test]
fn every_flipped_bit_and_every_cut_of_a_table_is_found() {
    let disk = disk();
    let file = of_tenant(&disk).create(Path::new(BLOCK)).unwrap();
    bytes(5000).chunks(700).for_each(|piece| file.append(piece).unwrap());
    file.sync().unwrap();
    file.close().unwrap();
    assert_eq!(read_block(&of_tenant(&disk), BLOCK).unwrap(), bytes(5000));
    assert!(unnoticed_flips(&disk, BLOCK).is_empty());
    for length in [5000, 80 + 4124, 80] {
        disk.open(Path::new(BLOCK), OpenMode::Edit).unwrap().truncate(length).unwrap();
        assert!(is_damaged(&disk, BLOCK), "{length}");
    }
}

#[test]
fn every_flipped_bit_of_a_stream_is_found_except_in_its_last_mark_which_has_no_data() {
    let disk = disk();
    synced_stream(&disk);
    let whole = Disk::read(&disk, Path::new(STREAM), 1 << 20).unwrap().unwrap();
    assert_eq!(unnoticed_flips(&disk, STREAM), Vec::from_iter(frames(&whole).pop().unwrap()));
}

#[test]
fn a_table_that_grows_after_a_sync_stays_readable_without_a_checksum() {
    let disk = disk();
    let file = of_tenant(&disk).create(Path::new(BLOCK)).unwrap();
    for piece in bytes(5000).chunks(700) {
        file.append(piece).unwrap();
        file.sync().unwrap();
    }
    file.close().unwrap();
    assert!(!is_damaged(&disk, BLOCK));
    assert_eq!(read_block(&of_tenant(&disk), BLOCK).unwrap(), bytes(5000));
}

#[test]
fn neither_an_unfinished_file_nor_what_a_power_failure_leaves_is_damage() {
    for (seed, path) in (0..200).zip([BLOCK, STREAM].into_iter().cycle()) {
        let disk = disk();
        let file = of_tenant(&disk).create(Path::new(path)).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        disk.sync_dir(Path::new("/d")).unwrap();
        for step in 0..seed / 2 % 6 {
            match step {
                0 | 1 => file.append(&bytes(9000)).and_then(|()| file.flush()),
                2 => file.sync(),
                3 if path == STREAM => file.append(&bytes(9000)).and_then(|()| file.flush()),
                _ => file.close(),
            }
            .unwrap();
            assert!(!is_damaged(&disk, path), "{path} after step {step}");
        }
        assert!(!is_damaged(&disk.power_loss(seed), path), "{path} with seed {seed}");
    }
}
