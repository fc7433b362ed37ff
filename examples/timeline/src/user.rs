//! The application: one person at one node, who posts, follows, likes and reads.

use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::connection::{Connection, text, texts};

/// How many posts a timeline shows.
const SHOWN: usize = 100;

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
    pub fn at(address: &str, name: &str) -> anyhow::Result<Self> {
        Ok(Self { name: name.into(), connection: Connection::open(address)?, posted: 0 })
    }

    /// Moves to another node with the session token, so earlier reads and writes stay visible.
    ///
    /// # Errors
    /// One of the two nodes does not answer.
    pub fn travel(&mut self, address: &str) -> anyhow::Result<()> {
        let token = text(&self.connection.call(&["STARLING", "TOKEN"])?);
        let mut there = Connection::open(address)?;
        there.call(&["STARLING", "TOKEN", "SET", &token])?;
        self.connection = there;
        Ok(())
    }

    /// Subscribes to an author's future posts.
    ///
    /// # Errors
    /// The command failed.
    pub fn follow(&mut self, author: &str) -> anyhow::Result<()> {
        self.connection.call(&["SADD", &format!("followers:{author}"), &self.name])?;
        Ok(())
    }

    /// This user's followers, as known in this datacenter.
    ///
    /// # Errors
    /// The command failed.
    pub fn followers(&mut self) -> anyhow::Result<BTreeSet<String>> {
        let followers = self.connection.call(&["SMEMBERS", &format!("followers:{}", self.name)])?;
        Ok(texts(&followers).into_iter().collect())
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
        self.connection.call(&["SET", &format!("post:{id}"), text])?;
        let mut readers = self.followers()?;
        readers.insert(self.name.clone());
        for reader in readers {
            self.connection.call(&["ZADD", &format!("timeline:{reader}"), &now, &id])?;
        }
        Ok(id)
    }

    /// Likes a post. Likes from both sides of a partition are summed after it heals.
    ///
    /// # Errors
    /// The command failed.
    pub fn like(&mut self, id: &str) -> anyhow::Result<()> {
        self.connection.call(&["INCR", &format!("likes:{id}")])?;
        Ok(())
    }

    /// A post's likes, as known in this datacenter.
    ///
    /// # Errors
    /// The command failed.
    pub fn likes(&mut self, id: &str) -> anyhow::Result<u64> {
        Ok(text(&self.connection.call(&["GET", &format!("likes:{id}")])?).parse().unwrap_or(0))
    }

    /// This user's timeline, newest first. Skips posts whose text has not replicated here yet.
    ///
    /// # Errors
    /// A command failed. A node returns an error rather than data older than this session has seen.
    pub fn read(&mut self) -> anyhow::Result<Vec<Post>> {
        let last = (SHOWN - 1).to_string();
        let timeline = format!("timeline:{}", self.name);
        let ids = texts(&self.connection.call(&["ZREVRANGE", &timeline, "0", &last])?);
        let mut posts = Vec::new();
        for id in ids {
            let reply = self.connection.call(&["GET", &format!("post:{id}")])?;
            if reply.as_bytes().is_some() {
                posts.push(Post { text: text(&reply), id });
            }
        }
        Ok(posts)
    }
}

#[expect(clippy::disallowed_methods, reason = "a post has the time of its author's clock")]
fn now_ms() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis())
}
