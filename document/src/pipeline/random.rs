//! The random numbers of `$sample`, derived from the command's seed.

use bson::{Bson, Document};

/// Whether a stage, as it is written, draws random numbers. Its parser has limited its nesting.
pub(super) fn draws(stage: &Document) -> bool {
    stage.iter().any(|(name, value)| {
        matches!(name.as_str(), "$rand" | "$sample" | "$sampleRate") || draws_within(value)
    })
}

fn draws_within(value: &Bson) -> bool {
    match value {
        Bson::Document(fields) => draws(fields),
        Bson::Array(elements) => elements.iter().any(draws_within),
        _ => false,
    }
}

/// A pseudo-random sequence: SplitMix64 (Steele, Lea and Flood, "Fast Splittable Pseudorandom Number Generators",
/// 2014).
#[derive(Debug)]
pub struct Random(u64);

impl Random {
    /// The sequence for `seed` and a stage.
    pub fn new(seed: u64, stage: u64) -> Self {
        let mut stages = Self(stage);
        Self(seed ^ stages.draw())
    }

    /// The next number.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }
}
