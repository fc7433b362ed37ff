//! `GEOSEARCH` and `GEORADIUS`: searches around a location.

use api::{ChangeKind, Operation, Order, Outcome, Score, ZsetOperation};
use cells::Keyspace;
use resp::Writer;

use super::hash::{Cell, Point};
use super::shape::Shape;
use super::{parse_point, parse_unit, score_of, write_distance, write_point};
use crate::args::{lowercase, next_arg, next_args, parse_float, parse_integer};
use crate::continuation::{Next, Then};
use crate::families::zsets::ranges::replace;
use crate::keyspec::{Keys, Span};
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::row::{GROW, READ, Row, row};
use crate::step::Step;
use crate::whole_value::KeyRef;

pub(crate) const COMMANDS: &[Row] = &[
    row("geosearch", -7, "6.2.0", "Find the places inside a circle or box")
        .flags(READ)
        .key(&["RO", "access"])
        .run(geosearch),
    row("geosearchstore", -8, "6.2.0", "Keep the places inside a circle or box in another key")
        .flags(GROW)
        .key(&["OW", "update"])
        .keys(Keys::one(2, &["RO", "access"]))
        .run(geosearchstore),
    row("georadius", -6, "3.2.0", "Find the places around a point")
        .flags(GROW)
        .key(&["RO", "access"])
        .keys(Keys { first: 6, span: Span::AfterKeyword("store"), access: &["OW", "update"] })
        .keys(Keys { first: 6, span: Span::AfterKeyword("storedist"), access: &["OW", "update"] })
        .run(|request| around_point(request, Dialect::Radius)),
    row("georadius_ro", -6, "3.2.10", "A read-only variant for GEORADIUS")
        .flags(READ)
        .key(&["RO", "access"])
        .run(|request| around_point(request, Dialect::RadiusReadOnly)),
    row("georadiusbymember", -5, "3.2.0", "Find the places around another one")
        .flags(GROW)
        .key(&["RO", "access"])
        .keys(Keys { first: 5, span: Span::AfterKeyword("store"), access: &["OW", "update"] })
        .keys(Keys { first: 5, span: Span::AfterKeyword("storedist"), access: &["OW", "update"] })
        .run(|request| around_member(request, Dialect::Radius)),
    row("georadiusbymember_ro", -5, "3.2.10", "A read-only variant for GEORADIUSBYMEMBER")
        .flags(READ)
        .key(&["RO", "access"])
        .run(|request| around_member(request, Dialect::RadiusReadOnly)),
];

/// The center of the search.
#[derive(Clone, Debug)]
enum Center {
    At(Point),
    Member(Vec<u8>),
}

/// What is stored as the score of each result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stored {
    Geohashes,
    Distances,
}

/// The command variant, which determines the valid options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dialect {
    Search,
    SearchStore,
    Radius,
    RadiusReadOnly,
}

/// What is returned for each member beside its name.
#[derive(Clone, Copy, Debug, Default)]
struct Details {
    distance: bool,
    hash: bool,
    point: bool,
}

/// A parsed search.
#[derive(Clone, Debug, Default)]
struct Search {
    center: Option<Center>,
    shape: Option<Shape>,
    /// The length of the reply's distance unit, in meters.
    unit: f64,
    order: Option<Order>,
    count: usize,
    is_any: bool,
    keyspace: Keyspace,
    is_radius: bool,
    details: Details,
    target: Option<(Vec<u8>, Stored)>,
}

/// A member that was found.
struct Found {
    member: Vec<u8>,
    score: Score,
    point: Point,
    meters: f64,
}

fn geosearch(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], args) = request.split_args();
    start(request, key, Search::default().parse(args, Dialect::Search, request.args[0])?)
}

fn geosearchstore(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([target, key], args) = request.split_args();
    let target = Some((target.to_vec(), Stored::Geohashes));
    let search = Search { target, ..Search::default() };
    start(request, key, search.parse(args, Dialect::SearchStore, request.args[0])?)
}

fn around_point(request: &Request<'_, '_>, dialect: Dialect) -> Result<Step, Refusal> {
    let ([key, longitude, latitude, radius, unit], args) = request.split_args();
    let center = Some(Center::At(parse_point(longitude, latitude)?));
    let search = Search { center, ..Search::default() }.circle(radius, unit)?;
    start(request, key, search.parse(args, dialect, request.args[0])?)
}

