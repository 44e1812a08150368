//! Overwrites key material on the stack.
//!
//! Ciphers, key derivations and MACs are built on the stack and moved, and a move wipes nothing. Copies of keys stay
//! below the stack pointer until they are overwritten, which may never happen in an idle thread.

use zeroize::zeroize_stack;

/// Bytes of the stack to overwrite: several times the size of an expanded AES-256 key with its tables (about 1,000
/// bytes), copied a few times, and the state of an HMAC.
const SCRUBBED: usize = 16 * 1024;

/// Runs `work`, which may have keys on the stack, and overwrites the part of the stack that it used.
pub fn on_scrubbed_stack<T>(work: impl FnOnce() -> T) -> T {
    let result = below(work);
    zeroize_stack::<SCRUBBED>();
    result
}

/// A separate frame, so that all stack data of `work` is where the zeros are written.
#[inline(never)]
fn below<T>(work: impl FnOnce() -> T) -> T {
    work()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_comes_through() {
        let key = [7_u8; 32];
        assert_eq!(on_scrubbed_stack(|| key.iter().map(|byte| u32::from(*byte)).sum::<u32>()), 224);
    }
}
