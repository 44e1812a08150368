//! How blocks are compressed.
#![allow(unsafe_code)] // the border to `cpp/compression.cc`

use librocksdb_sys::rocksdb_options_t;
use rocksdb::{AsRawPtr, DBCompressionType, Options};

unsafe extern "C" {
    fn coffer_skip_incompressible(options: *mut rocksdb_options_t);
}

/// Chooses LZ4. While most blocks don't shrink, as those of pictures and encrypted fields, only every tenth is tried.
pub fn compress(options: &mut Options) {
    options.set_compression_type(DBCompressionType::Lz4);
    // SAFETY: the pointer belongs to live options, borrowed exclusively. `build.rs` ensures that the headers are those of
    // the linked RocksDB.
    unsafe { coffer_skip_incompressible(options.as_raw_ptr()) };
}

#[cfg(test)]
mod tests {
    use rand::RngExt;
    use rocksdb::{DB, IteratorMode, statistics::Ticker};

    use super::*;

    #[test]
    fn compression_pauses_for_random_bytes_and_needs_no_setting_to_be_read() {
        const BLOCKS: u64 = 2000;
        let root = tempfile::tempdir().unwrap();
        let mut random = coffer_testkit::seeded();
        let values: Vec<[u8; 4096]> =
            (0..2 * BLOCKS).map(|number| if number < BLOCKS { random.random() } else { [7; 4096] }).collect();
        let mut options = Options::default();
        options.create_if_missing(true);
        options.enable_statistics();
        compress(&mut options);
        let db = DB::open(&options, &root).unwrap();
        values.iter().enumerate().for_each(|(number, value)| db.put(number.to_be_bytes(), value).unwrap());
        db.flush().unwrap();
        drop(db);
        for ticker in [Ticker::NumberBlockCompressionBypassed, Ticker::NumberBlockCompressed] {
            let blocks = options.get_ticker_count(ticker);
            assert!(blocks > BLOCKS / 2, "{ticker}: {blocks}");
        }

        let db = DB::open(&Options::default(), &root).unwrap();
        assert!(db.iterator(IteratorMode::Start).map(|entry| entry.unwrap().1.into_vec()).eq(values));
    }
}
