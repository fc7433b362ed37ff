//! New certificates without a restart: their files are polled while the node runs.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use crate::clock;
use crate::log::Log;
use crate::tls::Tls;

/// How often the files are polled.
const INTERVAL: Duration = Duration::from_secs(10);

/// Reloads changed certificates, for ever.
pub(crate) async fn run(tls: Rc<Tls>, log: Log) {
    let mut last_error = String::new();
    loop {
        sleep(INTERVAL).await;
        match tls.renew(clock::wall().0 / 1000) {
            Ok(false) => {}
            Ok(true) => log.info("certificates were read again; new connections use them"),
            Err(error) => {
                let text = error.to_string();
                if text != last_error {
                    log.warn(format_args!("the old certificates stay in use: {text}"));
                    last_error = text;
                }
            }
        }
    }
}
