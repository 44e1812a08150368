// Wipes memory that held documents, once that is switched on: the unused part of a thread's stack, and the blocks, memtables and
// buffers that RocksDB frees. Small freed blocks are always wiped. Freed memory is wiped only in programs that are linked with
// --wrap=free, as node/build.rs does.
#include "wipe.h"

#include <alloca.h>
#include <malloc.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <cstdlib>
#include <new>
#include <utility>

extern "C" void coffer_wipe_stack();

namespace {

using ROCKSDB_NAMESPACE::Env;
using ROCKSDB_NAMESPACE::EnvWrapper;

std::atomic<bool> wipes{false};

// Freed blocks up to this size are always wiped, as in Rust's WipingAllocator. A tenant's record has the managed key, and passes
// through RocksDB's write batches and table blocks before the member learns from that record that it has tenants.
constexpr size_t kAlwaysWipedBytes = 64 << 10;

// The part of the stack that the wiping functions need for their own calls.
constexpr uintptr_t kWorkingBytes = 8 << 10;

// No thread goes deeper. Without this limit, the bounds of a main thread with an unlimited stack would reach the heap.
constexpr uintptr_t kDeepestBytes = 8 << 20;

__attribute__((noinline)) void ZeroStack(size_t bytes) { explicit_bzero(alloca(bytes), bytes); }

// The lowest address of this thread's stack, or 0 if it is unknown.
__attribute__((noinline)) uintptr_t StackLimit() {
  pthread_attr_t attributes;
  if (pthread_getattr_np(pthread_self(), &attributes) != 0) return 0;
  void* limit = nullptr;
  size_t size = 0;
  pthread_attr_getstack(&attributes, &limit, &size);
  pthread_attr_destroy(&attributes);
  return reinterpret_cast<uintptr_t>(limit);
}

class WipingEnv : public EnvWrapper {
 public:
  explicit WipingEnv(std::unique_ptr<Env> env) : EnvWrapper(std::move(env)) {
    // The defaults would send every call through the older and slower interface of Env.
    file_system_ = target()->GetFileSystem();
    system_clock_ = target()->GetSystemClock();
  }

  const char* Name() const override { return "WipingEnv"; }

  void Schedule(void (*run)(void*), void* argument, Priority priority, void* tag, void (*cancel)(void*)) override {
    target()->Schedule(&Run, new Job{run, cancel, argument}, priority, tag, &Cancel);
  }

 private:
  struct Job {
    void (*run)(void*);
    void (*cancel)(void*);
    void* argument;
  };

  static void Run(void* scheduled) {
    const std::unique_ptr<Job> job(static_cast<Job*>(scheduled));
    job->run(job->argument);
    coffer_wipe_stack();
  }

  static void Cancel(void* scheduled) {
    const std::unique_ptr<Job> job(static_cast<Job*>(scheduled));
    if (job->cancel != nullptr) job->cancel(job->argument);
  }
};

}  // namespace

std::unique_ptr<Env> WithWipedStacks(std::unique_ptr<Env> env) { return std::make_unique<WipingEnv>(std::move(env)); }

extern "C" {

void coffer_wipe_freed_memory() { wipes.store(true, std::memory_order_relaxed); }

// Overwrites the pages just below the caller, and returns the deeper ones to the kernel. Overwriting those would make all of the
// stack resident.
void coffer_wipe_stack() {
  if (!wipes.load(std::memory_order_relaxed)) return;
  const auto here = reinterpret_cast<uintptr_t>(__builtin_frame_address(0));
  const auto page = static_cast<uintptr_t>(sysconf(_SC_PAGESIZE));
  if (const uintptr_t limit = StackLimit(); limit != 0) {
    const uintptr_t first = (std::max(limit, here - kDeepestBytes) + page - 1) / page * page;
    const uintptr_t end = (here - kWorkingBytes) / page * page;
    if (first < end) madvise(reinterpret_cast<void*>(first), end - first, MADV_DONTNEED);
  }
  ZeroStack(kWorkingBytes + page);
}

// Weak, because other programs have none.
__attribute__((weak)) void __real_free(void* block);

void __wrap_free(void* block) {
  if (block == nullptr) return;
  const size_t bytes = malloc_usable_size(block);
  if (bytes <= kAlwaysWipedBytes || wipes.load(std::memory_order_relaxed)) explicit_bzero(block, bytes);
  __real_free(block);
}

}  // extern "C"

// Those of the shared standard library would bypass the wrapper. Its `operator new` takes its blocks from malloc.
void operator delete(void* block) noexcept { std::free(block); }
void operator delete[](void* block) noexcept { std::free(block); }
void operator delete(void* block, std::size_t) noexcept { std::free(block); }
void operator delete[](void* block, std::size_t) noexcept { std::free(block); }
