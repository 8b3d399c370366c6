//! Geospatial commands. An index is a sorted set whose scores are geohashes.

use super::{Command, members, read, sorted_sets, write};
use crate::args::{Args, SYNTAX};
use crate::geohash::{Point, Shape};
use crate::reply::{Reply, Result, fail};
use crate::store::{Key, Store, check_reply_size};
use bytes::Bytes;

const ZSET: &str = "zset";

pub const COMMANDS: &[Command] = &[
    write("geoadd", -5, add),
    read("geopos", -2, |store, args| describe(store, args, Reply::NilArray, coordinates)),
    read("geohash", -2, |store, args| describe(store, args, Reply::Nil, |point| point.geohash().into())),
    read("geodist", -4, distance),
    read("geosearch", -7, search),
    write("geosearchstore", -8, search),
    write("georadius", -6, search),
    read("georadius_ro", -6, search),
    write("georadiusbymember", -5, search),
    read("georadiusbymember_ro", -5, search),
];

fn point(args: &mut Args) -> Result<Point> {
    let (longitude, latitude) = (args.float()?, args.float()?);
    match Point::new(longitude, latitude) {
        Some(point) => Ok(point),
        None => fail(format!("invalid longitude,latitude pair {longitude:?},{latitude:?}")),
    }
}

fn unit_m(args: &mut Args) -> Result<f64> {
    match args.option().ok_or(SYNTAX)?.as_str() {
        "m" => Ok(1.0),
        "km" => Ok(1000.0),
        "ft" => Ok(0.3048),
        "mi" => Ok(1609.34),
        _ => fail("unsupported unit provided. please use M, KM, FT, MI"),
    }
}

fn extent(args: &mut Args) -> Result<f64> {
    match args.float()? {
        ..0.0 => fail("a radius, width or height cannot be negative"),
        extent => Ok(extent),
    }
}

fn coordinates(point: Point) -> Reply {
    let decimal =
        |degrees: f64| format!("{degrees:.17}").trim_end_matches('0').trim_end_matches('.').to_owned();
    [point.longitude, point.latitude].into_iter().map(decimal).map(Reply::Decimal).collect()
}

fn format_distance(distance: f64) -> Reply {
    format!("{distance:.4}").into()
}

fn position(store: &Store, key: &Key, member: &[u8]) -> Result<Option<Point>> {
    Ok(members::score(store, key, member)?.map(Point::from_score))
}

fn add(store: &Store, args: &mut Args) -> Result {
    let mut words = vec![Bytes::from("zadd"), args.bytes()?.clone()];
    while let Some(option) = ["nx", "xx", "ch"].into_iter().find(|option| args.flag(option)) {
        words.push(option.into());
    }
    while !args.is_empty() {
        words.extend([point(args)?.score().to_string().into(), args.bytes()?.clone()]);
    }
    sorted_sets::add(store, &mut Args::new("zadd", -4, &words)?)
}

fn describe(store: &Store, args: &mut Args, missing: Reply, reply: fn(Point) -> Reply) -> Result {
    let key = store.get(args.bytes()?, ZSET)?;
    let one = |member: &Bytes| {
        store.charge(0)?;
        Ok(position(store, &key, member)?.map_or_else(|| missing.clone(), reply))
    };
    args.rest().iter().map(one).collect()
}

fn distance(store: &Store, args: &mut Args) -> Result {
    let (name, from, to) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let unit_m = args.optional(unit_m)?.unwrap_or(1.0);
    args.end()?;
    let key = store.get(name, ZSET)?;
    let ends = position(store, &key, from)?.zip(position(store, &key, to)?);
    Ok(ends.map(|(from, to)| format_distance(from.distance_m(to) / unit_m)).into())
}

enum Center<'a> {
    Point(Point),
    Member(&'a Bytes),
}

#[derive(Default)]
struct Search<'a> {
    center: Option<Center<'a>>,
    /// With the unit of the reply, in meters.
    shape: Option<(Shape, f64)>,
    descending: Option<bool>,
    count: Option<usize>,
    any: bool,
    with_distance: bool,
    with_hash: bool,
    with_coordinates: bool,
    destination: Option<&'a Bytes>,
    stores_distance: bool,
}

struct Match {
    name: Vec<u8>,
    score: f64,
    distance: f64,
}

fn circle(args: &mut Args) -> Result<(Shape, f64)> {
    let (radius, unit_m) = (extent(args)?, unit_m(args)?);
    Ok((Shape::Circle { radius_m: radius * unit_m }, unit_m))
}

fn rectangle(args: &mut Args) -> Result<(Shape, f64)> {
    let (width, height, unit_m) = (extent(args)?, extent(args)?, unit_m(args)?);
    Ok((Shape::Box { width_m: width * unit_m, height_m: height * unit_m }, unit_m))
}

