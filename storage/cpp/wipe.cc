// Wipes what RocksDB frees, once that is switched on: its blocks, memtables and buffers hold documents.
#include <malloc.h>
#include <string.h>

#include <atomic>
#include <cstdlib>
#include <new>

namespace {

std::atomic<bool> wipes{false};

void Free(void* block) noexcept {
  if (block != nullptr && wipes.load(std::memory_order_relaxed)) {
    explicit_bzero(block, malloc_usable_size(block));
  }
  std::free(block);
}

}  // namespace

extern "C" void coffer_wipe_freed_memory() { wipes.store(true, std::memory_order_relaxed); }

// The standard library's `operator new` takes its blocks from malloc.
void operator delete(void* block) noexcept { Free(block); }
void operator delete[](void* block) noexcept { Free(block); }
void operator delete(void* block, std::size_t) noexcept { Free(block); }
void operator delete[](void* block, std::size_t) noexcept { Free(block); }
