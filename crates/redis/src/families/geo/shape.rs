//! The search area: a circle or a box, and the cells of the grid that cover it.

use super::hash::{self, Area, Cell, Point, STEP_MAX};

/// The radius at which one cell covers everything.
const MERCATOR_MAX: f64 = 20_037_726.37;

/// A circle or a box, in meters.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl Shape {
    /// Returns a point's distance from the center, if it lies within the shape.
    pub(super) fn distance(self, center: Point, point: Point) -> Option<f64> {
        match self {
            Self::Circle { radius } => {
                Some(hash::distance(center, point)).filter(|distance| *distance <= radius)
            }
            Self::Box { width, height } => {
                let up = hash::latitude_distance(point.latitude, center.latitude);
                let beside = Point { latitude: point.latitude, ..center };
                let across = hash::distance(point, beside);
                let is_within = up <= height / 2.0 && across <= width / 2.0;
                is_within.then(|| hash::distance(center, point))
            }
        }
    }

    /// Returns the score range of each candidate cell, in the order in which Redis searches them.
    pub(super) fn ranges(self, center: Point) -> Vec<(u64, u64)> {
        let bounds = self.bounds(center);
        let mut step = self.step(center.latitude);
        if step > 1 && !covers(Cell::of(center, step), bounds) {
            step -= 1;
        }
        let cell = Cell::of(center, step);
        let mut cells: Vec<Cell> = Vec::new();
        for (east, north) in NEIGHBOURS {
            let beside = cell.beside(east, north);
            let is_useless = step >= 2 && is_useless(cell.area(), bounds, (east, north));
            if !is_useless && !cells.contains(&beside) {
                cells.push(beside);
            }
        }
        let shift = 2 * (STEP_MAX - step);
        let range = |cell: Cell| {
            let first = cell.bits() << shift;
            (first, first + (1 << shift) - 1)
        };
        cells.into_iter().map(range).collect()
    }

    /// The bounding box of the shape.
    fn bounds(self, center: Point) -> Area {
        let (width, height) = match self {
            Self::Circle { radius } => (radius, radius),
            Self::Box { width, height } => (width / 2.0, height / 2.0),
        };
        let up = hash::degrees(height);
        // A degree of longitude is shorter nearer to the pole.
        let edge = if center.latitude < 0.0 { center.latitude - up } else { center.latitude + up };
        let across = hash::degrees(width / edge.to_radians().cos());
        Area {
            longitude: (center.longitude - across, center.longitude + across),
            latitude: (center.latitude - up, center.latitude + up),
        }
    }

    /// Returns the bits per coordinate at which a cell is about as large as the shape.
    fn step(self, latitude: f64) -> u32 {
        let mut radius = match self {
            Self::Circle { radius } => radius,
            Self::Box { width, height } => (width / 2.0).hypot(height / 2.0),
        };
        if radius == 0.0 {
            return STEP_MAX;
        }
        let mut step = 1i32;
        while radius < MERCATOR_MAX {
            radius *= 2.0;
            step += 1;
        }
        // Cells shrink towards the poles.
        let margin = 2 + i32::from(latitude.abs() > 66.0) + i32::from(latitude.abs() > 80.0);
        (step - margin).clamp(1, STEP_MAX.cast_signed()).unsigned_abs()
    }
}

/// The center, north, south, east, west, and the corners.
const NEIGHBOURS: [(i32, i32); 9] =
    [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

/// Whether a cell and its neighbours cover the bounding box.
fn covers(cell: Cell, bounds: Area) -> bool {
    cell.beside(0, 1).area().latitude.1 >= bounds.latitude.1
        && cell.beside(0, -1).area().latitude.0 <= bounds.latitude.0
        && cell.beside(1, 0).area().longitude.1 >= bounds.longitude.1
        && cell.beside(-1, 0).area().longitude.0 <= bounds.longitude.0
}

/// Whether a neighbour can be skipped because the center cell covers the bounds on that side.
fn is_useless(area: Area, bounds: Area, (east, north): (i32, i32)) -> bool {
    (north < 0 && area.latitude.0 < bounds.latitude.0)
        || (north > 0 && area.latitude.1 > bounds.latitude.1)
        || (east < 0 && area.longitude.0 < bounds.longitude.0)
        || (east > 0 && area.longitude.1 > bounds.longitude.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whatever lies within a shape lies within one of its ranges.
    #[test]
    fn ranges_cover_the_shape() {
        let mut rng = fastrand::Rng::with_seed(9);
        for _ in 0..20_000 {
            let center =
                Point { longitude: (rng.f64() - 0.5) * 300.0, latitude: (rng.f64() - 0.5) * 140.0 };
            let size = 10f64.powf(rng.f64() * 5.0);
            let shape = if rng.bool() {
                Shape::Circle { radius: size }
            } else {
                Shape::Box { width: size, height: size * rng.f64() }
            };
            let spread = hash::degrees(size);
            let near = Point {
                longitude: center.longitude + (rng.f64() - 0.5) * 3.0 * spread,
                latitude: center.latitude + (rng.f64() - 0.5) * 2.0 * spread,
            };
            let cell = Cell::of(near, STEP_MAX);
            let is_covered = shape
                .ranges(center)
                .iter()
                .any(|(first, last)| (*first..=*last).contains(&cell.bits()));
            let is_within = shape.distance(center, cell.point()).is_some();
            assert!(is_covered || !is_within, "{shape:?} {center:?} {near:?}");
        }
    }
}
