//! What a geospatial index spans, and the cells of a document on it.

use std::ops::{ControlFlow, Range};

use bson::{Bson, Document};
use s2rst::s2::{Cell, CellId, Face, Point, from_face_ij};

use super::{
    covering::{self, STORED_SIDE, leaf},
    geometry::Geometry,
    position::{Position, angle, members, number},
};
use crate::{
    DocumentError,
    path::{FieldPath, FinalArray, Origin, visit},
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Surface {
    /// `2dsphere`.
    Sphere,
    /// `2d`: a square, which has the cells of the sphere's first face.
    Plane { min: f64, max: f64 },
}

impl Surface {
    /// The values at `path` that should be geometries.
    pub(super) fn locations<'d>(self, document: &'d Document, path: &FieldPath) -> Vec<&'d Bson> {
        let mut found = Vec::new();
        let is_empty = |value: &Bson| {
            matches!(value, Bson::Array(_) | Bson::Document(_)) && members(value).next().is_none()
        };
        let _ = visit(Origin::Document(document), path, FinalArray::Whole, &mut |reached| {
            match reached.value {
                None | Some(Bson::Null | Bson::Undefined) => {}
                Some(value) if self == Self::Sphere || members(value).next().and_then(number).is_some() => {
                    found.push(value)
                }
                Some(several) => found.extend(members(several)),
            }
            ControlFlow::Continue(())
        });
        found.retain(|value| !is_empty(value));
        found
    }

    /// The cells of the geometries at `path`.
    pub(crate) fn cells(
        self,
        document: &Document,
        path: &FieldPath,
        key_version: u32,
    ) -> Result<Vec<CellId>, DocumentError> {
        let refused = |code, why: &str| {
            DocumentError::location(code, format!("Can't extract geo keys from '{}': {why}", path.text()))
        };
        let mut cells = Vec::new();
        for location in self.locations(document, path) {
            let Self::Plane { min, max } = self else {
                let geometry = Geometry::indexed(location, key_version).map_err(|why| refused(16755, why))?;
                if geometry.shapes.is_empty() {
                    return Err(refused(
                        16755,
                        "longitude or latitude is out of bounds; the longitude comes first",
                    ));
                }
                cells.extend(covering::of_shapes(&geometry.shapes, STORED_SIDE));
                continue;
            };
            let code = [16804, 13068, 13026][members(location).take(2).count()];
            let position = Position::parse(location).map_err(|why| refused(code, why))?;
            if ![position.x, position.y].iter().all(|coordinate| (min..=max).contains(coordinate)) {
                return Err(refused(
                    13027,
                    &format!("a point is outside of the index's bounds, {min} to {max}"),
                ));
            }
            let [i, j] = self.scaled(position).map(leaf);
            cells.push(from_face_ij(Face::F0, i, j));
        }
        Ok(cells)
    }

    /// The cells that make up all of it.
    pub(crate) fn faces(self) -> impl Iterator<Item = CellId> {
        Face::iter().filter(move |face| self == Self::Sphere || *face == Face::F0).map(CellId::from_face)
    }

    /// A position of the plane, in coordinates from 0 to 1.
    pub(super) fn scaled(self, Position { x, y }: Position) -> [f64; 2] {
        let Self::Plane { min, max } = self else { return [x, y] };
        [x, y].map(|coordinate| (coordinate - min) / (max - min))
    }

    /// Bounds of the distances between `center` and the points of a cell: on the sphere if it has a `direction`.
    pub(super) fn distances(self, cell: CellId, center: Position, direction: Option<Point>) -> Range<f64> {
        let (middle, reach) = match self {
            Self::Sphere => {
                // A cell's diagonal is below 2.44 radians at level 0, and halves with each level.
                let from = direction.unwrap_or_else(|| center.direction());
                let reach = 2.44 * CellId::size_st(cell.level());
                let middle = angle(from, cell.to_point());
                if !cell.is_leaf() {
                    let chord = Cell::from_cell_id(cell).distance_to_point(from).length2();
                    // Chords near the antipode have few significant digits.
                    let nearest = 2.0 * pxfm::f_asin((chord.sqrt() / 2.0 - 1e-14).clamp(0.0, 1.0));
                    return nearest..middle + reach;
                }
                (middle, reach)
            }
            Self::Plane { min, max } => {
                let at = cell.center_st();
                let side = CellId::size_st(cell.level()) * (max - min);
                let at = Position { x: min + at.x * (max - min), y: min + at.y * (max - min) };
                // Just above half a diagonal.
                let reach = 0.71 * side;
                direction.map_or_else(
                    || (center.distance(at), reach),
                    |from| (angle(from, at.direction()), reach.to_radians()),
                )
            }
        };
        (middle - reach).max(0.0)..middle + reach
    }
}
