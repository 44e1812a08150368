//! The Raft log: entries appended in batches, as openraft does.
//!
//! `synced` waits until each batch is on stable storage, like consecutive writes; it mostly measures the disk of the
//! temporary directory (`TMPDIR`). `unsynced` doesn't wait; the sync thread syncs in the background.

#[path = "../../document/benches/support/mod.rs"]
mod shared;
mod support;

use std::time::{Duration, Instant};

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use prost::bytes::Bytes;
use support::{Form, Member};

/// Entries of a group.
const GROUPS: [u64; 3] = [1, 16, 256];
/// Different entries.
const DIFFERENT: u32 = 64;

fn append(c: &mut Criterion) {
    for wait in [false, true] {
        let mut group = c.benchmark_group(if wait { "log_append_synced" } else { "log_append_unsynced" });
        for form in Form::ALL {
            let mut member = Member::new(form, 1 << 20);
            for size in shared::SIZES {
                let commands: Vec<Bytes> = (0..DIFFERENT)
                    .map(|number| shared::document(number, size).to_vec().expect("it can be encoded").into())
                    .collect();
                for count in GROUPS {
                    group.throughput(Throughput::Bytes(size as u64 * count));
                    group.bench_function(BenchmarkId::new(form.name(), format!("{size}x{count}")), |b| {
                        b.iter_custom(|iterations| run(&mut member, &commands, count, wait, iterations));
                    });
                }
            }
        }
    }
}

fn run(member: &mut Member, commands: &[Bytes], count: u64, wait: bool, iterations: u64) -> Duration {
    let start = Instant::now();
    for _ in 0..iterations {
        let last = member.append(commands, count);
        if wait {
            member.wait_flushed(last);
        }
    }
    let taken = start.elapsed();
    member.purge();
    taken
}

criterion_group! { name = benches; config = shared::criterion(); targets = append }
criterion_main!(benches);
