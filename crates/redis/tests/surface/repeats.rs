//! Every command with its options repeated many times: no parser may recurse.

use std::collections::BTreeSet;

use redis::Now;
use resp::{Protocol, Writer};

use crate::client::{Client, NOW, words};
use crate::transcript;

/// A parser that takes 64 bytes of stack for each option overflows.
const REPEATS_COUNT: usize = 2_048;
const STACK_SIZE: usize = 64 * REPEATS_COUNT;

/// Begins a command in which `width` words from `at` on are repeated.
fn begin_repeated(words: &[Vec<u8>], at: usize, width: usize) {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let args = [&words[..at], &words[at..at + width].repeat(REPEATS_COUNT), &words[at..]].concat();
    let (mut client, mut reply) = (Client::new(), Vec::new());
    let mut writer = Writer::new(&mut reply, Protocol::Resp2);
    drop(redis::begin(&mut client.session, &args, Now::at(NOW), &client.view, &mut writer));
}

fn repeat_arguments() {
    let table = Client::new().local("COMMAND LIST");
    let names: Vec<&str> = table.split("\\r\\n").skip(2).step_by(2).collect();
    assert!(names.len() > 300, "{names:?}");
    for name in names {
        // A handler may rely on the arity of its row, and on no more.
        for count in 0..8 {
            drop(Client::new().begin(&format!("{}{}", name.replace('|', " "), " 1".repeat(count))));
        }
        let words = words(&format!("{} 1", name.replace('|', " ")));
        begin_repeated(&words, words.len() - 1, 1);
    }
}

/// The transcripts supply the options, behind arguments that let the parser get as far as them.
fn repeat_options() {
    let texts = transcript::ALL.iter();
    let exchanges = texts.flat_map(|(_, text)| transcript::read(text, Protocol::Resp2));
    let is_option = |word: &[u8]| word.len() > 1 && word.iter().all(u8::is_ascii_uppercase);
    let mut tried = BTreeSet::new();
    for exchange in exchanges.filter(|one| !one.expected.starts_with('-')) {
        let words = words(exchange.command);
        for at in (1..words.len()).filter(|at| is_option(&words[*at])) {
            for width in 1..=(words.len() - at).min(4) {
                if tried.insert((words[0].clone(), words[at].clone(), width)) {
                    begin_repeated(&words, at, width);
                }
            }
        }
    }
    assert!(tried.len() > 300, "{} options", tried.len());
}

#[test]
fn the_stack_does_not_grow_with_the_arguments() {
    for walk in [repeat_arguments, repeat_options] {
        std::thread::Builder::new().stack_size(STACK_SIZE).spawn(walk).unwrap().join().unwrap();
    }
}
