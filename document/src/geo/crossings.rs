//! Whether the rings of a polygon cross, in a time of `n log n` (Shamos and Hoey, 1976).
//!
//! S2's own check compares all edges of a cell with each other, and collects every crossing: minutes and gigabytes for a star. This one
//! gives the same answers, from the same exact predicates. Their perturbation leaves no three different points on one great circle.

use std::{cmp::Ordering, collections::BTreeSet, ops::Bound};

use s2rst::s2::{
    Loop, Point,
    edge_crossings::{Crossing, crossing_sign},
    predicates::{Direction, robust_sign},
    wedge_relations::{WedgeRel, wedge_relation},
};

use crate::memory;

/// Whether no edges cross, no ring repeats a vertex, and different rings share no edge and only touch where they share a vertex.
/// Also false if the request must end anyway.
pub(super) fn are_valid(rings: &[Loop]) -> bool {
    let mut corners: Vec<_> = rings.iter().enumerate().flat_map(Corner::of_ring).collect();
    let Some(first) = corners.first().map(|corner| corner.at) else { return true };
    let pole = (1..)
        .map(|step| Point::from_coords(0.31, 0.57, 0.73 * f64::from(step)))
        .find(|pole| corners.iter().all(|corner| corner.at != *pole))
        .expect("there are more candidates than vertices");
    // By the longitude around the pole, from that of the first vertex on.
    let half = |point| (point != first, is_left(pole, first, point) == Ordering::Less);
    corners.iter_mut().for_each(|corner| corner.half = half(corner.at));
    corners.sort_by(|a, b| a.half.cmp(&b.half).then_with(|| is_left(pole, b.at, a.at)));
    let vertices = || corners.chunk_by(|a, b| a.at == b.at);
    let mut sweep = Sweep { pole, open: BTreeSet::new() };
    // Twice around, since the first lap begins without the edges that pass its start.
    vertices().all(only_touch) && vertices().chain(vertices()).all(|corners| sweep.pass(corners))
}

/// `Greater` if `point` is to the left of the edge from `a` to `b`; `Equal` if two of them are the same.
fn is_left(a: Point, b: Point, point: Point) -> Ordering {
    if a == b || point == a || point == b {
        return Ordering::Equal;
    }
    if robust_sign(a, b, point) == Direction::CounterClockwise { Ordering::Greater } else { Ordering::Less }
}

/// A vertex of a ring, with those before and after it.
struct Corner {
    ring: usize,
    at: Point,
    neighbours: [Point; 2],
    half: (bool, bool),
}

impl Corner {
    fn of_ring((ring, vertices): (usize, &Loop)) -> impl Iterator<Item = Self> {
        let count = vertices.num_vertices();
        let vertices = vertices.vertices();
        (0..count).map(move |index| Self {
            ring,
            at: vertices[index],
            neighbours: [vertices[(index + count - 1) % count], vertices[(index + 1) % count]],
            half: (false, false),
        })
    }
}

/// For the corners at one vertex.
fn only_touch(corners: &[Corner]) -> bool {
    let touch = |a: &Corner, b: &Corner| {
        let [a0, a2] = a.neighbours;
        let [b0, b2] = b.neighbours;
        let overlaps = |from, to| wedge_relation(a0, a.at, a2, from, to) == WedgeRel::ProperlyOverlaps;
        a.ring != b.ring
            && !a.neighbours.iter().any(|point| b.neighbours.contains(point))
            && !(overlaps(b0, b2) && overlaps(b2, b0))
            && memory::check().is_ok()
    };
    corners.iter().enumerate().all(|(index, a)| corners[..index].iter().all(|b| touch(a, b)))
}

/// A meridian that turns around the pole.
struct Sweep {
    pole: Point,
    /// The edges that it meets, in their order along it. The first two that cross are neighbours before it gets to their crossing.
    open: BTreeSet<Edge>,
}

