// The compression setting that neither RocksDB's C API nor its option strings
// have.

#include "rocksdb/advanced_compression.h"
#include "rocksdb/options.h"

// The struct rocksdb_options_t of c.cc has the options as its only field.
extern "C" void coffer_skip_incompressible(
    ROCKSDB_NAMESPACE::Options* options) noexcept {
  options->compression_manager =
      ROCKSDB_NAMESPACE::CreateAutoSkipCompressionManager();
}
