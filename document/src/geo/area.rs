//! `$geoWithin` and `$geoIntersects`.

use bson::Bson;
use s2rst::s2::{Cell, CellId};

use super::{
    Surface, covering,
    geometry::{Geometry, Shape},
    position::{Invalid, Position, members, number},
};
use crate::{DocumentError, limits::MAX_GEO_VERTICES, work};

/// A region, and how a match relates to it.
pub(crate) struct Area {
    pub(super) region: Region,
    /// Whether a match lies within it as a whole.
    pub(super) encloses: bool,
}

pub(super) enum Region {
    Shapes(Vec<Shape>),
    /// With a radius in radians.
    Cap(Position, f64),
    Circle(Position, f64),
    /// The lowest and the highest coordinates.
    Box(Position, Position),
    Polygon(Vec<Position>),
}

impl Area {
    pub(crate) fn parse(operator: &str, argument: &Bson) -> Result<Self, DocumentError> {
        let encloses = operator != "$geoIntersects";
        let region = match argument
            .as_document()
            .filter(|shapes| shapes.len() == 1)
            .and_then(|shapes| shapes.iter().next())
        {
            Some((name, shape)) => Region::parse(name, shape, encloses),
            None => Err("it takes an object with one shape, such as $geometry"),
        };
        Ok(Self {
            region: region.map_err(|why| DocumentError::bad_value(format!("invalid {operator}: {why}")))?,
            encloses,
        })
    }

    pub(crate) fn operator(&self) -> &'static str {
        if self.encloses { "$geoWithin" } else { "$geoIntersects" }
    }

    /// Whether `value` is a geometry that matches. Only points lie within the shapes of the plane.
    pub(crate) fn matches(&self, value: &Bson) -> Result<bool, DocumentError> {
        let Ok(Geometry { shapes, position }) = Geometry::stored(value) else { return Ok(false) };
        let holds = |test: &dyn Fn(&Shape) -> bool| match self.encloses {
            true => !shapes.is_empty() && shapes.iter().all(test),
            false => shapes.iter().any(test),
        };
        Ok(match &self.region {
            Region::Shapes(own) => {
                work::spend(cost(own, &shapes))?;
                let relates = if self.encloses { Shape::contains } else { Shape::intersects };
                holds(&|shape| own.iter().any(|part| relates(part, shape)))
            }
            Region::Cap(center, radius) if self.encloses => {
                holds(&|shape| shape.is_within_cap(center.direction(), *radius))
            }
            Region::Cap(center, radius) => holds(&|shape| shape.distance(center.direction()) <= *radius),
            Region::Circle(center, radius) => position.is_some_and(|at| center.distance(at) <= *radius),
            Region::Box(low, high) => position
                .is_some_and(|at| (low.x..=high.x).contains(&at.x) && (low.y..=high.y).contains(&at.y)),
            Region::Polygon(corners) => {
                work::spend(corners.len() / 4)?;
                position.is_some_and(|at| is_in_polygon(corners, at))
            }
        })
    }

    /// Whether an index of `surface` has all matches.
    pub(crate) fn suits(&self, surface: Surface) -> bool {
        match self.region {
            Region::Cap(..) => true,
            Region::Shapes(_) => surface == Surface::Sphere,
            Region::Circle(..) | Region::Box(..) | Region::Polygon(_) => surface != Surface::Sphere,
        }
    }

    /// Cells of a surface that it [suits](Self::suits), of which every match meets one.
    pub(crate) fn covering(&self, surface: Surface) -> Vec<CellId> {
        let around = |center: &Position, x: f64, y: f64| {
            covering::of_box(
                surface,
                &[-1.0, 1.0].map(|sign| Position { x: center.x + sign * x, y: center.y + sign * y }),
            )
        };
        let (mut cells, center, radius, is_spherical) = match &self.region {
            Region::Box(low, high) => return covering::of_box(surface, &[*low, *high]),
            Region::Polygon(corners) => return covering::of_box(surface, corners),
            Region::Shapes(shapes) => {
                let mut cells = covering::of_shapes(shapes, covering::QUERY_SIDE);
                cells.retain(|cell| shapes.iter().any(|shape| shape.meets_cell(&Cell::from_cell_id(*cell))));
                return cells;
            }
            Region::Circle(center, radius) => (around(center, *radius, *radius), center, radius, false),
            Region::Cap(center, radius) if surface == Surface::Sphere => {
                (covering::of_cap(center.direction(), *radius), center, radius, true)
            }
            Region::Cap(center, radius) => {
                let height = radius.to_degrees();
                let width = height / pxfm::f_cos((center.y.abs() + height).to_radians());
                let wraps = center.y.abs() + height >= 90.0 || center.x.abs() + width >= 180.0;
                (around(center, if wraps { 360.0 } else { width }, height), center, radius, true)
            }
        };
        let direction = is_spherical.then(|| center.direction());
        cells.retain(|cell| surface.distances(*cell, *center, direction).start <= *radius);
        cells
    }
}