impl Sweep {
    /// Passes the vertex of `corners`. Returns false if edges cross.
    fn pass(&mut self, corners: &[Corner]) -> bool {
        let pole = self.pole;
        let at = corners[0].at;
        let others = |side| {
            let all = corners.iter().flat_map(|corner| corner.neighbours);
            all.filter(move |other| is_left(pole, at, *other) == side)
        };
        others(Ordering::Less).all(|start| self.close(Edge { pole, start, end: at }))
            && others(Ordering::Greater).all(|end| self.open(Edge { pole, start: at, end }))
            && memory::check().is_ok()
    }

    fn open(&mut self, edge: Edge) -> bool {
        self.open.insert(edge);
        !self.around(&edge).into_iter().flatten().any(|other| other.crosses(&edge))
    }

    fn close(&mut self, edge: Edge) -> bool {
        !self.open.remove(&edge) || !matches!(self.around(&edge), [Some(a), Some(b)] if a.crosses(b))
    }

    fn around(&self, edge: &Edge) -> [Option<&Edge>; 2] {
        [
            self.open.range(..edge).next_back(),
            self.open.range((Bound::Excluded(edge), Bound::Unbounded)).next(),
        ]
    }
}

/// In the direction of the sweep. Only edges that one meridian meets have an order.
#[derive(Clone, Copy)]
struct Edge {
    pole: Point,
    start: Point,
    end: Point,
}

impl Edge {
    fn crosses(&self, other: &Self) -> bool {
        crossing_sign(self.start, self.end, other.start, other.end) == Crossing::Cross
    }
}

impl Ord for Edge {
    /// As they lie where the later one starts.
    fn cmp(&self, other: &Self) -> Ordering {
        match is_left(self.pole, self.start, other.start) {
            Ordering::Equal => is_left(self.start, self.end, other.end),
            Ordering::Greater => is_left(self.start, self.end, other.start),
            Ordering::Less => is_left(other.start, other.end, self.start).reverse(),
        }
    }
}

impl PartialOrd for Edge {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Edge {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Edge {}

#[cfg(test)]
mod tests {
    use std::f64::consts::TAU;

    use rand::{RngExt, SeedableRng};
    use s2rst::s2::{Polygon, shape_util::find_self_intersection};

    use super::{super::position::Position, *};

    fn ring(positions: impl Iterator<Item = (f64, f64)>) -> Option<Loop> {
        let mut points: Vec<_> = positions.map(|(x, y)| Position { x, y }.direction()).collect();
        points.dedup();
        let edges = || points.iter().zip(points.iter().cycle().skip(1));
        let is_ring = points.len() >= 3 && edges().all(|(a, b)| a != b && a.0 != -b.0);
        let mut ring = is_ring.then(|| Loop::new(points))?;
        ring.normalize();
        Some(ring)
    }

    #[test]
    fn it_agrees_with_s2_on_rings_that_share_vertices_and_great_circles() {
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let mut valid = 0;
        for case in 0..6_000 {
            // The larger grids have the poles and the date line, and rings around the sweep's pole.
            let (step, reach) = [(1.0, 2), (1.0, 40), (30.0, 3), (45.0, 2)][case % 4];
            let mut rings = Vec::new();
            for _ in 0..rng.random_range(1..=3) {
                let corners = rng.random_range(3..=6);
                let mut coordinate = || f64::from(rng.random_range(-reach..=reach)) * step;
                rings.extend(ring((0..corners).map(|_| (2.0 * coordinate(), coordinate()))));
            }
            let polygon = Polygon::from_loops(rings);
            let wanted = find_self_intersection(polygon.shape_index()).is_none();
            assert_eq!(are_valid(polygon.loops()), wanted, "case {case}");
            valid += usize::from(wanted);
        }
        assert!((600..5_400).contains(&valid), "{valid} are valid");
    }

    #[test]
    fn a_star_of_many_vertices_is_valid_until_one_ray_leans_over() {
        let star = |lean: f64| {
            ring((0..40_000).map(|index| {
                let radius = if index % 2 == 0 { 10.0 } else { 0.01 };
                let angle = (f64::from(index) + if index == 30_000 { lean } else { 0.0 }) * TAU / 40_000.0;
                (radius * pxfm::f_cos(angle), radius * pxfm::f_sin(angle))
            }))
        };
        assert!(are_valid(star(0.0).as_slice()));
        assert!(!are_valid(star(5.0).as_slice()));
    }
}
