//! Geo commands: sorted set members whose scores encode coordinates.

mod hash;
pub(crate) mod search;
mod shape;

use api::{Comparison, Counted, Operation, Outcome, Score, ScoreRule, ZsetOperation};
use resp::Writer;

use crate::args::{Conditions, is_keyword, keyword, owned, parse_float};
use crate::continuation::Then;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, READ, Row, row};
use crate::step::Step;
use hash::{Cell, LATITUDE_MAX, LONGITUDE_MAX, Point, STEP_MAX};

pub(crate) const COMMANDS: &[Row] = &[
    row(
        "geoadd",
        -5,
        "3.2.0",
        "Add one or more geospatial items in the geospatial index represented using a sorted set",
    )
    .flags(GROW)
    .key(&["RW", "update"])
    .run(geoadd),
    row("geopos", -2, "3.2.0", "Returns longitude and latitude of members of a geospatial index")
        .flags(READ)
        .key(&["RO", "access"])
        .run(geopos),
    row("geodist", -4, "3.2.0", "Returns the distance between two members of a geospatial index")
        .flags(READ)
        .key(&["RO", "access"])
        .run(geodist),
    row(
        "geohash",
        -2,
        "3.2.0",
        "Returns members of a geospatial index as standard geohash strings",
    )
    .flags(READ)
    .key(&["RO", "access"])
    .run(|request| describe(request, |point, writer| writer.optional(point.map(hash::text)))),
];

/// Parses and validates coordinates.
fn parse_point(longitude: &[u8], latitude: &[u8]) -> Result<Point, Refusal> {
    let number =
        |text: &[u8]| parse_float(text).ok_or(Refusal::text("ERR value is not a valid float"));
    let (longitude, latitude) = (number(longitude)?, number(latitude)?);
    if longitude.abs() > LONGITUDE_MAX || latitude.abs() > LATITUDE_MAX {
        let text = format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}");
        return Err(Refusal::owned(text));
    }
    Ok(Point { longitude, latitude })
}

/// Parses a unit into its length in meters.
fn parse_unit(text: &[u8]) -> Result<f64, Refusal> {
    let meters = keyword(text, &[("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)]);
    meters.ok_or(Refusal::text("ERR unsupported unit provided. please use M, KM, FT, MI"))
}

/// Converts a 52-bit geohash to a score, without loss.
fn score_of(bits: u64) -> Result<Score, Refusal> {
    #[expect(clippy::cast_precision_loss, reason = "52 bits fit")]
    Score::new(bits as f64).ok_or_else(unexpected_outcome)
}

fn geoadd(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], mut args) = request.split_args();
    let (mut conditions, mut counted) = (Conditions::default(), Counted::New);
    while let [word, later @ ..] = args {
        match () {
            () if is_keyword(word, "nx") => conditions.nx = true,
            () if is_keyword(word, "xx") => conditions.xx = true,
            () if is_keyword(word, "ch") => counted = Counted::Changed,
            () => break,
        }
        args = later;
    }
    let (points, []) = args.as_chunks::<3>() else { return Err(Refusal::Syntax) };
    if conditions.nx && conditions.xx {
        return Err(Refusal::Syntax);
    }
    let member = |[longitude, latitude, member]: &[&[u8]; 3]| {
        let cell = Cell::of(parse_point(longitude, latitude)?, STEP_MAX);
        Ok((score_of(cell.bits())?, member.to_vec()))
    };
    let members = points.iter().map(member).collect::<Result<Vec<_>, Refusal>>()?;
    let rule = ScoreRule { presence: conditions.presence(), comparison: Comparison::Any };
    let operation = Operation::Zset(ZsetOperation::Add { members, rule, counted });
    request.call(key, operation, ReplyShape::Integer)
}

/// Reads the coordinates of members, and replies with `write`.
fn read_points(
    request: &Request<'_, '_>,
    members: &[&[u8]],
    write: impl FnOnce(&[Option<Point>], &mut Writer<'_>) + 'static,
) -> Result<Step, Refusal> {
    let then = Then::write(|outcomes, writer| {
        let [Outcome::Scores(scores)] = outcomes else { return Err(unexpected_outcome()) };
        let point = |score: &Option<Score>| score.map(|score| Cell::of_score(score.get()).point());
        write(&scores.iter().map(point).collect::<Vec<_>>(), writer);
        Ok(())
    });
    let operation = Operation::Zset(ZsetOperation::Scores { members: owned(members) });
    request.call(request.first_arg(), operation, then)
}

/// Replies with an array in which `write` describes each member.
fn describe(
    request: &mut Request<'_, '_>,
    write: fn(Option<Point>, &mut Writer<'_>),
) -> Result<Step, Refusal> {
    let ([_], members) = request.split_args();
    if members.is_empty() {
        request.writer.array(0);
        return Ok(Step::Reply);
    }
    read_points(request, members, move |points, writer| {
        writer.array(points.len());
        points.iter().for_each(|point| write(*point, writer));
    })
}

fn geopos(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    describe(request, |point, writer| match point {
        Some(point) => write_point(point, writer),
        None => writer.null_array(),
    })
}

fn write_point(point: Point, writer: &mut Writer<'_>) {
    writer.array(2);
    writer.double(point.longitude);
    writer.double(point.latitude);
}

fn write_distance(meters: f64, unit: f64, writer: &mut Writer<'_>) {
    writer.bulk(format!("{:.4}", meters / unit).as_bytes());
}

fn geodist(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let unit = match request.args {
        [_, _, _, _] => 1.0,
        [_, _, _, _, unit] => parse_unit(unit)?,
        _ => return Err(Refusal::Syntax),
    };
    read_points(request, &request.args[2..4], move |points, writer| match *points {
        [Some(from), Some(to)] => write_distance(hash::distance(from, to), unit, writer),
        _ => writer.null(),
    })
}
