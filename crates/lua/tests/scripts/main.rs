//! Scripts run against canned command replies.

mod advisories;
mod behaviour;
mod boundary;
mod limits;

use std::rc::Rc;

use lua::{Arguments, Callee, Interpreter, Job, Run, Script, Sha, Step};
use resp::Protocol;

fn script(body: &str) -> Callee {
    Callee::Script(Rc::new(
        Script::new(Sha::of(body.as_bytes()), body.into()).expect("a valid shebang"),
    ))
}

fn job(callee: Callee) -> Job {
    Job::Run(Run {
        callee,
        arguments: Arguments::new(&[b"k1", b"k2"], &[b"a1"]),
        protocol: Protocol::Resp2,
        seed: 1,
    })
}

/// Continues a run to its end; `reply` answers what it calls.
fn finish(
    interpreter: &mut Interpreter,
    mut step: Step,
    mut reply: impl FnMut(&[Vec<u8>]) -> Vec<u8>,
) -> String {
    loop {
        step = match step {
            Step::Called { words, .. } => {
                interpreter.answer(reply(&Vec::from_iter(words.iter().map(Vec::from))))
            }
            Step::ReadsClock => interpreter.answer(b":0\r\n".to_vec()),
            Step::AclCheck(_) => interpreter.answer(b"#t\r\n".to_vec()),
            Step::Logged { .. } | Step::Paused => interpreter.proceed(),
            Step::Done(reply) => return String::from_utf8_lossy(&reply).into_owned(),
            Step::Compiled | Step::Registered(_) => panic!("{step:?} ends no run"),
        }
    }
}

fn run_with(
    interpreter: &mut Interpreter,
    body: &str,
    reply: impl FnMut(&[Vec<u8>]) -> Vec<u8>,
) -> String {
    let step = interpreter.begin("ann", job(script(body)));
    finish(interpreter, step, reply)
}

fn run(body: &str) -> String {
    run_with(&mut Interpreter::default(), body, |_| b"+OK\r\n".to_vec())
}
