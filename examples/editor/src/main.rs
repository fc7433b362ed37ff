//! The demo: starts two datacenters, and serves a page with an editor on each, until Ctrl-C.
#![allow(clippy::print_stdout, reason = "the demo prints its address")]

mod request;
mod site;

use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use kit::Up;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use crate::site::Site;

const PORT: u16 = 8080;
const FIRST_TEXT: &str = "Packing list\n\n- binoculars\n- a map\n\nWe leave at dawn.";

fn main() -> anyhow::Result<()> {
    let port = std::env::args().nth(1).map_or(Ok(PORT), |port| port.parse());
    let port = port.context("the only argument is a port, or 0 for any that is free")?;
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(run(port))
}

async fn run(port: u16) -> anyhow::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener =
        listener.with_context(|| format!("cannot listen on {port}: name another port"))?;
    println!("Starting two datacenters ...");
    let flags = ["--nodes", "2", "--dcs", "2", "--dc-latency", "40ms"];
    let cluster = Up::start(&kit::binary()?, &flags);
    // Returning, unlike being killed, deletes the cluster's data.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    write_first_text(&cluster)?;

    let address = listener.local_addr()?;
    println!("The editors are at http://{address}/");
    println!("The dashboard is at http://{}/", cluster.http(1));
    println!("Ctrl-C stops the cluster and deletes its data.");
    let site = Arc::new(Site::new(cluster, address));
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (site, (browser, _)) = (Arc::clone(&site), accepted?);
                // A failure closes the connection, and the page tries again.
                tokio::spawn(async move { site.serve(browser).await });
            }
            _ = interrupt.recv() => return Ok(()),
            _ = terminate.recv() => return Ok(()),
        }
    }
}

fn write_first_text(cluster: &Up) -> anyhow::Result<()> {
    let reply = cluster.client(1).call(&["TEXT.EDIT", site::KEY, "0", "0", FIRST_TEXT])?;
    let reply = kit::text(&reply);
    ensure!(reply == FIRST_TEXT.len().to_string(), "cannot write the first text: {reply}");
    Ok(())
}
