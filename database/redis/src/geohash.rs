//! The geometry of the geospatial commands: Redis's 52-bit geohashes, distances, and the score ranges of an
//! area.

use std::f64::consts::{FRAC_PI_2, PI};
use std::ops::{Range, RangeInclusive};

/// The bits of each coordinate.
const PRECISION: u32 = 26;
const CELLS: f64 = (1_u32 << PRECISION) as f64;
const MAX_LONGITUDE: f64 = 180.0;
/// The edge of the Web Mercator projection.
const MAX_LATITUDE: f64 = 85.051_128_78;
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
/// Widens a search by more than any rounding error.
const MARGIN_DEGREES: f64 = 1e-5;
/// An area is covered by up to this many cells in each direction.
const COVER_CELLS: u32 = 4;

/// In degrees.
#[derive(Clone, Copy, Debug)]
pub struct Point {
    pub longitude: f64,
    pub latitude: f64,
}

/// The index of the cell that contains a coordinate within `-limit..=limit`.
fn cell(degrees: f64, limit: f64) -> u32 {
    ((degrees.clamp(-limit, limit) + limit) / (2.0 * limit) * CELLS) as u32
}

fn center(cell: u32, limit: f64) -> f64 {
    let edge = |index: f64| -limit + index / CELLS * (2.0 * limit);
    ((edge(cell.into()) + edge(f64::from(cell) + 1.0)) / 2.0).clamp(-limit, limit)
}

/// The longitude takes the odd bits.
fn interleave(column: u32, row: u32) -> u64 {
    let spread = |cell: u32| (0..32).fold(0, |bits, bit| bits | u64::from((cell >> bit) & 1) << (2 * bit));
    spread(column) << 1 | spread(row)
}

fn even_bits(bits: u64) -> u32 {
    (0..32).fold(0, |cell, bit| cell | ((bits >> (2 * bit)) as u32 & 1) << bit)
}

impl Point {
    pub fn new(longitude: f64, latitude: f64) -> Option<Self> {
        (longitude.abs() <= MAX_LONGITUDE && latitude.abs() <= MAX_LATITUDE)
            .then_some(Self { longitude, latitude })
    }

    /// The center of the score's cell.
    pub fn from_score(score: f64) -> Self {
        Self {
            longitude: center(even_bits(score as u64 >> 1), MAX_LONGITUDE),
            latitude: center(even_bits(score as u64), MAX_LATITUDE),
        }
    }

    pub fn score(self) -> f64 {
        interleave(cell(self.longitude, MAX_LONGITUDE), cell(self.latitude, MAX_LATITUDE)) as f64
    }

    /// The standard geohash, whose latitudes reach the poles. Redis pads its ten characters with a zero.
    pub fn geohash(self) -> String {
        const DIGITS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = interleave(cell(self.longitude, MAX_LONGITUDE), cell(self.latitude, 90.0));
        let digit = |index: u32| char::from(DIGITS[(bits >> (2 * PRECISION - 5 * index)) as usize % 32]);
        (1..=10).map(digit).chain(['0']).collect()
    }

    /// The haversine distance.
    pub fn distance_m(self, other: Self) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        let east = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if east == 0.0 {
            return EARTH_RADIUS_M * (to - from).abs();
        }
        let north = ((to - from) / 2.0).sin();
        let haversine = north * north + from.cos() * to.cos() * east * east;
        2.0 * EARTH_RADIUS_M * haversine.sqrt().min(1.0).asin()
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Shape {
    Circle { radius_m: f64 },
    Box { width_m: f64, height_m: f64 },
}

impl Shape {
    /// The distance of a point from the center, if the shape contains it.
    pub fn locate(self, center: Point, point: Point) -> Option<f64> {
        let distance_m = center.distance_m(point);
        let inside = match self {
            Self::Circle { radius_m } => distance_m <= radius_m,
            Self::Box { width_m, height_m } => {
                let corner = Point { latitude: point.latitude, ..center };
                corner.distance_m(center) <= height_m / 2.0 && point.distance_m(corner) <= width_m / 2.0
            }
        };
        inside.then_some(distance_m)
    }

    /// The largest differences in longitude and latitude between the center and a point of the shape.
    fn reach_degrees(self, center: Point) -> (f64, f64) {
        let latitude = center.latitude.abs().to_radians();
        let (east, north) = match self {
            Self::Circle { radius_m } => match radius_m / EARTH_RADIUS_M {
                angle if latitude + angle >= FRAC_PI_2 => (PI, angle),
                angle => ((angle.sin() / latitude.cos()).min(1.0).asin(), angle),
            },
            // A box spans the most longitudes at the edge that is nearer to a pole.
            Self::Box { width_m, height_m } => {
                let north = height_m / 2.0 / EARTH_RADIUS_M;
                let edge = (latitude + north).min(MAX_LATITUDE.to_radians());
                let sine = (width_m / 4.0 / EARTH_RADIUS_M).min(FRAC_PI_2).sin() / edge.cos();
                (2.0 * sine.min(1.0).asin(), north)
            }
        };
        (east.to_degrees() + MARGIN_DEGREES, north.to_degrees() + MARGIN_DEGREES)
    }

    /// Disjoint, ascending score ranges that include every point of the shape.
    pub fn cover(self, center: Point) -> Vec<Range<u64>> {
        let (east, north) = self.reach_degrees(center);
        let span = |middle: f64, reach: f64, limit| cell(middle - reach, limit)..=cell(middle + reach, limit);
        let rows = span(center.latitude, north, MAX_LATITUDE);
        // The area may continue on the other side of the antimeridian.
        let columns: Vec<_> = [0.0, -360.0, 360.0]
            .into_iter()
            .map(|turn| center.longitude + turn)
            .filter(|middle| middle.abs() - east <= MAX_LONGITUDE)
            .map(|middle| span(middle, east, MAX_LONGITUDE))
            .collect();
        let widest = columns.iter().chain([&rows]).map(|span| span.end() - span.start()).max();
        let shift = (widest.unwrap_or(0) / (COVER_CELLS - 1)).checked_ilog2().map_or(0, |bits| bits + 1);
        let coarse = |span: &RangeInclusive<u32>| span.start() >> shift..=span.end() >> shift;
        let mut hashes: Vec<_> = columns
            .iter()
            .flat_map(coarse)
            .flat_map(|column| coarse(&rows).map(move |row| interleave(column, row)))
            .collect();
        hashes.sort_unstable();
        hashes.dedup();
        let runs = hashes.chunk_by(|hash, next| hash + 1 == *next);
        runs.map(|run| run[0] << (2 * shift)..(run[run.len() - 1] + 1) << (2 * shift)).collect()
    }
}
