//! A program of its own, because it uses up all file descriptors of its process.

use std::fs::File;
use std::sync::Arc;

use coffer_disk::{DescriptorPool, Disk, OpenMode, RealDisk, write_full};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

#[test]
fn files_are_opened_although_others_have_taken_every_free_descriptor() {
    let root = tempfile::tempdir().unwrap();
    setrlimit(Resource::Nofile, Rlimit { current: Some(64), ..getrlimit(Resource::Nofile) }).unwrap();
    let pool = DescriptorPool::new(Arc::new(RealDisk), 1000);
    let create = |number: u32| pool.open(&root.path().join(number.to_string()), OpenMode::Create).unwrap();
    let pooled: Vec<_> = (0..200).map(create).collect();

    let _sockets: Vec<File> = std::iter::from_fn(|| File::open(root.path()).ok()).collect();
    RealDisk.write_synced(&root.path().join("keystore"), b"keys").unwrap();
    RealDisk.sync_dir(root.path()).unwrap();
    pooled.iter().for_each(|file| write_full(&**file, b"table", 0).unwrap());
    assert_eq!(RealDisk.list(root.path()).unwrap().len(), 201);
}
