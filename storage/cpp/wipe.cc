// Wipes what RocksDB frees, once that is switched on: its blocks, memtables and buffers hold documents.
// This takes effect in programs that are linked with --wrap=free, as node/build.rs does.
#include <malloc.h>
#include <string.h>

#include <atomic>
#include <cstdlib>
#include <new>

namespace {

std::atomic<bool> wipes{false};

}  // namespace

extern "C" {

void coffer_wipe_freed_memory() { wipes.store(true, std::memory_order_relaxed); }

// Weak, because other programs have none.
__attribute__((weak)) void __real_free(void* block);

void __wrap_free(void* block) {
  if (block != nullptr && wipes.load(std::memory_order_relaxed)) {
    explicit_bzero(block, malloc_usable_size(block));
  }
  __real_free(block);
}

}  // extern "C"

// Those of the shared standard library would bypass the wrapper. Its `operator new` takes its blocks from malloc.
void operator delete(void* block) noexcept { std::free(block); }
void operator delete[](void* block) noexcept { std::free(block); }
void operator delete(void* block, std::size_t) noexcept { std::free(block); }
void operator delete[](void* block, std::size_t) noexcept { std::free(block); }