impl<'a> Search<'a> {
    /// Parses the arguments after the source key.
    fn parse(&mut self, args: &mut Args<'a>) -> Result<()> {
        if args.name.starts_with("georadius") {
            self.center = Some(match args.name.contains("bymember") {
                true => Center::Member(args.bytes()?),
                false => Center::Point(point(args)?),
            });
            self.shape = Some(circle(args)?);
        }
        while let Some(option) = args.option() {
            match (option.as_str(), args.name) {
                ("frommember", _) if self.center.is_none() => {
                    self.center = Some(Center::Member(args.bytes()?))
                }
                ("fromlonlat", _) if self.center.is_none() => self.center = Some(Center::Point(point(args)?)),
                ("byradius", _) if self.shape.is_none() => self.shape = Some(circle(args)?),
                ("bybox", _) if self.shape.is_none() => self.shape = Some(rectangle(args)?),
                ("asc" | "desc", _) => self.descending = Some(option == "desc"),
                ("count", _) => self.count = Some(args.at_least(1)? as usize),
                ("any", _) => self.any = true,
                ("withdist", _) => self.with_distance = true,
                ("withhash", _) => self.with_hash = true,
                ("withcoord", _) => self.with_coordinates = true,
                ("storedist", "geosearchstore") => self.stores_distance = true,
                ("store" | "storedist", "georadius" | "georadiusbymember") => {
                    (self.destination, self.stores_distance) = (Some(args.bytes()?), option == "storedist");
                }
                _ => return fail(SYNTAX),
            }
        }
        if self.destination.is_some() && self.has_details() {
            return fail("a stored result is not compatible with WITHDIST, WITHHASH and WITHCOORD");
        }
        if self.any && self.count.is_none() {
            return fail("the ANY argument requires COUNT argument");
        }
        if self.count.is_some() && !self.any {
            self.descending.get_or_insert(false);
        }
        Ok(())
    }

    fn has_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_coordinates
    }

    /// Keeps the best matches, and returns their size.
    fn select(&self, matches: &mut Vec<Match>) -> usize {
        match self.descending {
            Some(false) => matches.sort_by(|left, right| left.distance.total_cmp(&right.distance)),
            Some(true) => matches.sort_by(|left, right| right.distance.total_cmp(&left.distance)),
            None => {}
        }
        matches.truncate(self.count.unwrap_or(usize::MAX));
        matches.iter().map(|found| found.name.len() + Reply::OVERHEAD).sum()
    }

    fn run(&self, store: &Store, key: &Key) -> Result<Vec<Match>> {
        let (Some(center), Some((shape, unit_m))) = (&self.center, self.shape) else {
            return fail("the search needs FROMMEMBER or FROMLONLAT, and BYRADIUS or BYBOX");
        };
        let center = match center {
            _ if !key.exists() => return Ok(Vec::new()),
            Center::Point(point) => *point,
            Center::Member(name) => {
                position(store, key, name)?.ok_or("could not decode requested zset member")?
            }
        };
        let sql =
            "SELECT name, score FROM stead_redis_members WHERE key_id = ?1 AND score >= ?2 AND score < ?3
            ORDER BY score, name";
        let (mut matches, mut size, mut next_selection) = (Vec::new(), 0, 1 << 16);
        let enough = self.count.filter(|_| self.any).unwrap_or(usize::MAX);
        for scores in shape.cover(center) {
            store.scan(
                sql,
                (key.id, scores.start as f64, scores.end as f64),
                |(name, score): (Vec<u8>, f64)| {
                    let distance_m = shape.locate(center, Point::from_score(score));
                    if let Some(distance_m) = distance_m.filter(|_| matches.len() < enough) {
                        size += name.len() + Reply::OVERHEAD;
                        matches.push(Match { name, score, distance: distance_m / unit_m });
                    }
                    // With COUNT, an area may hold more members than fit in a reply.
                    if size > next_selection {
                        size = self.select(&mut matches);
                        next_selection = next_selection.max(2 * size);
                        check_reply_size(size)?;
                    }
                    Ok(matches.len() < enough)
                },
            )?;
        }
        check_reply_size(self.select(&mut matches)).map(|()| matches)
    }

    fn reply(&self, Match { name, score, distance }: Match) -> Reply {
        if !self.has_details() {
            return name.into();
        }
        let parts = [
            Some(name.into()),
            self.with_distance.then(|| format_distance(distance)),
            self.with_hash.then_some(Reply::Integer(score as i64)),
            self.with_coordinates.then(|| coordinates(Point::from_score(score))),
        ];
        parts.into_iter().flatten().collect()
    }
}

fn search(store: &Store, args: &mut Args) -> Result {
    let mut search = Search { destination: sorted_sets::destination(args)?, ..Search::default() };
    let key = store.get(args.bytes()?, ZSET)?;
    search.parse(args)?;
    let matches = search.run(store, &key)?.into_iter();
    let scored =
        |found: Match| (found.name, if search.stores_distance { found.distance } else { found.score });
    match search.destination {
        Some(destination) => members::save(store, destination, ZSET, matches.map(scored)),
        None => Ok(matches.map(|found| search.reply(found)).collect()),
    }
}
