#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| coffer_fuzz_targets::run("edn", data));
