//! How fast one core encrypts.

use std::hint::black_box;
use std::time::{Duration, Instant};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

/// The chunk size of Coffer's block files.
const CHUNK: usize = 4096;

/// How long it is measured.
const LENGTH: Duration = Duration::from_millis(500);

/// Bytes per second of AES-256-GCM in chunks of 4 KiB, with the library that encrypts Coffer's files.
///
/// # Panics
/// Never: key and nonce have the right sizes.
pub fn aes_gcm_bytes_per_second() -> f64 {
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32]).expect("32 bytes"));
    let mut chunk = vec![1; CHUNK];
    let start = Instant::now();
    let mut count = 0_u64;
    while start.elapsed() < LENGTH {
        for _ in 0..64 {
            let mut nonce = [0; 12];
            nonce[..8].copy_from_slice(&count.to_be_bytes());
            let nonce = Nonce::assume_unique_for_key(nonce);
            let tag = key.seal_in_place_separate_tag(nonce, Aad::empty(), &mut chunk).expect("short enough");
            let _ = black_box(tag);
            count += 1;
        }
    }
    (count * CHUNK as u64) as f64 / start.elapsed().as_secs_f64()
}
