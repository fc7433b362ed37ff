//! Streams status reports to a client as server-sent events.
//!
//! Bound: one event is in flight at a time; a client that does not read it in time is dropped. A
//! slow client misses reports and never delays others.

use std::io;
use std::pin::pin;
use std::time::Duration;

use futures_lite::FutureExt as _;
use serde_json::{Value, json};

use super::Http;
use super::access::Admitted;
use super::port::EventWriter;
use crate::platform::{Socket, unless};

/// How long writing an event may take.
const EVENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Streams to one watcher until it leaves, its user loses anything, or the node stops.
pub(super) async fn stream(
    http: &Http,
    events: &EventWriter<'_>,
    admitted: Admitted,
) -> io::Result<()> {
    let send = async |name: &str, data: &Value| {
        events.send(format!("event: {name}\ndata: {data}\n\n").as_bytes(), EVENT_TIMEOUT).await
    };
    // It ends only the waits between events, so that the response ends properly.
    let mut revoked = pin!(async {
        http.revocation(admitted).await;
        None
    });
    let watcher = http.shared.peer_queries.watch();
    send("history", &json!(http.history.describe())).await?;
    // Reports from before a client watched are old, and would show every peer as silent.
    let gathered = async {
        http.shared.gather_reports().await;
        Some(())
    };
    let mut is_due = revoked.as_mut().or(gathered).await.is_some();
    while is_due {
        send("cluster", &http.now()).await?;
        let changed = unless(watcher.changed(), http.port.closing());
        let changed = async { unless(changed, is_gone(events.socket)).await.flatten() };
        is_due = !http.port.is_closing.get() && revoked.as_mut().or(changed).await.is_some();
    }
    Ok(())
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
