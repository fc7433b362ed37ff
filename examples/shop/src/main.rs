//! The demo: what goes on, and what is refused, while one of three datacenters is cut off.
#![allow(clippy::print_stdout, reason = "the demo prints its steps")]

use std::fmt::Debug;

use kit::{seconds, until};
use redis_rs::RedisResult;
use shop::Shop;

fn main() -> anyhow::Result<()> {
    println!(
        "Starting three datacenters. Orders have their home in dc1, and names are linearizable.\n"
    );
    let cluster = shop::start()?;
    let at = |node| Shop::at(cluster.redis(node));
    let (mut first, mut second, mut third) = (at(1)?, at(2)?, at(3)?);
    first.restock("lamp", 3)?;
    first.restock("book", 30)?;
    show("dc3: Ann signs up", third.sign_up("ann"));
    show("dc2: somebody else wants that name", second.sign_up("ann"));

    println!("\n--- dc3 is cut off. ---\n");
    cluster.order(&["partition", "1,2", "3"]);
    show("dc3: Ann picks a lamp", third.pick("ann", "lamp"));
    show("dc3: Bob wants one too, but dc3 had one to sell", third.pick("bob", "lamp"));
    show("dc2: Ann picks a book, on another device", second.pick("ann", "book"));
    show("dc2: Bob signs up", second.sign_up("bob"));
    show("dc3: Ann checks out", third.check_out("ann"));

    println!("\n--- The cut heals. ---\n");
    cluster.order(&["heal"]);
    until("the cart merges", seconds(30), || (third.cart("ann").ok()?.len() == 2).then_some(()));
    show("dc3: Ann's cart", third.cart("ann"));
    show("dc3: Ann checks out", third.check_out("ann"));
    show("dc2: the warehouse takes an order", second.next_order());
    show("dc1: so would the warehouse there", first.next_order());
    Ok(())
}

fn show(what: &str, result: RedisResult<impl Debug>) {
    match result {
        Ok(value) => println!("{what}: {value:?}"),
        Err(refusal) => println!("{what}: refused. {}", refusal.detail().unwrap_or_default()),
    }
}
