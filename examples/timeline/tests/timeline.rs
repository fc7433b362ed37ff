//! The application's guarantees, on a real cluster with a temporary partition.

#![expect(clippy::unwrap_used, reason = "a test reports and stops")]

use std::collections::BTreeSet;

use timeline::{HERE, THERE, User};

const NAMES: [&str; 4] = ["ann", "bob", "cleo", "dan"];

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    kit::until(what, kit::seconds(60), || holds().then_some(()));
}

/// A person, with everything ever shown to them and everything they posted.
struct Reader {
    user: User,
    shown: BTreeSet<String>,
    posted: Vec<String>,
}

impl Reader {
    /// Reads the timeline and checks the guarantees; a refused read is allowed.
    fn read(&mut self) {
        let Ok(posts) = self.user.read() else { return };
        let ids: BTreeSet<String> = posts.into_iter().map(|post| post.id).collect();
        let hidden: Vec<_> = self.shown.difference(&ids).collect();
        assert!(hidden.is_empty(), "the timeline went backwards: {hidden:?}");
        assert!(self.posted.iter().all(|id| ids.contains(id)), "an author's own post is missing");
        self.shown = ids;
    }

    fn post(&mut self, text: &str) {
        let id = self.user.post(text).unwrap();
        self.posted.push(id);
        self.read();
    }
}

#[test]
fn authors_see_their_posts_timelines_never_go_back_and_nothing_is_lost() {
    let cluster = timeline::start().unwrap();
    let node = |datacenter: usize, which: usize| cluster.redis([HERE, THERE][datacenter][which]);
    let home = |person: usize| node(person % 2, person / 2);
    let mut readers: Vec<Reader> = (0..NAMES.len())
        .map(|person| {
            let user = User::at(home(person), NAMES[person]).unwrap();
            Reader { user, shown: BTreeSet::new(), posted: Vec::new() }
        })
        .collect();
    for reader in &mut readers {
        NAMES.iter().for_each(|author| reader.user.follow(author).unwrap());
    }
    until("followers have replicated", || {
        readers.iter_mut().all(|reader| reader.user.followers().unwrap().len() == NAMES.len())
    });
    let first = readers[0].user.post("before the cut").unwrap();
    readers[0].posted.push(first.clone());
    until("all see the first post", || {
        readers.iter_mut().for_each(Reader::read);
        readers.iter().all(|reader| reader.shown.contains(&first))
    });

    cluster.order(&["cut", "dc1", "dc2"]);
    for round in 0..10 {
        for (person, reader) in readers.iter_mut().enumerate() {
            // Alternate between the two nodes of the user's datacenter.
            reader.user.travel(node(person % 2, (person / 2 + round) % 2)).unwrap();
            reader.read();
            reader.post(&format!("{} says {round}", NAMES[person]));
            reader.user.like(&first).unwrap();
        }
    }
    let apart = readers[0].shown.symmetric_difference(&readers[1].shown).count();
    assert!(apart > 0, "the partition had no effect");
    // A user crosses the partition: reads are complete or refused, and stay monotonic.
    readers[2].user.travel(node(1, 0)).unwrap();
    readers[2].read();

    cluster.order(&["heal"]);
    let everything: BTreeSet<String> =
        readers.iter().flat_map(|reader| reader.posted.iter().cloned()).collect();
    assert_eq!(everything.len(), 41);
    until("all timelines are complete", || {
        readers.iter_mut().for_each(Reader::read);
        readers.iter().all(|reader| reader.shown == everything)
    });
    let likes = |reader: &mut Reader| reader.user.likes(&first).unwrap();
    until("likes of both sides have added up", || readers.iter_mut().all(|one| likes(one) == 40));
    assert!(timeline::trace(&cluster, &format!("post:{first}")).unwrap().contains("has it"));
}
