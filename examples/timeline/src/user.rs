//! The application: one person at one node, who posts, follows, likes and reads.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use redis_rs::{Client, Connection, TypedCommands as _, cmd};

/// How many posts a timeline shows.
const SHOWN: isize = 100;

/// How long a reply may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A person with a session.
pub struct User {
    name: String,
    connection: Connection,
    posted: u64,
}

/// A post as it is shown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Post {
    /// The time, the author, and a sequence number within the author's session.
    pub id: String,
    /// The text.
    pub text: String,
}

impl User {
    /// Connects a user to a node.
    ///
    /// # Errors
    /// It cannot be reached.
    pub fn at(address: SocketAddr, name: &str) -> anyhow::Result<Self> {
        Ok(Self { name: name.into(), connection: connect(address)?, posted: 0 })
    }

    /// Moves to another node with the session token, so earlier reads and writes stay visible.
    ///
    /// # Errors
    /// One of the two nodes does not answer.
    pub fn travel(&mut self, address: SocketAddr) -> anyhow::Result<()> {
        let token: String = cmd("STARLING").arg("TOKEN").query(&mut self.connection)?;
        let mut there = connect(address)?;
        cmd("STARLING").arg("TOKEN").arg("SET").arg(token).exec(&mut there)?;
        self.connection = there;
        Ok(())
    }

    /// Subscribes to an author's future posts.
    ///
    /// # Errors
    /// The command failed.
    pub fn follow(&mut self, author: &str) -> anyhow::Result<()> {
        self.connection.sadd(format!("followers:{author}"), &self.name)?;
        Ok(())
    }

    /// This user's followers, as known in this datacenter.
    ///
    /// # Errors
    /// The command failed.
    pub fn followers(&mut self) -> anyhow::Result<BTreeSet<String>> {
        let followers = self.connection.smembers(format!("followers:{}", self.name))?;
        Ok(followers.into_iter().collect())
    }

    /// Writes a post's text, then adds it to the timelines of the author and all known followers.
    /// Returns the id.
    ///
    /// # Errors
    /// One of the commands failed; the later ones were not sent.
    pub fn post(&mut self, text: &str) -> anyhow::Result<String> {
        let now = now_ms().to_string();
        self.posted += 1;
        let id = format!("{now}-{}-{}", self.name, self.posted);
        self.connection.set(format!("post:{id}"), text)?;
        let mut readers = self.followers()?;
        readers.insert(self.name.clone());
        for reader in readers {
            self.connection.zadd(format!("timeline:{reader}"), &id, &now)?;
        }
        Ok(id)
    }

    /// Likes a post. Likes from both sides of a partition are summed after it heals.
    ///
    /// # Errors
    /// The command failed.
    pub fn like(&mut self, id: &str) -> anyhow::Result<()> {
        self.connection.incr(format!("likes:{id}"), 1)?;
        Ok(())
    }

    /// A post's likes, as known in this datacenter.
    ///
    /// # Errors
    /// The command failed.
    pub fn likes(&mut self, id: &str) -> anyhow::Result<u64> {
        Ok(self.connection.get(format!("likes:{id}"))?.map_or(Ok(0), |count| count.parse())?)
    }

    /// This user's timeline, newest first. A post is there before its entries, in every datacenter.
    ///
    /// # Errors
    /// A command failed. A node returns an error rather than data older than this session has seen.
    ///
    /// # Panics
    /// The timeline names a post that is not there.
    pub fn read(&mut self) -> anyhow::Result<Vec<Post>> {
        let mut posts = Vec::new();
        for id in self.connection.zrevrange(format!("timeline:{}", self.name), 0, SHOWN - 1)? {
            let text = self.connection.get(format!("post:{id}"))?;
            posts.push(Post { text: text.expect("causes come before their effects"), id });
        }
        Ok(posts)
    }
}

/// Opens a connection, which is also a session.
fn connect(address: SocketAddr) -> anyhow::Result<Connection> {
    let connection = Client::open(format!("redis://{address}"))?.get_connection()?;
    connection.set_read_timeout(Some(TIMEOUT))?;
    Ok(connection)
}

#[expect(clippy::disallowed_methods, reason = "a post has the time of its author's clock")]
fn now_ms() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis())
}
