//! Streams status reports to a client as server-sent events.
//!
//! Bound: one event is in flight at a time; a client that does not read it in time is dropped. A
//! slow client misses reports and never delays others.

use std::io;
use std::time::Duration;

use http::{Persistence, Response, Shape};
use serde_json::{Value, json};

use super::Http;
use crate::platform::{Socket, unless};

/// How long writing an event may take.
const EVENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Streams to one watcher until it leaves or the node stops.
pub(super) async fn stream(http: &Http, socket: &Socket, shape: Shape) -> io::Result<()> {
    let is_chunked = shape == Shape::Stream;
    let mut head = Vec::new();
    Response::new(200, "text/event-stream", Vec::new()).encode(
        shape,
        Persistence::Close,
        &mut head,
    );
    http.write_all(socket, &head, EVENT_TIMEOUT).await?;
    let send = async |name: &str, data: &Value| {
        let event = format!("event: {name}\ndata: {data}\n\n");
        let bytes = match is_chunked {
            true => format!("{:x}\r\n{event}\r\n", event.len()),
            false => event,
        };
        http.write_all(socket, bytes.as_bytes(), EVENT_TIMEOUT).await
    };
    let watcher = http.shared.peer_queries.watch();
    send("history", &json!(http.history.describe())).await?;
    // Reports from before a client watched are old, and would show every peer as silent.
    http.shared.gather_reports().await;
    send("cluster", &http.now()).await?;
    while !http.is_closing.get() {
        let changed = unless(watcher.changed(), http.closing());
        match unless(changed, is_gone(socket)).await {
            Some(Some(())) => send("cluster", &http.now()).await?,
            Some(None) => break,
            None => return Ok(()),
        }
    }
    let end = if is_chunked { b"0\r\n\r\n".as_slice() } else { b"" };
    http.write_all(socket, end, EVENT_TIMEOUT).await
}

/// Waits until the client disconnects, and discards its input.
async fn is_gone(socket: &Socket) -> io::Result<()> {
    loop {
        socket.readable().await?;
        match socket.try_read_buf(&mut Vec::new()) {
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
}

impl Http {
    /// The current cluster report, with the latest sample of this node's history.
    fn now(&self) -> Value {
        let mut now = json!(self.shared.describe_cluster());
        now["last"] = self.history.last();
        now
    }
}
