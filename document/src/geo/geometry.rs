//! Shapes on the sphere. Edges are geodesics; a point within its leaf cell of an edge, about a centimetre, lies on it.

use std::f64::consts::{FRAC_PI_2, PI};

use s2rst::s2::{Cell, CellId, Point, Polygon, Region, edge_distances::project, polyline::Polyline};

use super::{
    overlap::{Overlap, ring_edges},
    position::{Position, angle},
};

/// A GeoJSON object or a legacy pair.
pub(super) struct Geometry {
    /// None for a pair that is not on the sphere.
    pub(super) shapes: Vec<Shape>,
    /// If it is a single point.
    pub(super) position: Option<Position>,
}

pub(super) enum Shape {
    Point(Point),
    Line(Polyline),
    Polygon(Box<Polygon>),
}

impl Shape {
    /// Each vertex starts one; the last of a line is a point.
    pub(super) fn edges(&self) -> Box<dyn Iterator<Item = (Point, Point)> + '_> {
        match self {
            Self::Point(point) => Box::new([(*point, *point)].into_iter()),
            Self::Line(line) => {
                let vertices = line.vertices_vec().iter().copied();
                Box::new(vertices.clone().zip(vertices.clone().skip(1).chain(vertices.rev())))
            }
            Self::Polygon(polygon) => {
                Box::new(polygon.loops().iter().flat_map(|ring| ring_edges(ring.vertices())))
            }
        }
    }

    pub(super) fn vertices(&self) -> usize {
        match self {
            Self::Point(_) => 1,
            Self::Line(line) => line.num_vertices(),
            Self::Polygon(polygon) => polygon.num_vertices(),
        }
    }

    /// Whether `point` is in its interior.
    pub(super) fn encloses(&self, point: Point) -> bool {
        matches!(self, Self::Polygon(polygon) if polygon.contains_point(&point))
    }

    pub(super) fn meets_cell(&self, cell: &Cell) -> bool {
        match self {
            Self::Point(point) => cell.id().contains(CellId::from_point(point)),
            Self::Line(line) => line.intersects_cell(cell),
            Self::Polygon(polygon) => polygon.intersects_cell(cell),
        }
    }

    pub(super) fn intersects(&self, other: &Self) -> bool {
        match (self, other) {
            (shape, Self::Point(point)) | (Self::Point(point), shape) => {
                shape.encloses(*point) || shape.meets_cell(&Cell::from_point(*point))
            }
            (Self::Line(a), Self::Line(b)) => a.intersects(b),
            (Self::Polygon(polygon), shape) | (shape, Self::Polygon(polygon)) => {
                Overlap::of(shape, polygon).inside
            }
        }
    }

    /// Only polygons contain anything.
    pub(super) fn contains(&self, other: &Self) -> bool {
        let Self::Polygon(polygon) = self else { return false };
        match other {
            Self::Point(_) => self.intersects(other),
            _ => matches!(Overlap::of(other, polygon), Overlap { inside: true, outside: false }),
        }
    }

    /// To its nearest point, in radians.
    pub(super) fn distance(&self, from: Point) -> f64 {
        let nearest = |(a, b)| angle(from, if a == b { a } else { project(from, a, b) });
        if self.encloses(from) { 0.0 } else { self.edges().map(nearest).fold(PI, f64::min) }
    }

    pub(super) fn is_within_cap(&self, center: Point, radius: f64) -> bool {
        // Up to a hemisphere, a cap is convex.
        self.edges().all(|(vertex, _)| angle(center, vertex) <= radius)
            && (radius <= FRAC_PI_2 || self.distance(Point(-center.0)) >= PI - radius)
    }
}
