//! Estimates the index that S2 builds of a ring's or a polygon's edges, which nothing can interrupt.
//!
//! It splits a cell that has many short edges, and lists in each part every edge that passes. Many long edges beside many short ones
//! therefore take their product: gigabytes for a comb of a few megabytes.

use s2rst::s2::{Face, Point, edge_clipping::clip_to_padded_face};

use super::overlap::ring_edges;
use crate::{limits::MAX_GEO_INDEX_ENTRIES, memory};

/// Fewer vertices can't come near the limit.
const MIN_VERTICES: usize = 512;

/// A cell with more short edges is split. S2 allows ten; its cells differ in size.
const MAX_SHORT_EDGES: usize = 8;

/// Half the side of a leaf cell.
const MIN_REACH: f64 = 1e-9;

/// In the plane of a face.
type Segment = [[f64; 2]; 2];

/// Adds the entries for the edges of `rings` to those that a geometry has `used`. False if they are too many, or if the request
/// must end anyway.
pub(super) fn fits_index(rings: &[&[Point]], used: &mut usize) -> bool {
    let of_face = |face| {
        let edges = rings.iter().flat_map(|ring| ring_edges(ring));
        let clipped = edges.filter_map(|(a, b)| clip_to_padded_face(a, b, face, 0.0));
        let segments: Vec<Segment> = clipped.map(|(a, b)| [[a.x, a.y], [b.x, b.y]]).collect();
        fits_cell([0.0; 2], 1.0, &segments.iter().collect::<Vec<_>>(), used)
    };
    rings.iter().map(|ring| ring.len()).sum::<usize>() < MIN_VERTICES || Face::iter().all(of_face)
}

fn fits_cell(center: [f64; 2], reach: f64, segments: &[&Segment], used: &mut usize) -> bool {
    let is_short = |[a, b]: &Segment| (a[0] - b[0]).abs().max((a[1] - b[1]).abs()) < 2.0 * reach;
    if reach < MIN_REACH || segments.iter().filter(|segment| is_short(segment)).nth(MAX_SHORT_EDGES).is_none()
    {
        *used += segments.len();
        return *used <= MAX_GEO_INDEX_ENTRIES && memory::check().is_ok();
    }
    let reach = reach / 2.0;
    [[-1.0, -1.0], [-1.0, 1.0], [1.0, -1.0], [1.0, 1.0]].into_iter().all(|[u, v]| {
        let center = [center[0] + u * reach, center[1] + v * reach];
        let within: Vec<_> =
            segments.iter().copied().filter(|segment| meets(segment, center, reach)).collect();
        fits_cell(center, reach, &within, used)
    })
}

/// Whether it meets the square around `center`.
fn meets([a, b]: &Segment, center: [f64; 2], reach: f64) -> bool {
    let spans = |axis: usize| {
        a[axis].min(b[axis]) <= center[axis] + reach && a[axis].max(b[axis]) >= center[axis] - reach
    };
    let du = b[0] - a[0];
    let dv = b[1] - a[1];
    spans(0)
        && spans(1)
        && (du * (center[1] - a[1]) - dv * (center[0] - a[0])).abs() <= reach * (du.abs() + dv.abs())
}

#[cfg(test)]
mod tests {
    use super::{super::position::Position, *};

    fn entries(positions: impl Iterator<Item = (f64, f64)>) -> Option<usize> {
        let ring: Vec<_> = positions.map(|(x, y)| Position { x, y }.direction()).collect();
        let mut used = 0;
        fits_index(&[&ring], &mut used).then_some(used)
    }

    #[test]
    fn a_coast_or_a_star_takes_a_few_entries_for_each_edge_and_a_fine_comb_is_refused() {
        for (outer, inner) in [(10.0, 9.999), (10.0, 0.1)] {
            let round = (0..20_000).map(|index| {
                let angle = f64::from(index) * std::f64::consts::TAU / 20_000.0;
                let radius = [outer, inner][index as usize % 2];
                (radius * pxfm::f_cos(angle), radius * pxfm::f_sin(angle))
            });
            assert!(entries(round).is_some_and(|entries| entries < 10 * 20_000), "{inner}");
        }
        let teeth = (0..20_000).map(|index| (1.3 + f64::from(index) * 1e-11, 2.0 + f64::from(index % 2)));
        let back = (0..20_000).map(|index| (1.3 - 1e-6, 3.0 - f64::from(index) / 20_000.0));
        assert_eq!(entries(teeth.chain(back)), None);
    }
}
