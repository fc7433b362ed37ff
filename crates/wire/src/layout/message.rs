//! The number of each kind of message, and its body: its fields, in the order of the table.
//!
//! Invariant: a number never means anything else, so that traces and captures of any release can be
//! read. Opaque bytes, where there are any, come last: they end with the body.

use codec::{Coded, DecodeError};

use super::{BodyReader, BodyWriter, Layout, fields, variants};
use crate::clients::ClientMessage;
use crate::message::Message;
use crate::stream::{Credit, LogPage, Payload, ShardQuery, StreamFrame, StreamId, Subscription};
use crate::unit::{ShardDot, ShardOps, Unit};

/// Defines [`Kind`], and lays each message out as the listed fields.
macro_rules! messages {
    ($($number:literal => $kind:ident $(($only:ident))? $({ $($field:ident),+ })?,)+) => {
        numbered! {
            /// The number of a message's layout in a frame. Never reuse one.
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
            #[expect(missing_docs, reason = "each is described by the message of the same name")]
            pub enum Kind { $($kind = $number,)+ }
        }

        impl Message {
            /// Returns the kind.
            #[must_use]
            pub const fn kind(&self) -> Kind {
                match self {
                    $(Self::$kind { .. } => Kind::$kind,)+
                }
            }

            pub(crate) fn write_body(&self, writer: &mut BodyWriter<'_>) {
                match self {
                    $(Self::$kind $(($only))? $({ $($field),+ })? => {
                        $($only.write(writer);)?
                        $($($field.write(writer);)+)?
                    })+
                }
            }

            pub(crate) fn read_body(
                kind: Kind,
                reader: &mut BodyReader<'_, '_>,
            ) -> Result<Self, DecodeError> {
                match kind {
                    $(Kind::$kind => {
                        $(let $only = Layout::read(reader)?;)?
                        $($(let $field = Layout::read(reader)?;)+)?
                        Ok(Self::$kind $(($only))? $({ $($field),+ })?)
                    })+
                }
            }
        }
    };
}

messages! {
    1 => Hello(hello),
    2 => Refused { request, reason, text },
    3 => Gossip(bytes),
    4 => Forward { request, user, bytes },
    5 => Forwarded { request, bytes },
    7 => Acknowledged { shard, request, outcome },
    8 => RootDigest { now, root, is_ordered },
    9 => ShardDigests { now, shards },
    10 => OpsRequest { shard, request, query },
    11 => OpsResponse { shard, request, response },
    12 => SnapshotRequest { shard, request },
    13 => SnapshotOpened { shard, request, session, state },
    14 => CellsRequest { shard, request, query },
    15 => Page { shard, session, number, is_last, rows },
    16 => SnapshotClosed { shard, session, is_damaged },
    17 => TreeRequest { shard, request, query },
    18 => TreeResponse { shard, request, response },
    19 => Summary { shard, request, summary },
    20 => Reinstate { shard, request, reinstate },
    21 => Sealing { shard, request, sealing },
    22 => Hints { shard, request, target, ops },
    23 => StatusRequest { request, bytes },
    24 => StatusResponse { request, bytes },
    25 => SummaryResponse { shard, request, comparison },
    26 => VersionList { shard, request, list },
    27 => ReinstateRequest { shard, request, versions },
    28 => KeyOpsRequest { shard, request, repair, timeout_ms, keys, query },
    31 => Primaries(bytes),
    33 => Clients(message),
    34 => Taken { request },
    36 => Piece { transaction, count, part },
    37 => Receipts(bytes),
    38 => Inquiry(bytes),
    39 => Heartbeat(bytes),
    40 => Busy,
    41 => PageRequest { shard, session, number, omitted },
    42 => SnapshotRefused { shard, session },
    43 => Unit(unit),
    46 => Proposal { series, parts, step },
    47 => Held(bytes),
    48 => HashesRequest { shard, session, number },
    49 => PageHashes { shard, session, number, hashes },
    50 => FarSync { shard, state },
    52 => Subscribe(subscription),
    53 => Frame(frame),
    54 => Credit(credit),
    55 => Invitation(shards),
    56 => FarBacklog { stream, has_all },
    57 => Applied(lasts),
}

fields!(Unit { origin, path, parts });
fields!(ShardOps { shard, request, after, ops } at least 4);
fields!(ShardDot { shard, dot } at least 3);
fields!(ShardQuery { shard, query } at least 6);
fields!(LogPage { end, unordered_at, truncated, parts });
fields!(StreamId { shard, kind, request });
fields!(Subscription { stream, last_shard, skip, shards });
fields!(StreamFrame { stream, number, receipt, payload });
fields!(Credit { stream, arrived_count, taken_count, receipt, arrived_ms, demand });
variants!(Payload {
    0 => Unit(unit),
    1 => Page(page),
    2 => Chunk(bytes),
    3 => Probe,
    4 => Unknown,
    5 => SealedNeeded,
});

impl Layout for Box<StreamFrame> {
    fn write(&self, writer: &mut BodyWriter<'_>) {
        StreamFrame::write(self, writer);
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        StreamFrame::read(reader).map(Self::new)
    }
}

impl Layout for ClientMessage {
    fn write(&self, writer: &mut BodyWriter<'_>) {
        writer.fixed(&self.to_bytes());
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        Self::from_bytes(reader.bytes.take(reader.bytes.rest().len())?)
    }
}
