//! The histograms of latencies in a member's status. Entry `i` counts the operations from 2^(i/2) microseconds on.

/// Counts an operation. Entries after the last used one are left out.
pub fn count(histogram: &mut Vec<u64>, micros: u64) {
    let bucket = u128::from(micros).pow(2).checked_ilog2().unwrap_or(0) as usize;
    if histogram.len() <= bucket {
        histogram.resize(bucket + 1, 0);
    }
    histogram[bucket] += 1;
}

/// The microseconds within which the `part` of all operations ended, to about a fifth; `None` without operations.
pub fn quantile(histogram: &[u64], part: f64) -> Option<f64> {
    let mut wanted = part * histogram.iter().map(|count| *count as f64).sum::<f64>();
    for (bucket, count) in histogram.iter().enumerate().filter(|(_, count)| **count > 0) {
        let count = *count as f64;
        if wanted <= count {
            return Some(((bucket as f64 + wanted / count) / 2.0).exp2());
        }
        wanted -= count;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_close_to_the_true_ones() {
        let mut histogram = Vec::new();
        assert_eq!(quantile(&histogram, 0.5), None);
        (0..=10_000).chain([u64::MAX]).for_each(|micros| count(&mut histogram, micros));
        for (part, exact) in [(0.5, 5000.0), (0.99, 9900.0)] {
            let ratio = quantile(&histogram, part).unwrap() / exact;
            assert!((0.8..1.2).contains(&ratio), "{part}: {ratio}");
        }
    }
}
