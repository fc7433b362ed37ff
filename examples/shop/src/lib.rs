//! A shop on three datacenters. Each of its parts has the weakest consistency that is right for it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use kit::Up;
use redis_rs::{Client, Connection, RedisResult, TypedCommands as _, cmd};

/// Carts, stock and the contents of orders: every datacenter writes, and the writes merge.
const MERGING: u8 = 0;

/// Order numbers and the queue of orders: one order, kept by a home.
const ORDERED: u8 = 1;

/// User names: decided by a majority of the datacenters, whichever is lost.
const AGREED: u8 = 2;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Starts one node in each of three datacenters, and chooses the kind of each keyspace.
///
/// # Errors
/// `starling` cannot be built, or refuses a choice.
pub fn start() -> anyhow::Result<Up> {
    let cluster = Up::start(&kit::binary()?, &["--nodes", "3", "--dcs", "3"]);
    let mut operator = connect(cluster.redis(1), MERGING)?;
    let home = ["KEYSPACE", &format!("db{ORDERED}"), "HOME", "dc1", "AWAY", "refuse"];
    cmd("STARLING").arg(&home).exec(&mut operator)?;
    let majority = ["KEYSPACE", &format!("db{AGREED}"), "LINEARIZABLE", "all"];
    cmd("STARLING").arg(&majority).exec(&mut operator)?;
    Ok(cluster)
}

fn connect(node: SocketAddr, database: u8) -> RedisResult<Connection> {
    let connection = Client::open(format!("redis://{node}/{database}"))?.get_connection()?;
    connection.set_read_timeout(Some(TIMEOUT))?;
    Ok(connection)
}

/// The shop's server in one datacenter.
pub struct Shop {
    merging: Connection,
    ordered: Connection,
    agreed: Connection,
}

/// An order as the warehouse gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// No two orders have the same.
    pub number: isize,
    /// What was in the cart.
    pub items: BTreeSet<String>,
}

#[expect(clippy::missing_errors_doc, reason = "each returns the error of the database")]
impl Shop {
    /// Connects to a node.
    pub fn at(node: SocketAddr) -> RedisResult<Self> {
        Ok(Self {
            merging: connect(node, MERGING)?,
            ordered: connect(node, ORDERED)?,
            agreed: connect(node, AGREED)?,
        })
    }

    /// Takes a user name; false if it is taken. Refused without a majority.
    pub fn sign_up(&mut self, name: &str) -> RedisResult<bool> {
        self.agreed.set_nx(format!("user:{name}"), "")
    }

    /// Adds to the stock of an item. The datacenters share the rights to sell it.
    pub fn restock(&mut self, item: &str, count: u64) -> RedisResult<()> {
        let key = format!("stock:{item}");
        cmd("BOUNDED.ADD").arg(&key).arg(count).exec(&mut self.merging)?;
        cmd("BOUNDED.BALANCE").arg(&key).exec(&mut self.merging)
    }

    /// Reserves one item and puts it into a cart; false if it is sold out. Works in a cut, until
    /// this datacenter has sold its share.
    pub fn pick(&mut self, name: &str, item: &str) -> RedisResult<bool> {
        let take = cmd("BOUNDED.TAKE").arg(format!("stock:{item}")).arg(1).query(&mut self.merging);
        let is_taken: bool = take?;
        if is_taken {
            self.merging.sadd(format!("cart:{name}"), item)?;
        }
        Ok(is_taken)
    }

    /// What a cart holds, as far as this datacenter knows.
    pub fn cart(&mut self, name: &str) -> RedisResult<BTreeSet<String>> {
        Ok(self.merging.smembers(format!("cart:{name}"))?.into_iter().collect())
    }

    /// Turns a cart into an order, and queues that. Refused while the home is out of reach.
    pub fn check_out(&mut self, name: &str) -> RedisResult<Order> {
        let number = self.ordered.incr("orders:last", 1)?;
        let items = self.cart(name)?;
        for item in &items {
            // What another datacenter puts into the cart meanwhile stays there.
            self.merging.smove(format!("cart:{name}"), format!("order:{number}"), item)?;
        }
        self.ordered.rpush("orders", number)?;
        Ok(Order { number, items })
    }

    /// Takes the next order for the warehouse. No other datacenter gets it, and its items are here:
    /// they were written before it was queued.
    pub fn next_order(&mut self) -> RedisResult<Option<Order>> {
        let Some(number) = self.ordered.lpop::<Option<isize>, _>("orders", None)? else {
            return Ok(None);
        };
        let items = self.merging.smembers(format!("order:{number}"))?.into_iter().collect();
        Ok(Some(Order { number, items }))
    }
}
