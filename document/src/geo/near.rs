//! `$near`, `$nearSphere` and the point of `$geoNear`.

use bson::{Bson, Document};
use s2rst::s2::{CellId, Point};

use super::{
    Area, Surface,
    area::Region,
    geometry::Geometry,
    position::{Position, members, number},
};
use crate::{DocumentError, path::FieldPath};

/// In metres, as in MongoDB.
const EARTH_RADIUS: f64 = 6_378_100.0;

/// A point, and the distances from it that match: in metres from GeoJSON, otherwise in radians or the plane's unit.
#[derive(Clone)]
pub(crate) struct Near {
    /// `None` until the index is known, for a `$geoNear` without a key.
    pub(crate) path: Option<FieldPath>,
    /// That of the index, once it is known.
    pub(crate) surface: Surface,
    center: Position,
    /// `None` in the plane.
    direction: Option<Point>,
    is_geojson: bool,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Near {
    /// Whether an operator starts one.
    pub(crate) fn is_operator(name: &str) -> bool {
        matches!(name, "$near" | "$nearSphere" | "$geoNear")
    }

    /// For all distances from a pair or a GeoJSON point.
    pub(crate) fn around(
        point: &Bson,
        is_spherical: bool,
        path: Option<FieldPath>,
    ) -> Result<Self, DocumentError> {
        let invalid = |why| DocumentError::bad_value(format!("invalid point in a geo near query: {why}"));
        if point.as_document().is_some_and(|object| {
            object.contains_key("coordinates")
                && object.get("type").is_some_and(|kind| kind.as_str() != Some("Point"))
        }) {
            return Err(invalid("its type must be Point"));
        }
        let coordinates = point.as_document().and_then(|object| object.get("coordinates"));
        let center = Position::parse(coordinates.unwrap_or(point)).map_err(invalid)?;
        let is_geojson = coordinates.is_some();
        let direction =
            (is_spherical || is_geojson).then(|| center.on_sphere()).transpose().map_err(invalid)?;
        Ok(Self {
            path,
            surface: Surface::Sphere,
            center,
            direction,
            is_geojson,
            min: 0.0,
            max: f64::INFINITY,
        })
    }

    /// Reads all `operators` of a field, among which is this `operator` with its `argument`.
    pub(crate) fn parse(
        path: &FieldPath,
        operator: &str,
        argument: &Bson,
        operators: &Document,
    ) -> Result<Self, DocumentError> {
        let inner = argument.as_document().and_then(|options| Some((options.get("$geometry")?, options)));
        let (point, options) = inner.unwrap_or((argument, operators));
        let mut near = Self::around(point, operator == "$nearSphere", Some(path.clone()))?;
        if inner.is_some() && (operators.len() > 1 || !near.is_geojson) {
            let message = format!(
                "write {{{operator}: {{$geometry: <GeoJSON point>, $maxDistance: <metres>}}}}, and no other operator beside it"
            );
            return Err(DocumentError::bad_value(message));
        }
        near.max = members(point).nth(2).and_then(number).filter(|_| !near.is_geojson).unwrap_or(near.max);
        let wrong = |legacy_code, message| {
            DocumentError::location(if inner.is_some() { 2 } else { legacy_code }, message)
        };
        for (name, value) in options {
            let (bound, code) = match name.as_str() {
                "$minDistance" => (&mut near.min, 16893),
                "$maxDistance" => (&mut near.max, 16895),
                name if name == operator || matches!(name, "$geometry" | "$uniqueDocs") => continue,
                _ => return Err(wrong(34413, format!("invalid argument in geo near query: {name}"))),
            };
            let distance = number(value).ok_or_else(|| wrong(code, format!("{name} must be a number")))?;
            *bound = Some(distance)
                .filter(|distance| *distance >= 0.0)
                .ok_or_else(|| wrong(code + 1, format!("{name} must be non-negative")))?;
        }
        Ok(near)
    }

    /// Whether an index of `surface` can answer it.
    pub(crate) fn suits(&self, surface: Surface) -> bool {
        if surface == Surface::Sphere { self.direction.is_some() } else { !self.is_geojson }
    }

    fn unit(&self) -> f64 {
        if self.is_geojson { EARTH_RADIUS } else { 1.0 }
    }

    /// What every match meets.
    pub(crate) fn area(&self) -> Area {
        let radius = self.max / self.unit();
        let region = if self.direction.is_some() {
            Region::Cap(self.center, radius)
        } else {
            Region::Circle(self.center, radius)
        };
        Area { region, encloses: false }
    }

    /// The nearest geometry of `document` with its distance, if that matches.
    pub(crate) fn nearest<'d>(&self, document: &'d Document) -> Option<(f64, &'d Bson)> {
        let measured =
            self.surface.locations(document, self.path.as_ref()?).into_iter().filter_map(|location| {
                let geometry = if self.surface == Surface::Sphere {
                    Geometry::stored(location)
                } else {
                    Geometry::indexed(location, 1)
                }
                .ok()?;
                let distance = match self.direction {
                    Some(from) => {
                        geometry.shapes.iter().map(|shape| shape.distance(from)).reduce(f64::min)?
                    }
                    None => self.center.distance(geometry.position?),
                };
                Some((distance * self.unit(), location))
            });
        measured
            .min_by(|a, b| a.0.total_cmp(&b.0))
            .filter(|(distance, _)| (self.min..=self.max).contains(distance))
    }

    /// No point of `cell` is nearer than this; `None` if none has a matching distance.
    pub(crate) fn least_distance(&self, cell: CellId) -> Option<f64> {
        let distances = self.surface.distances(cell, self.center, self.direction);
        Some(distances.start * self.unit())
            .filter(|least| *least <= self.max && distances.end * self.unit() >= self.min)
    }
}
