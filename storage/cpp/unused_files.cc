// Keeps a database's WAL and its OPTIONS files off the disk. RocksDB creates both at every opening, and has no option to leave them
// out. Coffer reads neither: the Raft log is the WAL of all databases, and the options are in the code.
//
// WALs that an earlier release has left on the disk stay visible, so RocksDB recovers and deletes them as usual.
#include "unused_files.h"

#include <algorithm>
#include <atomic>
#include <cstring>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "rocksdb/options.h"

using namespace ROCKSDB_NAMESPACE;

namespace {

constexpr char kFileSystemName[] = "CofferWithoutUnusedFiles";

// The size and the alignment of a WAL's buffer. By default, RocksDB allocates 64 KiB for each database.
constexpr size_t kBufferBytes = 64;

std::atomic<uint64_t> formatted_options_files{0};

bool IsWal(std::string_view path) { return path.ends_with(".log"); }

// Also true for the temporary name of an OPTIONS file. Without a slash in `path`, npos + 1 is 0.
bool IsOptionsFile(std::string_view path) { return path.substr(path.rfind('/') + 1).starts_with("OPTIONS-"); }

// Appends to `content`, or discards all writes if `content` is null.
class MemoryWriter : public FSWritableFile {
 public:
  explicit MemoryWriter(std::shared_ptr<std::string> content) : content_(std::move(content)) {}

  using FSWritableFile::Append;
  IOStatus Append(const Slice& data, const IOOptions&, IODebugContext*) override {
    if (content_) content_->append(data.data(), data.size());
    size_ += data.size();
    return IOStatus::OK();
  }