fn around_member(request: &Request<'_, '_>, dialect: Dialect) -> Result<Step, Refusal> {
    let ([key, member, radius, unit], args) = request.split_args();
    let center = Some(Center::Member(member.to_vec()));
    let search = Search { center, ..Search::default() }.circle(radius, unit)?;
    start(request, key, search.parse(args, dialect, request.args[0])?)
}

fn parse_size(
    text: &[u8],
    malformed: &'static str,
    negative: &'static str,
) -> Result<f64, Refusal> {
    let size = parse_float(text).ok_or(Refusal::text(malformed))?;
    if size < 0.0 { Err(Refusal::text(negative)) } else { Ok(size) }
}

impl Search {
    fn circle(mut self, radius: &[u8], unit: &[u8]) -> Result<Self, Refusal> {
        let radius =
            parse_size(radius, "ERR need numeric radius", "ERR radius cannot be negative")?;
        self.unit = parse_unit(unit)?;
        self.shape = Some(Shape::Circle { radius: radius * self.unit });
        Ok(self)
    }

    fn rectangle(mut self, width: &[u8], height: &[u8], unit: &[u8]) -> Result<Self, Refusal> {
        let negative = "ERR height or width cannot be negative";
        let width = parse_size(width, "ERR need numeric width", negative)?;
        let height = parse_size(height, "ERR need numeric height", negative)?;
        self.unit = parse_unit(unit)?;
        self.shape = Some(Shape::Box { width: width * self.unit, height: height * self.unit });
        Ok(self)
    }

    /// Parses the options. Errors repeat the command's `name` as the client wrote it.
    fn parse(mut self, mut args: &[&[u8]], dialect: Dialect, name: &[u8]) -> Result<Self, Refusal> {
        let searches = matches!(dialect, Dialect::Search | Dialect::SearchStore);
        while let Some(word) = args.split_off_first() {
            match lowercase(word).as_slice() {
                b"withdist" => self.details.distance = true,
                b"withhash" => self.details.hash = true,
                b"withcoord" => self.details.point = true,
                b"any" => self.is_any = true,
                b"asc" => self.order = Some(Order::Rising),
                b"desc" => self.order = Some(Order::Falling),
                b"count" => {
                    let count = usize::try_from(parse_integer(next_arg(&mut args)?)?).ok();
                    self.count = count
                        .filter(|count| *count > 0)
                        .ok_or(Refusal::text("ERR COUNT must be > 0"))?;
                }
                b"store" if dialect == Dialect::Radius => {
                    self.target = Some((next_arg(&mut args)?.to_vec(), Stored::Geohashes));
                }
                b"storedist" if dialect == Dialect::Radius => {
                    self.target = Some((next_arg(&mut args)?.to_vec(), Stored::Distances));
                }
                b"storedist" if dialect == Dialect::SearchStore => {
                    self.target = self.target.map(|(key, _)| (key, Stored::Distances));
                }
                b"frommember" if searches && self.center.is_none() => {
                    self.center = Some(Center::Member(next_arg(&mut args)?.to_vec()));
                }
                b"fromlonlat" if searches && self.center.is_none() => {
                    let [longitude, latitude] = next_args(&mut args)?;
                    self.center = Some(Center::At(parse_point(longitude, latitude)?));
                }
                b"byradius" if searches && self.shape.is_none() => {
                    let [radius, unit] = next_args(&mut args)?;
                    self = self.circle(radius, unit)?;
                }
                b"bybox" if searches && self.shape.is_none() => {
                    let [width, height, unit] = next_args(&mut args)?;
                    self = self.rectangle(width, height, unit)?;
                }
                _ => return Err(Refusal::Syntax),
            }
        }
        self.check(dialect, &String::from_utf8_lossy(name))
    }

