//! Series of preferred numbers, to which `$bucketAuto` rounds its boundaries.
//!
//! Sources: ISO 3 (Renard series), IEC 60063 (E series).

use std::cmp::Ordering;

use bson::Bson;

use crate::{
    DocumentError,
    compare::{compare, type_name},
    number::Number,
};

/// A series: its numbers from 1 to below 10, in hundredths; they repeat for every power of ten.
#[derive(Clone)]
pub(super) enum Granularity {
    Series(Vec<u32>),
    PowersOfTwo,
}

const R80: [u32; 80] = [
    100, 103, 106, 109, 112, 115, 118, 122, 125, 128, 132, 136, 140, 145, 150, 155, 160, 165, 170, 175, 180,
    185, 190, 195, 200, 206, 212, 218, 224, 230, 236, 243, 250, 258, 265, 272, 280, 290, 300, 307, 315, 325,
    335, 345, 355, 365, 375, 387, 400, 412, 425, 437, 450, 462, 475, 487, 500, 515, 530, 545, 560, 580, 600,
    615, 630, 650, 670, 690, 710, 730, 750, 775, 800, 825, 850, 875, 900, 925, 950, 975,
];

const E24: [u32; 24] = [
    100, 110, 120, 130, 150, 160, 180, 200, 220, 240, 270, 300, 330, 360, 390, 430, 470, 510, 560, 620, 680,
    750, 820, 910,
];

/// Every nth number of a finer series, which defines the coarser ones.
fn every(series: &[u32], step: usize) -> Vec<u32> {
    series.iter().copied().step_by(step).collect()
}

/// The finer E series are the rounded powers of a root of ten; the standard has one exception, in E192.
fn rounded_powers(count: u32) -> Vec<u32> {
    (0..count)
        .map(|power| match (100.0 * 10f64.powf(f64::from(power) / f64::from(count))).round() as u32 {
            919 => 920,
            number => number,
        })
        .collect()
}

impl Granularity {
    pub(super) fn parse(name: &str) -> Result<Self, DocumentError> {
        Ok(Self::Series(match name {
            "R5" => every(&R80, 16),
            "R10" => every(&R80, 8),
            "R20" => every(&R80, 4),
            "R40" => every(&R80, 2),
            "R80" => R80.to_vec(),
            "1-2-5" => vec![100, 200, 500],
            "E6" => every(&E24, 4),
            "E12" => every(&E24, 2),
            "E24" => E24.to_vec(),
            "E48" => rounded_powers(48),
            "E96" => rounded_powers(96),
            "E192" => rounded_powers(192),
            "POWERSOF2" => return Ok(Self::PowersOfTwo),
            _ => {
                return Err(DocumentError::location(40257, format!("Unknown rounding granularity '{name}'")));
            }
        }))
    }

    /// Whether a value can be rounded.
    pub(super) fn check(&self, value: &Bson) -> Result<(), DocumentError> {
        let wrong = |code, what: &str| {
            DocumentError::location(
                code,
                format!(
                    "$bucketAuto can specify a 'granularity' with numeric boundaries only, but found {what}"
                ),
            )
        };
        let number = Number::of(value)
            .ok_or_else(|| wrong(40258, &format!("a value with type: {}", type_name(value))))?
            .to_double();
        if number.is_nan() {
            return Err(wrong(40259, "a NaN"));
        }
        if number < 0.0 {
            return Err(wrong(40260, "a negative number"));
        }
        Ok(())
    }

    /// The next number of the series above `value`, which [`Granularity::check`] has accepted; zero and infinity are
    /// unchanged.
    pub(super) fn above(&self, value: &Bson) -> Result<Bson, DocumentError> {
        self.round(value, Ordering::Greater)
    }

    /// The next number of the series below `value`.
    pub(super) fn below(&self, value: &Bson) -> Result<Bson, DocumentError> {
        self.round(value, Ordering::Less)
    }

