//! An erased managed key leaves the members' memory. Each test runs in a process of its own, which it can search.

use std::alloc::{GlobalAlloc, Layout, System};
use std::fs::File;
use std::os::unix::fs::FileExt;

use bson::doc;
use coffer_client::tenants::is_erased;
use coffer_keyring::secret::WipingAllocator;
use coffer_testkit::search::positions;

use crate::tests::tenants::{eventually, insert, set_rule, start_with_backups, until_details};
use crate::tests::{ReplicaSet, limits};

/// As in `cofferd`, freed memory is wiped.
#[global_allocator]
static ALLOCATOR: WipingAllocator<System> = WipingAllocator(System);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_heap_has_the_managed_key_when_the_erasure_is_complete() {
    let (set, client) = start_with_backups().await;
    set_rule(&client).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let key = eventually(async || {
        let records = set.member(1).serving().engine.system().tenants().unwrap();
        let key = records.named("acme").map(|(tenant, _)| tenant.wrapped_key.to_vec());
        key.filter(|key| !key.is_empty()).ok_or("the member lacks the tenant's record")
    })
    .await;
    assert!(!copies_in_heaps(&key).is_empty(), "the search finds a key that is in use");

    eventually(async || client.tenants().erase("acme", Some(0)).await).await;
    until_details(&client, "acme", is_erased).await;
    assert_eq!(copies_in_heaps(&key), [""; 0]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_not_done_while_any_work_holds_the_record_with_the_key() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let client = set.client();
    set_rule(&client).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let engine = set.member(1).serving().engine.clone();
    let held = engine.system().tenants().unwrap();

    eventually(async || client.tenants().erase("acme", Some(0)).await).await;
    crate::tests::until("the rewrite of the files", || async {
        engine.keys().awaits_former_keys_in_memory()
    })
    .await;
    assert_eq!(engine.keys().shredded_records_index(), 0);
    drop(held);
    until_details(&client, "acme", is_erased).await;
    set.stop().await;
}

/// RocksDB frees copies of the first tenant's record before the member has switched on the wiping for tenants. This test needs a process of
/// its own, as nextest gives each test, because any tenant switches that wiping on.
#[test]
#[expect(unsafe_code, reason = "frees a block as RocksDB does, without Rust's wiping allocator")]
fn a_small_block_of_the_c_library_is_wiped_before_the_first_tenant() {
    const BYTES: usize = 4096;
    const MARKER: u8 = 0xa7;
    let memory = File::open("/proc/self/mem").unwrap();
    let layout = Layout::new::<[u8; BYTES]>();
    // SAFETY: the layout is not empty, and the block is written within its size and freed with its layout.
    let address = unsafe {
        let block = System.alloc(layout);
        assert!(!block.is_null());
        block.write_bytes(MARKER, BYTES);
        System.dealloc(std::hint::black_box(block), layout);
        block.addr()
    };
    let mut freed = [0; BYTES];
    memory.read_exact_at(&mut freed, address as u64).unwrap();
    assert!(!freed.windows(8).any(|window| window == [MARKER; 8]));
}

/// Describes each copy of `key` in this process, apart from `key` itself and from the stacks of threads. Only `cofferd` wipes those.
fn copies_in_heaps(key: &[u8]) -> Vec<String> {
    const CHUNK_BYTES: usize = 1 << 20;
    let memory = File::open("/proc/self/mem").unwrap();
    let mut chunk = vec![0; CHUNK_BYTES + key.len() - 1];
    let own = [key.as_ptr_range(), chunk.as_ptr_range()].map(|range| range.start.addr()..range.end.addr());
    let mut copies = Vec::new();
    for heap in heaps() {
        for start in heap.clone().step_by(CHUNK_BYTES) {
            let length = chunk.len().min(heap.end - start);
            // Memory that was unmapped meanwhile has no key.
            if memory.read_exact_at(&mut chunk[..length], start as u64).is_err() {
                continue;
            }
            for offset in positions(&chunk[..length], key) {
                if !own.iter().any(|range| range.contains(&(start + offset))) {
                    let before = chunk[offset.saturating_sub(240)..offset].escape_ascii();
                    copies.push(format!("{:#x} in {heap:x?}, after {before}", start + offset));
                }
            }
        }
    }
    // A later search must not find the copies that this one has made.
    chunk.fill(0);
    std::hint::black_box(&chunk);
    copies
}

/// The writable mappings of this process, without the stacks. A thread's stack follows a small guard that allows no access.
fn heaps() -> Vec<std::ops::Range<usize>> {
    const MAX_GUARD_BYTES: usize = 64 << 10;
    let mut heaps = Vec::new();
    let mut guard_end = 0;
    for line in std::fs::read_to_string("/proc/self/maps").unwrap().lines() {
        let fields = Vec::from_iter(line.split_whitespace());
        let (start, end) = fields[0].split_once('-').unwrap();
        let [start, end] = [start, end].map(|address| usize::from_str_radix(address, 16).unwrap());
        if fields[1].starts_with("---") && end - start <= MAX_GUARD_BYTES {
            guard_end = end;
        } else if fields[1].starts_with("rw") && start != guard_end && !line.ends_with("[stack]") {
            heaps.push(start..end);
        }
    }
    heaps
}
