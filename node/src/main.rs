//! `cofferd`: one member of a Coffer replica set.

use clap::Parser;
use coffer_keyring::secret::WipingAllocator;
use coffer_memory::CountingAllocator;
use tikv_jemallocator::Jemalloc;

/// Measures requests, and wipes freed memory, because keys pass through buffers of libraries. RocksDB uses jemalloc too:
/// with the C library's allocator, a write took a quarter more processor time.
#[global_allocator]
static ALLOCATOR: CountingAllocator<WipingAllocator<Jemalloc>> = CountingAllocator(WipingAllocator(Jemalloc));

fn main() -> ! {
    coffer_node::end(coffer_node::program(coffer_node::args::Args::parse()))
}