    fn round(&self, value: &Bson, side: Ordering) -> Result<Bson, DocumentError> {
        let number = Number::of(value).map_or(f64::NAN, Number::to_double);
        if number == 0.0 || !number.is_finite() {
            return Ok(value.clone());
        }
        let candidates: Vec<Bson> = match self {
            Self::Series(series) => {
                // The power of ten below, and its neighbours in case the logarithm was rounded to another one.
                let power = number.log10().floor() as i32;
                (power - 1..=power + 1)
                    .flat_map(|power| {
                        series.iter().map(move |hundredths| preferred(*hundredths, power - 2, value))
                    })
                    .collect()
            }
            Self::PowersOfTwo => {
                let power = number.log2().floor() as i32;
                (power - 1..=power + 2).map(|power| Bson::Double(2f64.powi(power))).collect()
            }
        };
        let mut on_side = candidates.into_iter().filter(|candidate| compare(candidate, value) == side);
        // They ascend.
        let nearest = if side.is_gt() { on_side.next() } else { on_side.next_back() };
        Ok(nearest.unwrap_or_else(|| value.clone()))
    }
}

/// `digits * 10^power`, a decimal if `value` is one. Parsed from text, which yields the nearest double.
fn preferred(digits: u32, power: i32, value: &Bson) -> Bson {
    let text = format!("{digits}E{power}");
    if let Bson::Decimal128(_) = value
        && let Ok(decimal) = text.parse()
    {
        return Bson::Decimal128(decimal);
    }
    Bson::Double(text.parse().unwrap_or(f64::INFINITY))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_have_the_numbers_of_the_standards() {
        for (name, length, some) in [
            ("R5", 5, &[100, 160, 250, 400, 630][..]),
            ("R10", 10, &[100, 125, 160, 200, 250, 315, 400, 500, 630, 800]),
            ("R20", 20, &[112, 140, 180, 224, 280, 355, 450, 560, 710, 900]),
            (
                "R40",
                40,
                &[106, 118, 132, 150, 170, 190, 212, 236, 265, 300, 335, 375, 425, 475, 530, 600, 670],
            ),
            ("R80", 80, &[103, 975]),
            ("E6", 6, &[100, 150, 220, 330, 470, 680]),
            ("E12", 12, &[120, 180, 270, 390, 560, 820]),
            ("E24", 24, &[110, 910]),
            ("E48", 48, &[100, 105, 110, 115, 121, 127, 133, 140, 147, 154, 162, 169, 178, 187, 196, 953]),
            ("E96", 96, &[102, 107, 113, 118, 976]),
            ("E192", 192, &[101, 104, 920, 988]),
        ] {
            let Ok(Granularity::Series(series)) = Granularity::parse(name) else { panic!("{name}") };
            assert_eq!(series.len(), length, "{name}");
            assert!(series.is_sorted() && some.iter().all(|number| series.contains(number)), "{name}");
        }
        assert_eq!(Granularity::parse("R7").map(|_| ()).unwrap_err().code, 40257);
    }

    #[test]
    fn rounds_to_the_next_on_each_side() {
        for (name, value, below, above) in [
            ("R5", 24.0, 16.0, 25.0),
            ("R5", 25.0, 16.0, 40.0),
            ("R5", 50.0, 40.0, 63.0),
            ("R5", 0.1, 0.063, 0.16),
            ("1-2-5", 1000.0, 500.0, 2000.0),
            ("1-2-5", 0.0, 0.0, 0.0),
            ("POWERSOF2", 8.0, 4.0, 16.0),
            ("POWERSOF2", 0.3, 0.25, 0.5),
            ("E24", 9.5, 9.1, 10.0),
        ] {
            let granularity = Granularity::parse(name).unwrap();
            assert_eq!(granularity.below(&value.into()).unwrap(), Bson::Double(below), "{name} {value}");
            assert_eq!(granularity.above(&value.into()).unwrap(), Bson::Double(above), "{name} {value}");
        }
    }
}
