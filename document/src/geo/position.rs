//! A pair of coordinates: in the plane, or a longitude and a latitude.

use bson::Bson;
use s2rst::{r3::Vector, s2::Point};

use crate::number::Number;

/// Why a value is no geometry. It never quotes the value.
pub(super) type Invalid = &'static str;

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Position {
    pub(super) x: f64,
    pub(super) y: f64,
}

/// The elements of an array, or the values of a document.
pub(super) fn members(value: &Bson) -> impl Iterator<Item = &Bson> {
    value
        .as_array()
        .into_iter()
        .flatten()
        .chain(value.as_document().into_iter().flat_map(|fields| fields.values()))
}

pub(super) fn number(value: &Bson) -> Option<f64> {
    Number::of(value).map(Number::to_double)
}

impl Position {
    /// From the first two members of `value`.
    pub(super) fn parse(value: &Bson) -> Result<Self, Invalid> {
        let mut numbers =
            members(value).map_while(|member| number(member).filter(|number| number.is_finite()));
        let (x, y) = numbers.next().zip(numbers.next()).ok_or("a point must have two finite numbers")?;
        Ok(Self { x, y })
    }

    /// As a longitude and a latitude.
    pub(super) fn on_sphere(self) -> Result<Point, Invalid> {
        if self.x.abs() > 180.0 || self.y.abs() > 90.0 {
            return Err("longitude or latitude is out of bounds; the longitude comes first");
        }
        Ok(self.direction())
    }

    /// The same for any angles.
    pub(super) fn direction(self) -> Point {
        let (sin_x, cos_x) = pxfm::f_sincos(self.x.to_radians());
        let (sin_y, cos_y) = pxfm::f_sincos(self.y.to_radians());
        Point(Vector::new(cos_x * cos_y, sin_x * cos_y, sin_y))
    }

    /// In the plane.
    pub(super) fn distance(self, other: Self) -> f64 {
        pxfm::f_hypot(self.x - other.x, self.y - other.y)
    }
}

/// The distance on the sphere, in radians.
pub(super) fn angle(a: Point, b: Point) -> f64 {
    pxfm::f_atan2(a.0.cross(b.0).norm(), a.0.dot(b.0))
}
