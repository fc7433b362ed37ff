//! The demo: users keep posting while two datacenters are partitioned.
#![allow(clippy::print_stdout, reason = "the demo prints its steps")]

use kit::{seconds, until};
use timeline::{HERE, Post, THERE, User};

fn main() -> anyhow::Result<()> {
    println!("Starting four nodes in two datacenters, here and there ...");
    let cluster = timeline::start()?;
    println!("(While this runs, the dashboard is at http://{}.)\n", cluster.http(HERE[0]));
    let (here, there) = (cluster.redis(HERE[0]), cluster.redis(THERE[0]));

    let mut ann = User::at(here, "ann")?;
    let mut bob = User::at(there, "bob")?;
    bob.follow("ann")?;
    ann.follow("bob")?;
    wait(|| Ok(ann.followers()?.contains("bob") && bob.followers()?.contains("ann")))?;
    let first = ann.post("Good morning!")?;
    show("Ann posts here, and sees it at once", &ann.read()?);
    ann.travel(cluster.redis(HERE[1]))?;
    show("She goes to another node, and still sees it", &ann.read()?);
    wait(|| Ok(bob.read()?.len() == 1))?;
    show("Bob sees it there", &bob.read()?);

    println!("--- The datacenters are cut apart. ---\n");
    cluster.order(&["cut", "dc1", "dc2"]);
    let second = ann.post("Is anybody there?")?;
    bob.post("It is so quiet today.")?;
    ann.like(&first)?;
    bob.like(&first)?;
    show("Both go on posting. Ann's timeline", &ann.read()?);
    show("Bob's timeline", &bob.read()?);
    println!("Ann travels to the other datacenter, which has not heard of her post:");
    let before = ann.read()?.len();
    ann.travel(cluster.redis(THERE[1]))?;
    match ann.read() {
        Ok(posts) => assert!(posts.len() >= before, "her timeline went backwards"),
        Err(refusal) => println!("  {refusal}\n"),
    }
    println!("Where is her post? `starling trace post:{second}`:");
    println!("{}", timeline::trace(&cluster, &format!("post:{second}"))?);

    println!("--- The cut heals. ---\n");
    cluster.order(&["heal"]);
    wait(|| Ok(ann.read().is_ok_and(|posts| posts.len() == 3) && bob.read()?.len() == 3))?;
    show("Ann's timeline, there", &ann.read()?);
    show("Bob's timeline", &bob.read()?);
    wait(|| Ok(ann.likes(&first)? == 2))?;
    println!("Both liked the first post while they were apart: {} likes.", ann.likes(&first)?);
    Ok(())
}

fn show(title: &str, posts: &[Post]) {
    println!("{title}:");
    for post in posts {
        let author = post.id.split('-').nth(1).unwrap_or("?");
        println!("  {author}: {}", post.text);
    }
    println!();
}

/// Polls until a timeout.
fn wait(mut holds: impl FnMut() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    until("the nodes catch up", seconds(30), || holds().map(|is| is.then_some(())).transpose())
}