impl Region {
    fn parse(name: &str, shape: &Bson, encloses: bool) -> Result<Self, Invalid> {
        let corners =
            || members(shape).take(MAX_GEO_VERTICES + 1).map(Position::parse).collect::<Result<Vec<_>, _>>();
        let circle = || match members(shape).take(3).collect::<Vec<_>>()[..] {
            [center, radius] => {
                let radius = number(radius)
                    .filter(|radius| *radius >= 0.0)
                    .ok_or("a radius must be a number from 0 on")?;
                Ok((Position::parse(center)?, radius))
            }
            _ => Err("a circle is a point and a radius"),
        };
        match name {
            "$geometry" => {
                let Geometry { shapes, position } = Geometry::parse(shape, true)?;
                position.map(Position::on_sphere).transpose()?;
                let has_interior = shapes.iter().any(|shape| matches!(shape, Shape::Polygon(_)));
                if encloses && !has_interior {
                    Err("its geometry must be a polygon")
                } else {
                    Ok(Self::Shapes(shapes))
                }
            }
            "$centerSphere" => {
                circle().and_then(|(center, radius)| center.on_sphere().map(|_| Self::Cap(center, radius)))
            }
            _ if !encloses => Err("it takes a $geometry"),
            "$center" => circle().map(|(center, radius)| Self::Circle(center, radius)),
            "$box" => match corners()?[..] {
                [a, b, ..] => Ok(Self::Box(
                    Position { x: a.x.min(b.x), y: a.y.min(b.y) },
                    Position { x: a.x.max(b.x), y: a.y.max(b.y) },
                )),
                _ => Err("a box is two corners"),
            },
            "$polygon" => Some(corners()?)
                .filter(|corners| (3..=MAX_GEO_VERTICES).contains(&corners.len()))
                .map(Self::Polygon)
                .ok_or("a polygon has from 3 to 250,000 vertices"),
            _ => Err("it takes $geometry, $centerSphere, $center, $box or $polygon"),
        }
    }
}

/// The steps for relating each of `a` with each of `b`. Polygons have an index of their edges, and lines have none.
fn cost(a: &[Shape], b: &[Shape]) -> usize {
    let size = |shapes: &[Shape]| -> usize {
        shapes.iter().map(|shape| if let Shape::Line(_) = shape { shape.vertices() } else { 1 }).sum()
    };
    size(a).saturating_mul(size(b))
}

/// By the parity of the edges to its right; the boundary belongs to it.
fn is_in_polygon(corners: &[Position], at: Position) -> bool {
    let mut is_inside = false;
    for (a, b) in corners.iter().zip(corners.iter().cycle().skip(1)) {
        let side = (b.x - a.x) * (at.y - a.y) - (b.y - a.y) * (at.x - a.x);
        if side == 0.0 && (at.x - a.x) * (at.x - b.x) <= 0.0 && (at.y - a.y) * (at.y - b.y) <= 0.0 {
            return true;
        }
        is_inside ^= (a.y > at.y) != (b.y > at.y) && (side > 0.0) == (b.y > a.y);
    }
    is_inside
}