    fn check(mut self, dialect: Dialect, name: &str) -> Result<Self, Refusal> {
        let Details { distance, hash, point } = self.details;
        if self.target.is_some() && (distance || hash || point) {
            let what = match dialect {
                Dialect::SearchStore => "GEOSEARCHSTORE",
                _ => "STORE option in GEORADIUS",
            };
            return Err(Refusal::owned(format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        if self.center.is_none() {
            return Err(Refusal::owned(format!(
                "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {name}"
            )));
        }
        if self.shape.is_none() {
            return Err(Refusal::owned(format!(
                "ERR exactly one of BYRADIUS and BYBOX can be specified for {name}"
            )));
        }
        if self.is_any && self.count == 0 {
            return Err(Refusal::text("ERR the ANY argument requires COUNT argument"));
        }
        if self.count > 0 && self.order.is_none() && !self.is_any {
            // `COUNT` without `ANY` returns the nearest members.
            self.order = Some(Order::Rising);
        }
        Ok(Self { is_radius: dialect == Dialect::Radius, ..self })
    }

    /// Reads the cells around the center, then returns or stores the members within the shape.
    fn around(self, key: Vec<u8>, center: Point) -> Result<Next, Refusal> {
        let shape = self.shape.ok_or_else(unexpected_outcome)?;
        let ranges = shape.ranges(center).into_iter();
        let ranges = ranges.map(|(first, last)| Ok((score_of(first)?, score_of(last)?)));
        let ranges = ranges.collect::<Result<Vec<_>, Refusal>>()?;
        let then = Then::next(move |outcomes, writer| {
            let [Outcome::Scored(members)] = outcomes else { return Err(unexpected_outcome()) };
            self.finish(self.select(members, shape, center), writer)
        });
        Ok(Next::one(key, Operation::Zset(ZsetOperation::Ranges { ranges }), then))
    }

    fn select(&self, members: &[(Vec<u8>, Score)], shape: Shape, center: Point) -> Vec<Found> {
        let within = members.iter().filter_map(|(member, score)| {
            let point = Cell::of_score(score.get()).point();
            let meters = shape.distance(center, point)?;
            Some(Found { member: member.clone(), score: *score, point, meters })
        });
        let limit = if self.count == 0 { usize::MAX } else { self.count };
        let mut found: Vec<Found> =
            within.take(if self.is_any { limit } else { usize::MAX }).collect();
        match self.order {
            Some(Order::Rising) => found.sort_by(|a, b| a.meters.total_cmp(&b.meters)),
            Some(Order::Falling) => found.sort_by(|a, b| b.meters.total_cmp(&a.meters)),
            None => {}
        }
        found.truncate(limit);
        found
    }

    /// Replies with the members, or stores them.
    fn finish(&self, found: Vec<Found>, writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        let Some((target, stored)) = &self.target else {
            self.write(&found, writer);
            return Ok(Next::Answered);
        };
        let member = |found: Found| {
            let score = match stored {
                Stored::Geohashes => Some(found.score),
                Stored::Distances => Score::new(found.meters / self.unit),
            };
            Ok((score.ok_or_else(unexpected_outcome)?, found.member))
        };
        let members = found.into_iter().map(member).collect::<Result<Vec<_>, Refusal>>()?;
        let name =
            if self.is_radius { ChangeKind::GeoRadiusStore } else { ChangeKind::GeoSearchStore };
        Ok(replace(KeyRef { keyspace: self.keyspace, key: target.clone() }, name, members))
    }

    fn write(&self, found: &[Found], writer: &mut Writer<'_>) {
        let Details { distance, hash, point } = self.details;
        let items = 1 + usize::from(distance) + usize::from(hash) + usize::from(point);
        writer.array(found.len());
        for one in found {
            if items > 1 {
                writer.array(items);
            }
            writer.bulk(&one.member);
            if distance {
                write_distance(one.meters, self.unit, writer);
            }
            if hash {
                writer.count(Cell::of_score(one.score.get()).bits());
            }
            if point {
                write_point(one.point, writer);
            }
        }
    }
}

fn start(request: &Request<'_, '_>, key: &[u8], search: Search) -> Result<Step, Refusal> {
    let search = Search { keyspace: request.session.keyspace(), ..search };
    let key = key.to_vec();
    match search.center.clone() {
        None => Err(Refusal::Syntax),
        Some(Center::At(center)) => request.start(search.around(key, center)?),
        Some(Center::Member(member)) => {
            let scores = Operation::Zset(ZsetOperation::Scores { members: vec![member] });
            let operations = vec![(key.clone(), Operation::Exists), (key.clone(), scores)];
            let then = Then::next(move |outcomes, writer| match outcomes {
                [Outcome::Integer(0), _] => search.finish(Vec::new(), writer),
                [_, Outcome::Scores(scores)] => {
                    let text = "ERR could not decode requested zset member";
                    let score = scores.first().copied().flatten().ok_or(Refusal::text(text))?;
                    search.around(key, Cell::of_score(score.get()).point())
                }
                _ => Err(unexpected_outcome()),
            });
            request.run_round(operations, then)
        }
    }
}
