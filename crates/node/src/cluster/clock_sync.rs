//! Reads the clocks of other nodes with one round trip, half of which counts as the delay.

use causality::{Instant, NodeId};
use wire::ControlMessage;

use super::absences::forget_absences;
use super::incarnations::{check_horizons, check_write_times, detect_twin};
use crate::context::Context;
use crate::notice::Notice;
use crate::time::cluster_clock::{ClockAgreement, Reading, Trust};
use crate::time::notice::ClockNotice;

/// How often clocks are read once they agree.
const READ_EVERY_MS: u64 = 5_000;

/// A peer's clock readings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeerClock {
    /// When the request was sent.
    pub(crate) sent_at: Instant,
    pub(crate) time: u64,
    pub(crate) wall: u64,
    pub(crate) trust: u32,
}

/// Compares clocks with the other members, and reads theirs again when that is due.
pub(crate) fn sync_time(cx: &mut Context) {
    agree_on_time(cx);
    if cx.now < cx.clock.next_reading && cx.clock.is_certain() {
        return;
    }
    cx.clock.next_reading = cx.now.plus(READ_EVERY_MS);
    for peer in cx.topology.time_sources().to_vec() {
        request_time(cx, peer);
    }
}

pub(crate) fn request_time(cx: &mut Context, peer: NodeId) {
    cx.send(peer, ControlMessage::TimeRequest { sent_at: cx.now.0 }.into());
}

pub(crate) fn on_time_request(cx: &mut Context, from: NodeId, sent_at: u64) {
    let time = cx.time().0;
    let wall = time.saturating_add_signed(cx.clock.wall_ahead_ms());
    let control =
        ControlMessage::TimeResponse { sent_at, time, wall, trust: cx.clock.trust() as u32 };
    cx.send(from, control.into());
}

pub(crate) fn on_time_response(cx: &mut Context, from: NodeId, reported: PeerClock) {
    if reported.sent_at > cx.now {
        // It answers a request from before a reboot, so its round trip is unknown.
        return;
    }
    let arrived = cx.now.minus(cx.waited_ms);
    let error_ms = arrived.since(reported.sent_at) / 2;
    let trust = match reported.trust {
        0 => Trust::Own,
        1 => Trust::Doubted,
        _ => Trust::Agreed,
    };
    let read = arrived.minus(error_ms);
    let distance = |time: u64| {
        let [time, read] = [time, read.0].map(|one| i64::try_from(one).unwrap_or(i64::MAX));
        time.saturating_sub(read)
    };
    let (time, wall) = (distance(reported.time), distance(reported.wall));
    cx.clock.read(from, Reading { at: arrived, error_ms, time, wall, trust });
    if !cx.clock.is_certain() {
        agree_on_time(cx);
    }
}

fn agree_on_time(cx: &mut Context) {
    let sources = cx.topology.time_sources();
    let near = Vec::from_iter(sources.iter().copied().filter(|node| cx.topology.is_near(*node)));
    if let Some(by_ms) = cx.clock.agree(cx.now, sources, &near) {
        cx.out.notices.push(Notice::Clock(ClockNotice::Moved { by_ms }));
        marks::hit!(cluster_time_stepped);
        cx.forget_times();
        forget_absences(cx);
        cx.count_doubted_writes(by_ms);
    }
    cx.out.saved_time = cx.clock.take_unsaved().or(cx.out.saved_time);
    detect_twin(cx);
    check_write_times(cx);
    check_horizons(cx);
    let agreement = cx.clock.status().agreement;
    let has_changed =
        std::mem::discriminant(&agreement) != std::mem::discriminant(&cx.clock.reported);
    // `Unknown` means that too few peers are reachable, which is reported elsewhere.
    if has_changed && agreement != ClockAgreement::Unknown {
        cx.clock.reported = agreement;
        cx.out.notices.push(Notice::Clock(ClockNotice::AgreementChanged(agreement)));
    }
}