  IOStatus Flush(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
  IOStatus Sync(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
  IOStatus Close(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
  uint64_t GetFileSize(const IOOptions&, IODebugContext*) override { return size_; }
  size_t GetRequiredBufferAlignment() const override { return kBufferBytes; }

 private:
  const std::shared_ptr<std::string> content_;
  uint64_t size_ = 0;
};

class MemoryReader : public FSSequentialFile {
 public:
  explicit MemoryReader(std::shared_ptr<std::string> content) : content_(std::move(content)), unread_(*content_) {}

  IOStatus Read(size_t n, const IOOptions&, Slice* result, char* scratch, IODebugContext*) override {
    *result = Slice(scratch, unread_.copy(scratch, n));
    return Skip(n);
  }

  IOStatus Skip(uint64_t n) override {
    unread_.remove_prefix(std::min<uint64_t>(n, unread_.size()));
    return IOStatus::OK();
  }

 private:
  const std::shared_ptr<std::string> content_;
  std::string_view unread_;
};

// Leaves out the sync that would make the name of a new OPTIONS file durable.
class DatabaseDirectory : public FSDirectoryWrapper {
 public:
  explicit DatabaseDirectory(std::unique_ptr<FSDirectory> directory) : FSDirectoryWrapper(std::move(directory)) {}

  IOStatus FsyncWithDirOptions(const IOOptions& options, IODebugContext* debug, const DirFsyncOptions& cause) override {
    if (IsOptionsFile(cause.renamed_new_name)) return IOStatus::OK();
    return FSDirectoryWrapper::FsyncWithDirOptions(options, debug, cause);
  }
};

class DatabaseFileSystem : public FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;

  const char* Name() const override { return kFileSystemName; }

  IOStatus NewWritableFile(const std::string& path, const FileOptions& options, std::unique_ptr<FSWritableFile>* result,
                           IODebugContext* debug) override {
    if (IsWal(path)) {
      *result = std::make_unique<MemoryWriter>(nullptr);
    } else if (IsOptionsFile(path)) {
      formatted_options_files.fetch_add(1, std::memory_order_relaxed);
      const std::lock_guard lock(mutex_);
      new_options_ = std::make_shared<std::string>();
      *result = std::make_unique<MemoryWriter>(new_options_);
    } else {
      return target()->NewWritableFile(path, options, result, debug);
    }
    return IOStatus::OK();
  }

  // RocksDB reads a new OPTIONS file once, right after writing it, and fails if the content differs from its options.
  IOStatus NewSequentialFile(const std::string& path, const FileOptions& options, std::unique_ptr<FSSequentialFile>* result,
                             IODebugContext* debug) override {
    if (!IsOptionsFile(path)) return target()->NewSequentialFile(path, options, result, debug);
    const std::lock_guard lock(mutex_);
    if (!new_options_) return IOStatus::PathNotFound(path);
    *result = std::make_unique<MemoryReader>(std::move(new_options_));
    return IOStatus::OK();
  }

  IOStatus GetFileSize(const std::string& path, const IOOptions& options, uint64_t* size, IODebugContext* debug) override {
    *size = 0;
    return IsOptionsFile(path) ? IOStatus::OK() : target()->GetFileSize(path, options, size, debug);
  }

  IOStatus RenameFile(const std::string& from, const std::string& to, const IOOptions& options, IODebugContext* debug) override {
    return IsOptionsFile(from) ? IOStatus::OK() : target()->RenameFile(from, to, options, debug);
  }

  // A checkpoint of RocksDB links the newest OPTIONS file.
  IOStatus LinkFile(const std::string& from, const std::string& to, const IOOptions& options, IODebugContext* debug) override {
    return IsOptionsFile(from) ? IOStatus::OK() : target()->LinkFile(from, to, options, debug);
  }

  IOStatus NewDirectory(const std::string& path, const IOOptions& options, std::unique_ptr<FSDirectory>* result,
                        IODebugContext* debug) override {
    IOStatus status = target()->NewDirectory(path, options, result, debug);
    if (status.ok()) *result = std::make_unique<DatabaseDirectory>(std::move(*result));
    return status;
  }

  FileOptions OptimizeForLogWrite(const FileOptions& options, const DBOptions& db_options) const override {
    FileOptions optimized = target()->OptimizeForLogWrite(options, db_options);
    optimized.writable_file_max_buffer_size = kBufferBytes;
    return optimized;
  }

 private:
  std::mutex mutex_;
  // The OPTIONS file that was written and not yet read back. An instance writes one at a time.
  std::shared_ptr<std::string> new_options_;
};

}  // namespace

std::shared_ptr<FileSystem> WithoutUnusedFiles(std::shared_ptr<FileSystem> files) {
  return std::make_shared<DatabaseFileSystem>(files);
}

// Formatting, parsing and comparing an OPTIONS file takes most of the processor time of an opening. A program that is linked with
// --wrap for the symbol in persist_options.symbol, as node/build.rs does, skips that work. Other programs do it in memory.
using PersistOptions = Status(const WriteOptions&, const DBOptions&, const std::vector<std::string>&,
                              const std::vector<ColumnFamilyOptions>&, const std::string&, FileSystem*);

// Weak, because programs that are linked without --wrap have no such symbol.
__attribute__((weak)) PersistOptions RealPersistOptions __asm__("__real_" COFFER_PERSIST_OPTIONS);
PersistOptions WrappedPersistOptions __asm__("__wrap_" COFFER_PERSIST_OPTIONS);

Status WrappedPersistOptions(const WriteOptions& write_options, const DBOptions& db_options, const std::vector<std::string>& names,
                             const std::vector<ColumnFamilyOptions>& families, const std::string& path, FileSystem* files) {
  if (std::strcmp(files->Name(), kFileSystemName) == 0) return Status::OK();
  return RealPersistOptions(write_options, db_options, names, families, path, files);
}

// The number of OPTIONS files that RocksDB has formatted for databases in this process. It stays 0 while --wrap has its effect.
extern "C" uint64_t coffer_formatted_options_files() noexcept { return formatted_options_files.load(std::memory_order_relaxed); }
