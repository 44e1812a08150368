//! Encrypted files compared with plain ones, without RocksDB and without syncs: the processor time of encryption. The
//! lower bound is AES-256-GCM alone on the same bytes.

#[path = "../../document/benches/support/mod.rs"]
mod shared;
mod support;

use std::{
    hint::black_box,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use coffer_disk::RealDisk;
use coffer_storage::encrypted_fs::direct::{Files, NewFile};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use support::{Form, Keys};

/// Bytes of a chunk of a block file.
const CHUNK: usize = 4096;
/// Bytes of the block files: many chunks, and still in the page cache.
const BLOCK_FILE: usize = 16 << 20;
/// Start a new stream file at this size, as a WAL does.
const STREAM_FILE: usize = 32 << 20;
/// RocksDB gathers as much before it hands bytes of an SST over (`writable_file_max_buffer_size`).
const WRITE: usize = 1 << 20;
/// What a scan reads ahead.
const SEQUENTIAL_READ: usize = 256 << 10;
/// A block of a table, before compression.
const RANDOM_READ: usize = 8 << 10;

fn files(form: Form) -> Files {
    Files::new(Arc::new(RealDisk), Keys::of(form))
}

/// The cipher under encrypted files, with nothing around it.
fn floor(c: &mut Criterion) {
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32]).expect("32 bytes"));
    let nonce = || Nonce::assume_unique_for_key([3; 12]);
    let aad = [0; 9];
    let mut data = vec![5; CHUNK];
    let mut group = c.benchmark_group("aes_256_gcm");
    group.throughput(Throughput::Bytes(CHUNK as u64));
    group.bench_function("seal", |b| {
        b.iter(|| key.seal_in_place_separate_tag(nonce(), Aad::from(&aad), black_box(&mut data)));
    });
    let tag = key.seal_in_place_separate_tag(nonce(), Aad::from(&aad), &mut data).expect("a short text");
    let mut copy = data.clone();
    group.bench_function("open", |b| {
        // Opened in place, so it is copied each time; that is a hundredth of the whole.
        b.iter(|| {
            copy.copy_from_slice(&data);
            let opened =
                key.open_in_place_separate_tag(nonce(), Aad::from(&aad), tag, black_box(&mut copy), 0..);
            assert!(opened.is_ok());
        });
    });
}

/// What a group of the log costs before its sync: one append and one flush.
fn stream_append(c: &mut Criterion) {
    let mut group = c.benchmark_group("stream_append_flush");
    for form in Form::ALL {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = files(form);
        let path = dir.path().join("000001.log");
        for size in [100, 1 << 10, 16 << 10, 256 << 10] {
            let data = vec![5; size];
            group.throughput(Throughput::Bytes(size as u64));
            group.bench_function(BenchmarkId::new(form.name(), size), |b| {
                b.iter_custom(|iterations| append(&files, &path, &data, iterations));
            });
        }
    }
}

/// Time for the appends, without that for beginning another file.
fn append(files: &Files, path: &Path, data: &[u8], iterations: u64) -> Duration {
    let for_one_file = (STREAM_FILE / data.len()) as u64;
    let mut left = iterations;
    let mut taken = Duration::ZERO;
    while left > 0 {
        let file = files.create(path).expect("a file");
        let now = left.min(for_one_file);
        let start = Instant::now();
        for _ in 0..now {
            file.append(data).expect("an append");
            file.flush().expect("a flush");
        }
        taken += start.elapsed();
        left -= now;
    }
    taken
}

fn block_write(c: &mut Criterion) {
    let mut group = c.benchmark_group("block_write");
    group.throughput(Throughput::Bytes(BLOCK_FILE as u64));
    let data = vec![5; WRITE];
    for form in Form::ALL {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = files(form);
        let path = dir.path().join("000001.sst");
        group.bench_function(form.name(), |b| {
            b.iter_custom(|iterations| {
                let mut taken = Duration::ZERO;
                for _ in 0..iterations {
                    // Emptied before the clock starts.
                    let file = files.create(&path).expect("a file");
                    let start = Instant::now();
                    write(&file, &data);
                    taken += start.elapsed();
                }
                taken
            });
        });
    }
}

fn write(file: &NewFile, data: &[u8]) {
    for _ in 0..BLOCK_FILE / data.len() {
        file.append(data).expect("an append");
    }
    file.close().expect("a close");
}

fn block_read(c: &mut Criterion) {
    let mut group = c.benchmark_group("block_read");
    for form in Form::ALL {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let files = files(form);
        let path = dir.path().join("000001.sst");
        write(&files.create(&path).expect("a file"), &[5; WRITE]);
        let file = files.open(&path).expect("the file");
        let mut buffer = vec![0; SEQUENTIAL_READ];
        group.throughput(Throughput::Bytes(BLOCK_FILE as u64));
        group.bench_function(BenchmarkId::new(form.name(), "sequential"), |b| {
            b.iter(|| {
                for offset in (0..BLOCK_FILE).step_by(SEQUENTIAL_READ) {
                    file.read_at(offset as u64, &mut buffer).expect("a read");
                }
            });
        });
        group.throughput(Throughput::Bytes(RANDOM_READ as u64));
        let mut buffer = vec![0; RANDOM_READ];
        let mut state = 1u32;
        group.bench_function(BenchmarkId::new(form.name(), "random"), |b| {
            b.iter(|| {
                // Blocks start at any offset, rarely at a chunk boundary.
                state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let offset = u64::from(state) % (BLOCK_FILE - RANDOM_READ) as u64;
                file.read_at(offset, &mut buffer).expect("a read")
            });
        });
    }
}

criterion_group! {
    name = benches;
    config = shared::criterion();
    targets = floor, stream_append, block_write, block_read
}
criterion_main!(benches);
