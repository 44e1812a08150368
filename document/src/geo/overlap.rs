//! How a line or a polygon lies relative to a polygon.
//!
//! Built from S2's exact predicates and the polygon's index of edges. The boolean operations of `s2rst` 0.5 miss crossings,
//! and index both shapes again for each call.

use s2rst::s2::{
    Point, Polygon, Region,
    crossing_edge_query::CrossingEdgeQuery,
    edge_crossings::{Crossing, crossing_sign, robust_cross_prod},
    edge_distances::project,
};

use super::geometry::Shape;
use crate::{memory, work};

/// In radians: above the error of rounding, and below a micrometre.
const TOUCHING: f64 = 1e-13;

/// Where a shape has some length or area. A line along the boundary is inside.
#[derive(Clone, Copy, Default)]
pub(super) struct Overlap {
    pub(super) inside: bool,
    pub(super) outside: bool,
}

impl Overlap {
    const BOTH: Self = Self { inside: true, outside: true };

    /// Of `shape` relative to `polygon`.
    pub(super) fn of(shape: &Shape, polygon: &Polygon) -> Self {
        let mut overlap = Self::default();
        let mut touches = false;
        let mut add =
            |is_inside: bool| *(if is_inside { &mut overlap.inside } else { &mut overlap.outside }) = true;
        for edge in shape.edges().filter(|(a, b)| a != b) {
            let Some(pieces) = pieces(edge, polygon, &mut touches) else { return Self::BOTH };
            for Piece { middle, is_on_boundary } in pieces {
                let beside = || beside(middle, edge).into_iter().find(|side| shape.encloses(*side));
                let sample = if is_on_boundary { beside() } else { Some(middle) };
                add(sample.is_none_or(|sample| polygon.contains_point(&sample)));
            }
        }
        match shape {
            Shape::Polygon(own) if has_boundary_within(polygon, own, touches) => Self::BOTH,
            _ => overlap,
        }
    }
}

/// For polygons whose boundaries don't cross.
fn has_boundary_within(polygon: &Polygon, other: &Polygon, touches: bool) -> bool {
    let is_within = |piece: Piece| !piece.is_on_boundary && other.contains_point(&piece.middle);
    work::count(polygon.num_loops());
    polygon.loops().iter().any(|ring| match touches {
        false => other.contains_point(&ring.vertex(0)),
        true => ring_edges(ring.vertices())
            .flat_map(|edge| pieces(edge, other, &mut true))
            .flatten()
            .any(is_within),
    })
}

pub(super) fn ring_edges(vertices: &[Point]) -> impl Iterator<Item = (Point, Point)> {
    vertices.iter().copied().zip(vertices.iter().copied().cycle().skip(1))
}

/// A part of an edge that is as a whole inside, outside or on a boundary.
struct Piece {
    middle: Point,
    is_on_boundary: bool,
}

/// Splits an edge where the boundary touches it; `None` if they cross, or if the request must end anyway.
fn pieces((a, b): (Point, Point), polygon: &Polygon, touches: &mut bool) -> Option<Vec<Piece>> {
    memory::check().ok()?;
    let index = polygon.shape_index();
    let boundary = index.shape(0)?;
    let mut cuts = vec![a, b];
    let mut touching = Vec::new();
    let candidates = CrossingEdgeQuery::new(index).candidates(a, b, boundary, 0);
    work::count(candidates.len());
    for edge in candidates.into_iter().map(|number| boundary.edge(number as usize)) {
        let c = edge.v0;
        let d = edge.v1;
        let known = cuts.len();
        cuts.extend([c, d].into_iter().filter(|vertex| lies_on(*vertex, a, b)));
        if cuts.len() > known || lies_on(a, c, d) || lies_on(b, c, d) {
            touching.push((c, d));
        } else if crossing_sign(a, b, c, d) == Crossing::Cross {
            return None;
        }
    }
    *touches |= !touching.is_empty();
    work::count(cuts.len() * touching.len());
    cuts.sort_by(|x, y| gap(a, *x).total_cmp(&gap(a, *y)));
    cuts.dedup_by(|x, y| gap(*x, *y) <= 4.0 * TOUCHING);
    let middles = cuts.windows(2).map(|ends| Point((ends[0].0 + ends[1].0).normalize()));
    let piece =
        |middle| Piece { middle, is_on_boundary: touching.iter().any(|(c, d)| lies_on(middle, *c, *d)) };
    Some(middles.map(piece).collect())
}

/// The points just to the left and to the right of one on an edge.
fn beside(point: Point, (a, b): (Point, Point)) -> [Point; 2] {
    let normal = robust_cross_prod(a, b).0.normalize();
    [-10.0, 10.0].map(|steps| Point((point.0 + normal * (steps * TOUCHING)).normalize()))
}

fn lies_on(point: Point, a: Point, b: Point) -> bool {
    // The first test is cheap, and nearly always fails.
    a.0.cross(b.0).dot(point.0).abs() <= 2.0 * TOUCHING && gap(point, project(point, a, b)) <= TOUCHING
}

fn gap(a: Point, b: Point) -> f64 {
    (a.0 - b.0).norm()
}

#[cfg(test)]
mod tests {
    use bson::{Bson, bson};

    use super::{super::geometry::Geometry, *};

    fn square(west: i32, east: i32, south: i32, north: i32) -> Bson {
        bson!([[west, south], [east, south], [east, north], [west, north], [west, south]])
    }

    fn shape(kind: &str, coordinates: Bson) -> Shape {
        Geometry::stored(&bson!({ "type": kind, "coordinates": coordinates })).unwrap().shapes.remove(0)
    }

    #[test]
    fn touching_is_no_overlap_and_a_hole_is_outside() {
        let rings = bson!([square(0, 10, 0, 10), square(4, 6, 4, 6)]);
        let Shape::Polygon(frame) = shape("Polygon", rings.clone()) else { panic!("no polygon") };
        for (kind, coordinates, inside, outside) in [
            ("Polygon", rings, true, false),
            ("Polygon", bson!([square(0, 2, 0, 2)]), true, false),
            ("Polygon", bson!([square(10, 12, 2, 4)]), false, true),
            ("Polygon", bson!([square(4, 6, 4, 6)]), false, true),
            ("Polygon", bson!([square(3, 7, 3, 7)]), true, true),
            ("Polygon", bson!([square(0, 10, 0, 10)]), true, true),
            ("Polygon", bson!([square(-1, 11, -1, 11)]), true, true),
            ("LineString", bson!([[0, 2], [0, 8]]), true, false),
            ("LineString", bson!([[0, 2], [0, 12]]), true, true),
            ("LineString", bson!([[10, 10], [20, 20]]), false, true),
            ("LineString", bson!([[1, 5], [9, 5]]), true, true),
        ] {
            let found = Overlap::of(&shape(kind, coordinates.clone()), &frame);
            assert_eq!((found.inside, found.outside), (inside, outside), "{coordinates}");
        }
    }
}
