//! Divides points into two halves of neighbours, by 2-means.

use coffer_keyring::planted;

use super::super::kernels::product;

const ROUNDS: usize = 8;

/// Each half gets at least one in so many points, so that outliers and duplicates split too.
const SMALLEST_SHARE: usize = 5;

/// With fewer points that count, all points decide where the halves are.
const MIN_COUNTED: usize = 8;

/// One half of the points.
pub struct Half {
    /// The places of the half's points, in ascending order.
    pub places: Vec<usize>,
    pub centre: Vec<f32>,
}

/// Divides at least two `points`, and returns the larger half first. The points whose places `count` decide where the halves are.
pub fn bisect(points: &[Vec<f32>], counts: impl Fn(usize) -> bool) -> [Half; 2] {
    let deciding = |places: &[usize]| {
        let counted = Vec::from_iter(places.iter().copied().filter(|place| counts(*place)));
        if counted.len() < MIN_COUNTED { places.to_vec() } else { counted }
    };
    let mut order = Vec::from_iter(0..points.len());
    let mut cut = points.len() / 2;
    if let Some(plane) = dividing_plane(points, &deciding(&order)) {
        let sides = Vec::from_iter(points.iter().map(|point| plane.side(point)));
        order.sort_by(|first, second| sides[*first].total_cmp(&sides[*second]));
        let smallest = points.len().div_ceil(SMALLEST_SHARE);
        cut = sides.iter().filter(|side| **side < 0.0).count().clamp(smallest, points.len() - smallest);
    } else if planted!(SearchSplitsUnevenly) {
        cut = 1;
    }
    let (first, second) = order.split_at_mut(cut);
    let halves = if first.len() < second.len() { [second, first] } else { [first, second] };
    halves.map(|places| {
        places.sort_unstable();
        Half { centre: mean(points, &deciding(places)), places: places.to_vec() }
    })
}

/// The mean of the points at these `places`.
pub fn mean(points: &[Vec<f32>], places: &[usize]) -> Vec<f32> {
    let mut sums = vec![0.0; points[0].len()];
    for place in places {
        sums.iter_mut().zip(&points[*place]).for_each(|(sum, element)| *sum += element);
    }
    sums.iter().map(|sum| sum / places.len() as f32).collect()
}

struct Plane {
    normal: Vec<f32>,
    offset: f32,
}

impl Plane {
    /// The plane through `point`, at right angles to the line from `start` to `end`.
    fn across(start: &[f32], end: &[f32], point: &[f32]) -> Self {
        let normal = Vec::from_iter(end.iter().zip(start).map(|(end, start)| end - start));
        Self { offset: product(&normal, point), normal }
    }

    /// Negative on the side of the start.
    fn side(&self, point: &[f32]) -> f32 {
        product(&self.normal, point) - self.offset
    }
}

/// The plane between two means of the points at `places`. `None` if none was found, as among equal points.
fn dividing_plane(points: &[Vec<f32>], places: &[usize]) -> Option<Plane> {
    let middle = mean(points, places);
    let mut plane = Plane::across(&middle, &points[places[places.len() / 2]], &middle);
    let mut earlier = Vec::new();
    for _ in 0..ROUNDS {
        let (first, second): (Vec<usize>, Vec<usize>) =
            places.iter().partition(|place| plane.side(&points[**place]) < 0.0);
        if first.is_empty() || second.is_empty() {
            return None;
        }
        if first == earlier {
            break;
        }
        let [start, end] = [&first, &second].map(|half| mean(points, half));
        let between = Vec::from_iter(start.iter().zip(&end).map(|(start, end)| start.midpoint(*end)));
        plane = Plane::across(&start, &end, &between);
        earlier = first;
    }
    Some(plane)
}
