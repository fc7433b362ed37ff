//! Geo commands: sorted set members whose scores encode coordinates.

mod hash;
pub(crate) mod search;
mod shape;

use api::{Comparison, Counted, Operation, Outcome, Presence, Score, ScoreRule, ZsetOperation};
use resp::Writer;

use crate::Step;
use crate::args::{is_keyword, owned, parse_float};
use crate::command::{Command, GROW, READ, row};
use crate::continuation::Then;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::Request;
use hash::{Cell, LATITUDE_MAX, LONGITUDE_MAX, Point, STEP_MAX};

pub(crate) const COMMANDS: &[Command] = &[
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
    .run(geohash),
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
    match () {
        () if is_keyword(text, "m") => Ok(1.0),
        () if is_keyword(text, "km") => Ok(1000.0),
        () if is_keyword(text, "ft") => Ok(0.3048),
        () if is_keyword(text, "mi") => Ok(1609.34),
        () => Err(Refusal::text("ERR unsupported unit provided. please use M, KM, FT, MI")),
    }
}

/// Converts a 52-bit geohash to a score, without loss.
fn score_of(bits: u64) -> Result<Score, Refusal> {
    #[expect(clippy::cast_precision_loss, reason = "52 bits fit")]
    Score::new(bits as f64).ok_or_else(unexpected_outcome)
}

fn geoadd(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], args) = request.split_args();
    let (mut args, mut counted) = (args, Counted::New);
    let (mut has_nx, mut has_xx) = (false, false);
    while let [word, rest @ ..] = args {
        match () {
            () if is_keyword(word, "nx") => has_nx = true,
            () if is_keyword(word, "xx") => has_xx = true,
            () if is_keyword(word, "ch") => counted = Counted::Changed,
            () => break,
        }
        args = rest;
    }
    let (points, []) = args.as_chunks::<3>() else {
        return Err(Refusal::Syntax);
    };
    if has_nx && has_xx {
        return Err(Refusal::Syntax);
    }
    let presence = match (has_nx, has_xx) {
        (true, _) => Presence::Absent,
        (_, true) => Presence::Present,
        _ => Presence::Any,
    };
    let member = |[longitude, latitude, member]: &[&[u8]; 3]| {
        let cell = Cell::of(parse_point(longitude, latitude)?, STEP_MAX);
        Ok((score_of(cell.bits())?, member.to_vec()))
    };
    let members = points.iter().map(member).collect::<Result<Vec<_>, Refusal>>()?;
    let rule = ScoreRule { presence, comparison: Comparison::Any };
    let operation = Operation::Zset(ZsetOperation::Add { members, rule, counted });
    request.call(key, operation, ReplyShape::Integer)
}

/// Reads the scores of members.
fn call(
    request: &Request<'_, '_>,
    key: &[u8],
    members: &[&[u8]],
    then: Then,
) -> Result<Step, Refusal> {
    request.call(key, Operation::Zset(ZsetOperation::Scores { members: owned(members) }), then)
}

fn points(outcomes: &[Outcome]) -> Result<Vec<Option<Point>>, Refusal> {
    let [Outcome::Scores(scores)] = outcomes else { return Err(unexpected_outcome()) };
    let point = |score: &Option<Score>| score.map(|score| Cell::of_score(score.get()).point());
    Ok(scores.iter().map(point).collect())
}

fn geopos(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], members) = request.split_args();
    let write = |outcomes: &[Outcome], writer: &mut Writer<'_>| {
        let points = points(outcomes)?;
        writer.array(points.len());
        for point in points {
            match point {
                Some(point) => write_point(point, writer),
                None => writer.null_array(),
            }
        }
        Ok(())
    };
    if members.is_empty() {
        request.writer.array(0);
        return Ok(Step::Reply);
    }
    call(request, key, members, Then::write(write))
}

/// Writes coordinates with up to 17 decimals, as Redis does.
fn write_point(point: Point, writer: &mut Writer<'_>) {
    writer.array(2);
    for value in [point.longitude, point.latitude] {
        let text = format!("{value:.17}");
        let text = text.trim_end_matches('0').trim_end_matches('.');
        match writer.protocol() {
            resp::Protocol::Resp2 => writer.bulk(text.as_bytes()),
            resp::Protocol::Resp3 => writer.raw(format!(",{text}\r\n").as_bytes()),
        }
    }
}

fn write_distance(meters: f64, unit: f64, writer: &mut Writer<'_>) {
    writer.bulk(format!("{:.4}", meters / unit).as_bytes());
}

fn geodist(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (key, members, unit) = match request.args {
        [_, key, left, right] => (key, [*left, *right], 1.0),
        [_, key, left, right, unit] => (key, [*left, *right], parse_unit(unit)?),
        _ => return Err(Refusal::Syntax),
    };
    let write = move |outcomes: &[Outcome], writer: &mut Writer<'_>| {
        match points(outcomes)?[..] {
            [Some(left), Some(right)] => {
                write_distance(hash::distance(left, right), unit, writer);
            }
            _ => writer.null(),
        }
        Ok(())
    };
    call(request, key, &members, Then::write(write))
}

fn geohash(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], members) = request.split_args();
    let write = |outcomes: &[Outcome], writer: &mut Writer<'_>| {
        let points = points(outcomes)?;
        writer.array(points.len());
        points.into_iter().for_each(|point| writer.optional(point.map(hash::text)));
        Ok(())
    };
    if members.is_empty() {
        request.writer.array(0);
        return Ok(Step::Reply);
    }
    call(request, key, members, Then::write(write))
}
