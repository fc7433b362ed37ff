//! The shop's promises, with customers and warehouses in three datacenters, through a cut.

#![expect(clippy::unwrap_used, reason = "a test reports and stops")]

use std::collections::{BTreeMap, BTreeSet};

use kit::{seconds, until};
use shop::{Order, Shop};

const LAMPS_COUNT: usize = 12;

/// Runs something in each datacenter at the same time.
fn everywhere<T: Send>(shops: &mut [Shop], act: impl Fn(usize, &mut Shop) -> T + Sync) -> Vec<T> {
    std::thread::scope(|scope| {
        let spawn = |(at, shop)| {
            let act = &act;
            scope.spawn(move || act(at, shop))
        };
        let threads: Vec<_> = shops.iter_mut().enumerate().map(spawn).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// Sells lamps to new customers until that is refused; returns their names.
fn sell(at: usize, shop: &mut Shop, round: &str) -> Vec<String> {
    let names = (0..).map(|number| format!("{round}{at}.{number}"));
    names.take_while(|name| shop.pick(name, "lamp") == Ok(true)).collect()
}

#[test]
fn names_are_unique_carts_merge_stock_holds_and_each_order_is_shipped_once() {
    let cluster = shop::start().unwrap();
    let mut shops = [1, 2, 3].map(|node| Shop::at(cluster.redis(node)).unwrap());
    shops[0].restock("lamp", LAMPS_COUNT as u64).unwrap();
    let items = ["book", "pen", "cup"];
    items.iter().for_each(|item| shops[0].restock(item, 30).unwrap());
    for number in 0..20 {
        let taken = everywhere(&mut shops, |_, shop| shop.sign_up(&format!("n{number}")).unwrap());
        assert_eq!(taken.iter().filter(|is_taken| **is_taken).count(), 1, "{taken:?}");
    }

    cluster.order(&["partition", "1,2", "3"]);
    until("dc3 refuses", seconds(30), || {
        shops[2].sign_up("n0").is_err_and(|error| error.code() == Some("TRYAGAIN")).then_some(())
    });
    assert!(shops[2].sign_up("late").is_err() && shops[1].sign_up("late").unwrap());
    assert_eq!(
        everywhere(&mut shops, |at, shop| shop.pick("ann", items[at])),
        [const { Ok(true) }; 3]
    );
    let sold = everywhere(&mut shops, |at, shop| sell(at, shop, "cut"));
    assert_eq!(sold[2].len(), LAMPS_COUNT / 3, "dc3 sells its share");
    assert!(shops[2].check_out(&sold[2][0]).is_err());

    cluster.order(&["heal"]);
    for shop in &mut shops {
        until("the cart merges", seconds(30), || (shop.cart("ann").ok()?.len() == 3).then_some(()));
        until("the home is back", seconds(30), || {
            (shop.sign_up("late") == Ok(false) && shop.next_order() == Ok(None)).then_some(())
        });
    }
    let orders = everywhere(&mut shops, |at, shop| {
        let customers = [sold[at].clone(), sell(at, shop, "healed")].concat();
        let mut order = |name: &String| (shop.check_out(name).unwrap(), shop.next_order().unwrap());
        customers.iter().map(&mut order).collect::<Vec<_>>()
    });
    let (placed, shipped): (Vec<_>, Vec<_>) = orders.into_iter().flatten().unzip();
    assert_eq!(placed.len(), LAMPS_COUNT);
    let by_number = |orders: Vec<Order>| -> BTreeMap<isize, BTreeSet<String>> {
        orders.into_iter().map(|order| (order.number, order.items)).collect()
    };
    let (placed, shipped) = (by_number(placed), by_number(shipped.into_iter().flatten().collect()));
    assert!(placed.len() == LAMPS_COUNT && placed.values().all(|items| items.contains("lamp")));
    assert_eq!(shipped, placed);
}
