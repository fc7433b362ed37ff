//! Two partitioned datacenters in virtual time, with real nodes and in-memory stores. The binary's
//! tests run the same table against real processes.

mod document;
mod table;
mod world;

use world::World;

#[test]
fn concurrent_writes_converge_as_documented() {
    for seed in 0..3 {
        let mut world = World::start(seed);
        let mut wrong = String::new();
        for race in table::races() {
            let play = |world: &mut World, node: usize, lines: &[String]| {
                for line in lines {
                    if line == table::PAUSE {
                        world.run(table::PAUSE_MS);
                        continue;
                    }
                    let reply = world.ask(node, line);
                    assert!(!reply.starts_with('-'), "{}: {line}: {reply}", race.name);
                }
            };
            play(&mut world, 1, &race.both);
            world.run(3_000);
            world.cut();
            play(&mut world, 2, &race.left);
            world.run(20);
            play(&mut world, 3, &race.right);
            world.heal();
            world.run(5_000);
            for (line, expected) in &race.shows {
                let answers: Vec<String> = world.all().map(|node| world.ask(node, line)).collect();
                let expected = expected.map_or(answers[0].clone(), ToOwned::to_owned);
                if answers.iter().any(|answer| *answer != expected) {
                    wrong += &format!("{}: {line}: {answers:?}, not {expected}\n", race.name);
                }
            }
            assert!(world.ask(4, &format!("DEL {}", race.key)).parse::<u8>().is_ok());
            world.run(3_000);
            let left: Vec<String> =
                world.all().map(|node| world.ask(node, &format!("EXISTS {}", race.key))).collect();
            assert!(left.iter().all(|left| left == "0"), "{}: removed: {left:?}", race.name);
        }
        assert!(wrong.is_empty(), "seed {seed}:\n{wrong}");
    }
}

/// It has no row, since it would flush the other rows' keys.
#[test]
fn a_flush_leaves_neither_a_renewed_session_nor_an_endless_limiter() {
    let mut world = World::start(0);
    for line in ["SET session ann EX 1000", "INCR hits", "EXPIREAT hits 4000000000"] {
        world.ask(1, line);
    }
    world.run(3_000);
    world.cut();
    assert_eq!(world.ask(1, "FLUSHDB"), "OK");
    assert_eq!(world.ask(3, "EXPIRE session 2000"), "1");
    assert_eq!(world.ask(3, "INCR hits"), "2");
    world.heal();
    world.run(5_000);
    for node in world.all() {
        assert_eq!(world.ask(node, "MGET session hits"), "nothing 1");
        assert_eq!(world.ask(node, "EXPIRETIME hits"), "4000000000");
    }
}

#[test]
fn a_limiter_keeps_its_window_through_flushes_and_resets_in_any_order() {
    for lines in [["DEL hits", "FLUSHDB"], ["FLUSHDB", "FLUSHDB"], ["FLUSHDB", "DEL hits"]] {
        let mut world = World::start(0);
        world.ask(1, "INCR hits");
        world.ask(1, "EXPIREAT hits 4000000000");
        world.run(3_000);
        world.cut();
        for line in lines {
            assert!(!world.ask(1, line).starts_with('-'), "{line}");
        }
        assert_eq!(world.ask(3, "INCR hits"), "2");
        world.heal();
        world.run(5_000);
        for node in world.all() {
            assert_eq!(world.ask(node, "GET hits"), "1", "{lines:?}");
            assert_eq!(world.ask(node, "EXPIRETIME hits"), "4000000000", "{lines:?}");
        }
    }
}

#[test]
fn after_a_long_partition_a_shortened_expiry_is_not_taken_for_a_removal() {
    let mut world = World::start(0);
    let ask = |world: &mut World, node, lines: &str| {
        lines.split(", ").for_each(|line| assert_ne!(world.ask(node, line), "0", "{line}"));
    };
    ask(&mut world, 1, "SET renewed v EX 800, SET persisted v EX 800, SET removed v EX 800");
    world.run(3_000);
    world.cut();
    ask(&mut world, 1, "EXPIRE renewed 2, EXPIRE persisted 2, EXPIRE removed 2");
    ask(&mut world, 1, "SET removed other EX 800, DEL removed");
    ask(&mut world, 3, "EXPIRE renewed 900, PERSIST persisted, PERSIST removed");
    world.run(30_000);
    world.heal();
    world.run(10_000);
    for node in world.all() {
        assert_eq!(world.ask(node, "MGET renewed persisted removed"), "v v nothing");
    }
}
