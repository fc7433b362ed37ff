//! An HTTP port of a process that is no node, with the sockets, TLS and limits of a node's.

use std::io;
use std::rc::Rc;

use host::platform::Platform;
use host::{HttpService, accept_http};
use tokio::net::TcpListener;
use tokio::task::LocalSet;

use crate::net::open_files::Connections;
use crate::net::{self, client};
use crate::system;
use crate::tls::ServerTls;

/// Starts the one thread that serves all connections of a port, until the process ends. `open` runs
/// there, inside a Tokio runtime, and is told how many connections the limit of open files allows.
///
/// # Errors
/// The operating system refuses the thread or its runtime.
pub fn start_http_thread<S: HttpService>(
    listener: std::net::TcpListener,
    tls: Option<ServerTls>,
    open: impl FnOnce(Rc<dyn Platform>, usize) -> S + Send + 'static,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    listener.set_nonblocking(true)?;
    let listener = {
        let _in_runtime = runtime.enter();
        TcpListener::from_std(listener)?
    };
    let count_max = Connections::claim_for(0).http;
    let accept = async move || {
        let service = Rc::new(open(system::platform(), count_max));
        loop {
            let (tcp, address) = net::accept(&listener, "a client").await;
            // It fails if the client has already disconnected.
            if let Ok(stream) = client::open(tcp, address, tls.as_ref().map(ServerTls::config)) {
                accept_http(&service, stream);
            }
        }
    };
    std::thread::Builder::new().name("http".into()).spawn(move || {
        // A task like the connections, so that those that it evicts close before it accepts more.
        let tasks = LocalSet::new();
        tasks.spawn_local(accept());
        runtime.block_on(tasks);
    })?;
    Ok(())
}
