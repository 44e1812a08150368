//! Reads GeoJSON objects and legacy pairs.

use bson::{Bson, Document};
use s2rst::s2::{Loop, Point, Polygon, polyline::Polyline};

use super::{
    crossings::are_valid,
    density::fits_index,
    geometry::{Geometry, Shape},
    position::{Invalid, Position, members, number},
};
use crate::{
    limits::{MAX_GEO_RINGS, MAX_GEO_VERTICES},
    memory, work,
};

/// With it, a polygon is what lies to the left of its ring, even if that is more than a hemisphere.
const STRICT_WINDING: &str = "urn:x-mongodb:crs:strictwinding:EPSG:4326";

/// Evaluation steps for converting, indexing and validating a vertex.
pub(super) const VERTEX_STEPS: usize = 32;

impl Geometry {
    /// Of a document.
    pub(super) fn stored(value: &Bson) -> Result<Self, Invalid> {
        Self::parse(value, false)
    }

    /// Only that of a query may have strict winding.
    pub(super) fn parse(value: &Bson, is_query: bool) -> Result<Self, Invalid> {
        let is_pair = starts_as_pair(value);
        let Some(object) = value.as_document().filter(|object| !is_pair || object.contains_key("type"))
        else {
            return Self::pair(value);
        };
        let mut reader = Reader { shapes: Vec::new(), vertices: 0, index_entries: 0, is_query };
        match reader.object(object, true) {
            Err(_) if is_pair && memory::check().is_ok() => Self::pair(value),
            position => Ok(Self { position: position?, shapes: reader.shapes }),
        }
    }

    /// Of a document, for an index with keys of this version. In the first, two leading numbers hide GeoJSON behind them.
    pub(super) fn indexed(value: &Bson, key_version: u32) -> Result<Self, Invalid> {
        if key_version == 1 && starts_as_pair(value) { Self::pair(value) } else { Self::stored(value) }
    }

    fn pair(value: &Bson) -> Result<Self, Invalid> {
        let position = Position::parse(value)?;
        Ok(Self {
            shapes: position.on_sphere().into_iter().map(Shape::Point).collect(),
            position: Some(position),
        })
    }
}

fn starts_as_pair(value: &Bson) -> bool {
    members(value).take(2).filter_map(number).count() == 2
}

struct Reader {
    shapes: Vec<Shape>,
    vertices: usize,
    index_entries: usize,
    is_query: bool,
}

impl Reader {
    /// Returns the position of a `Point`.
    fn object(&mut self, object: &Document, is_outermost: bool) -> Result<Option<Position>, Invalid> {
        let field = |name| object.get(name).unwrap_or(&Bson::Null);
        let kind = field("type").as_str().unwrap_or_default();
        let coordinates = field("coordinates");
        let crs = object
            .get("crs")
            .map(|crs| crs.as_document()?.get_document("properties").ok()?.get_str("name").ok());
        let is_strict = match crs {
            None | Some(Some("EPSG:4326" | "urn:ogc:def:crs:OGC:1.3:CRS84")) => false,
            Some(Some(STRICT_WINDING))
                if self.is_query && kind == "Polygon" && members(coordinates).count() == 1 =>
            {
                true
            }
            Some(_) => {
                return Err(
                    "the crs must be EPSG:4326; strict winding is for a query's polygon with one ring",
                );
            }
        };
        if kind == "GeometryCollection" && is_outermost {
            for part in list(field("geometries"))? {
                self.object(part.as_document().ok_or("geometries must be GeoJSON objects")?, false)?;
            }
            return Ok(None);
        }
        let single = kind.strip_prefix("Multi");
        for part in if single.is_some() { list(coordinates)? } else { std::slice::from_ref(coordinates) } {
            let shape = match single.unwrap_or(kind) {
                "Point" => Shape::Point(self.path(std::slice::from_ref(part))?[0]),
                "LineString" => self.line(part)?,
                "Polygon" => self.polygon(part, is_strict)?,
                _ => return Err("unknown GeoJSON type"),
            };
            self.shapes.push(shape);
        }
        (kind == "Point").then(|| Position::parse(coordinates)).transpose()
    }

    /// Without repetitions in a row.
    fn path(&mut self, positions: &[Bson]) -> Result<Vec<Point>, Invalid> {
        self.vertices += positions.len();
        if self.vertices > MAX_GEO_VERTICES {
            return Err("a geometry can have 250,000 vertices; simplify it");
        }
        work::count(positions.len() * VERTEX_STEPS);
        let mut points = positions
            .iter()
            .map(|position| Position::parse(position)?.on_sphere())
            .collect::<Result<Vec<_>, _>>()?;
        points.dedup();
        if points.windows(2).any(|edge| edge[0].0 == -edge[1].0) {
            return Err("an edge can't join opposite points of the sphere");
        }
        Ok(points)
    }

    fn line(&mut self, coordinates: &Bson) -> Result<Shape, Invalid> {
        match self.path(list(coordinates)?)? {
            points if points.len() < 2 => Err("a line must have two different vertices"),
            points => Ok(Shape::Line(Polyline::new(points))),
        }
    }

    fn polygon(&mut self, coordinates: &Bson, is_strict: bool) -> Result<Shape, Invalid> {
        if list(coordinates)?.len() > MAX_GEO_RINGS {
            return Err("a polygon can have 5,000 rings; split it");
        }
        let mut rings: Vec<Loop> = Vec::new();
        for ring in list(coordinates)? {
            let mut points = self.path(list(ring)?)?;
            if points.len() < 4 || points.pop() != points.first().copied() {
                return Err("a ring must have three different vertices, and end with its first");
            }
            self.check_density(&[&points])?;
            let mut ring = Loop::new(points);
            if !is_strict {
                ring.normalize();
            }
            if rings.first().is_some_and(|outer| !outer.contains_nested(&ring)) {
                return Err("further rings must be holes in the first");
            }
            rings.push(ring);
        }
        if rings.len() > 1 {
            self.check_density(&rings.iter().map(Loop::vertices).collect::<Vec<_>>())?;
        }
        let polygon = Polygon::from_loops(rings);
        if !are_valid(polygon.loops()) || polygon.loops().iter().any(|ring| ring.depth() > 1) {
            return Err("the rings of a polygon must not cross, repeat a vertex, or lie in a hole");
        }
        Ok(Shape::Polygon(Box::new(polygon)))
    }

    fn check_density(&mut self, rings: &[&[Point]]) -> Result<(), Invalid> {
        let fits = memory::check().is_ok() && fits_index(rings, &mut self.index_entries);
        fits.then_some(())
            .ok_or("thousands of long edges run beside thousands of short ones; simplify the polygon")
    }
}

fn list(value: &Bson) -> Result<&[Bson], Invalid> {
    value
        .as_array()
        .map(Vec::as_slice)
        .filter(|list| !list.is_empty())
        .ok_or("GeoJSON needs an array that is not empty")
}
