//! The cells around a shape: on each face of S2's cube, a grid over its bounding box. Geodesics are straight there.
//!
//! S2's own coverer gives tighter cells, but other ones on a platform that rounds a sine differently.

use bson::Bson;
use s2rst::s2::{
    CellId, CellUnion, Face, Level, Point,
    coords::{MAX_CELL_LEVEL, face_uv_to_xyz, st_to_ij, uv_to_st},
    edge_clipping::clip_to_padded_face,
    from_face_ij, ortho,
};

use super::{
    Surface,
    geometry::Shape,
    position::{Position, angle},
};

/// The most cells along a side of the grid, for a stored shape and for a query.
pub(super) const STORED_SIDE: i32 = 3;
pub(super) const QUERY_SIDE: i32 = 10;

/// A geometry with more parts gets one grid for all.
const MAX_SEPARATE_SHAPES: usize = 64;

/// Above all rounding errors, and below the size of a leaf cell.
const PADDING: f64 = 1e-12;

/// In radians. A larger cap gets the whole sphere.
const MAX_BOXED_RADIUS: f64 = 1.0;

/// Cells that don't overlap. A point alone gets its leaf cell.
pub(super) fn of_shapes(shapes: &[Shape], side: i32) -> Vec<CellId> {
    let groups = shapes.chunks(if shapes.len() > MAX_SEPARATE_SHAPES { shapes.len() } else { 1 });
    let cells = groups.flat_map(|group| match group {
        [Shape::Point(point)] => vec![CellId::from_point(point)],
        _ => of_region(
            || group.iter().flat_map(Shape::edges),
            |point| group.iter().any(|shape| shape.encloses(point)),
            side,
        ),
    });
    match shapes {
        [_] => cells.collect(),
        _ => CellUnion::from_cell_ids(cells.collect()).cell_ids().to_vec(),
    }
}

pub(super) fn of_cap(center: Point, radius: f64) -> Vec<CellId> {
    if radius > MAX_BOXED_RADIUS {
        return of_region(std::iter::empty, |_| true, QUERY_SIDE);
    }
    // The octagon around it, in the plane that touches the sphere at the center.
    let east = ortho(center).0;
    let reach = pxfm::f_tan(radius + PADDING);
    let north = center.0.cross(east);
    let short = std::f64::consts::SQRT_2 - 1.0;
    let half = [(1.0, short), (short, 1.0), (-short, 1.0), (-1.0, short)];
    let corners = [reach, -reach]
        .map(|reach| half.map(|(x, y)| Point(center.0 + (east * x + north * y) * reach).normalize()));
    let corners = corners.as_flattened();
    let outer = angle(center, corners[0]) + PADDING;
    let edges = || corners.iter().copied().zip(corners.iter().copied().cycle().skip(1));
    of_region(edges, |point| angle(center, point) <= outer, QUERY_SIDE)
}

/// For the bounding box of `corners` in a plane.
pub(super) fn of_box(plane: Surface, corners: &[Position]) -> Vec<CellId> {
    grid(Face::F0, corners.iter().map(|corner| plane.scaled(*corner)), QUERY_SIDE)
}

fn of_region<E: Iterator<Item = (Point, Point)>>(
    edges: impl Fn() -> E,
    encloses: impl Fn(Point) -> bool,
    side: i32,
) -> Vec<CellId> {
    let of_face = |face| {
        let clipped = edges().filter_map(|(a, b)| clip_to_padded_face(a, b, face, PADDING));
        let corners = [[-1.0, -1.0], [-1.0, 1.0], [1.0, -1.0], [1.0, 1.0]].into_iter();
        let corners = corners.filter(|[u, v]| encloses(Point(face_uv_to_xyz(face, *u, *v)).normalize()));
        let extremes = clipped.flat_map(|(a, b)| [[a.x, a.y], [b.x, b.y]]).chain(corners);
        grid(face, extremes.map(|uv| uv.map(uv_to_st)), side)
    };
    Face::iter().flat_map(of_face).collect()
}

/// The smallest cells of which `side` by `side` cover the `points` of a face, whose coordinates run from 0 to 1.
fn grid(face: Face, points: impl Iterator<Item = [f64; 2]>, side: i32) -> Vec<CellId> {
    let mut low = [i32::MAX; 2];
    let mut high = [0; 2];
    for point in points {
        for axis in 0..2 {
            low[axis] = low[axis].min(leaf(point[axis] - PADDING));
            high[axis] = high[axis].max(leaf(point[axis] + PADDING));
        }
    }
    let fits = |shift: &u8| (0..2).all(|axis| (high[axis] >> shift) - (low[axis] >> shift) < side);
    let shift = (0..MAX_CELL_LEVEL).find(fits).unwrap_or(MAX_CELL_LEVEL);
    let along = |axis: usize| (low[axis] >> shift..=high[axis] >> shift).map(move |step| step << shift);
    let level = Level::new(MAX_CELL_LEVEL - shift);
    along(0).flat_map(|i| along(1).map(move |j| from_face_ij(face, i, j).parent_at_level(level))).collect()
}

/// The row or column of leaf cells for a coordinate from 0 to 1.
pub(super) fn leaf(coordinate: f64) -> i32 {
    st_to_ij(coordinate.clamp(0.0, 1.0))
}

/// The first and the last id of each run of cells within `cells`, and `with_ancestors` of those around them.
pub(crate) fn cell_ranges(mut cells: Vec<CellId>, with_ancestors: bool) -> Vec<(CellId, CellId)> {
    cells.sort_unstable();
    let mut ranges: Vec<_> = cells.iter().map(|cell| (cell.range_min(), cell.range_max())).collect();
    if with_ancestors {
        let ancestors = cells
            .iter()
            .flat_map(|cell| (0..cell.level().as_u8()).map(|level| cell.parent_at_level(Level::new(level))));
        ranges.extend(ancestors.map(|cell| (cell, cell)));
        ranges.sort_unstable();
    }
    // The ids of leaves are odd.
    ranges.dedup_by(|next, run| {
        let continues = next.0.id() <= run.1.id() + 2;
        if continues {
            run.1 = run.1.max(next.1);
        }
        continues
    });
    ranges
}

/// The value of a cell in an index, in the order of the ids.
pub(crate) fn cell_key(cell: CellId) -> Bson {
    Bson::Int64(cell.id().cast_signed() ^ i64::MIN)
}

/// The reverse.
pub(crate) fn cell_of_key(key: &Bson) -> Option<CellId> {
    let number = key.as_i64().or_else(|| key.as_i32().map(i64::from))?;
    Some(CellId((number ^ i64::MIN).cast_unsigned())).filter(|cell| cell.is_valid())
}
