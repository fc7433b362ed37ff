//! Makes the open connections follow each change of the users.

use std::rc::Rc;

use sorted::VecMap;
use tracing::info;

use super::Clients;
use crate::metadata::user_changes::Ending;

/// Closes the connections that each change ends, for ever.
pub(crate) async fn run(clients: Rc<Clients>) {
    let shared = &clients.shared;
    loop {
        let endings = shared.metadata.accounts.next_endings().await;
        let now = shared.now();
        let mut closed_counts = VecMap::<&str, usize>::new();
        for client in clients.connected.borrow().values() {
            let mut state = client.state.borrow_mut();
            if state.session.admit_unasked(client.socket.certified_user()) {
                continue;
            }
            let Some((name, ending)) =
                state.session.user().and_then(|it| endings.get_key_value(it))
            else {
                continue;
            };
            let is_ended = match *ending {
                Ending::All => true,
                Ending::LoggedInAfter(revoked_at) => {
                    let logged_in = state.session.outdated_login();
                    logged_in.is_some_and(|at| now.time.minus(now.instant.since(at)) > revoked_at)
                }
            };
            let is_ended = is_ended && !state.is_killed;
            drop(state);
            if is_ended {
                marks::hit!(revoked_connection_closed);
                client.kill();
                *closed_counts.entry(name).or_default() += 1;
            }
        }
        // Clients may have been waiting for the users.
        shared.inbox.arrived.notify();
        for (name, count) in closed_counts {
            info!(
                event = "access_revoked",
                user = %name,
                count,
                "closed {count} connection(s) of user {name}: its access was revoked"
            );
        }
    }
}
