//! Scripts that aim at the unsafe code of `lua-ffi`. They mean most under valgrind.

use std::cell::Cell;
use std::rc::Rc;

use lua::{Interpreter, Step};
use lua_ffi::{Call, Error, Meter, Results, Thread, Token};

use crate::{job, run, run_with, script};

/// A reply with every type.
const MIXED: &str = "*12\r\n:-7\r\n$2\r\n\r\n\r\n$0\r\n\r\n+OK\r\n-ERR no\r\n,1.5\r\n(12\r\n\
                     =5\r\nmkd:x\r\n#t\r\n%1\r\n$1\r\nk\r\n*1\r\n:1\r\n~1\r\n$1\r\nm\r\n\
                     |1\r\n+a\r\n*2\r\n:1\r\n=5\r\ntxt:y\r\n$-1\r\n";

const CHECK: &str = "local function check(t)
    assert(#t == 12 and t[1] == -7 and t[2] == '\\r\\n' and t[3] == '' and t[4].ok == 'OK')
    assert(t[5].err == 'ERR no' and t[6].double == 1.5 and t[7].big_number == '12')
    assert(t[8].verbatim_string.format == 'mkd' and t[8].verbatim_string.string == 'x')
    assert(t[9] == true and t[10].map.k[1] == 1 and t[11].set.m == true and t[12] == false) end";

fn answered(body: &str, reply: &str) -> String {
    run_with(&mut Interpreter::default(), body, |_| reply.into())
}

#[test]
fn replies_are_whole_at_any_depth_of_the_stack_while_the_collector_runs() {
    let body = format!(
        "{CHECK} local function descend(n)
            check(redis.call('x' .. n, n))
            if n > 0 then descend(n - 1) end
            check(redis.pcall(('y'):rep(n)))
        end
        descend(300) collectgarbage() coroutine.wrap(descend)(300) return 1"
    );
    assert_eq!(answered(&body, MIXED), ":1\r\n");
}

#[test]
fn a_reply_that_is_cut_short_or_too_deep_is_an_error() {
    let mut interpreter = Interpreter::default();
    let deep = "*1\r\n".repeat(9_000) + ":1\r\n";
    let cut = (1..MIXED.len()).map(|size| &MIXED[..size]);
    for reply in cut.chain([&deep, "%1\r\n_\r\n:1\r\n", "*99999999999\r\n", "*99999999\r\n"]) {
        let body = "return tostring((pcall(redis.call, 'x')))";
        assert_eq!(run_with(&mut interpreter, body, |_| reply.into()), "$5\r\nfalse\r\n");
    }
}

#[test]
fn a_call_at_the_limit_of_either_stack_fails_cleanly() {
    let calling = "local is_done, t = pcall(redis.call, 'x') if is_done then check(t) end";
    for recursion in [
        format!("local function f() pcall(f) {calling} end f()"),
        format!("local function f(n) if n > 16300 then {calling} end f(n + 1) end pcall(f, 1)"),
    ] {
        let body = format!("{CHECK} {recursion} check(redis.call('x')) return 1");
        assert_eq!(answered(&body, MIXED), ":1\r\n");
    }
}

#[test]
fn a_reply_that_fills_the_heap_leaves_the_state_usable() {
    let body = "local kept = {}
        local _, why = pcall(function() while true do kept[#kept + 1] = redis.call('x') end end)
        kept = nil collectgarbage() return why .. #redis.call('x')";
    let mut count = 0;
    let reply = run_with(&mut Interpreter::default(), body, |_| {
        count += 1;
        format!("*2\r\n+OK\r\n$20000003\r\n{count:03}{}\r\n", "x".repeat(20_000_000)).into()
    });
    assert_eq!(reply, "$18\r\nnot enough memory2\r\n");
}

#[test]
fn a_script_is_killed_or_dropped_in_the_middle_of_a_reply() {
    let reply = format!("*1000\r\n{}", MIXED.repeat(1_000));
    for is_killed in [true, false] {
        let mut interpreter = Interpreter::default();
        let body = "while true do pcall(coroutine.wrap(redis.pcall), 'x') end";
        let mut step = interpreter.begin("ann", job(script(body)));
        while step == Step::Paused {
            step = interpreter.proceed();
        }
        assert_eq!(interpreter.answer(reply.clone().into()), Step::Paused);
        assert!((0..50).all(|_| interpreter.proceed() == Step::Paused));
        if is_killed {
            assert_eq!(interpreter.kill("killed"), Step::Done(b"-ERR killed\r\n".to_vec()));
        }
    }
}

#[test]
fn any_bytes_are_unpacked_or_refused() {
    let body = "local valid = cmsgpack.pack({1, -200, 1.5, {a = {'x', {}}}, ('y'):rep(40)}, true)
        local next_at, first = cmsgpack.unpack_one(valid)
        assert(next_at == #valid - 1 and first[2] == -200 and first[4].a[1] == 'x')
        assert(cmsgpack.unpack_limit(valid, 9, tostring(next_at)) == -1)
        for count = 0, 60 do assert(select('#', cmsgpack.unpack(('a'):rep(count))) == count) end
        for _ = 1, 3000 do
            local at = math.random(#valid)
            local bytes = valid:sub(1, at - 1) .. string.char(math.random(0, 255))
            pcall(cmsgpack.unpack, bytes .. valid:sub(at + 1))
            pcall(cmsgpack.unpack_limit, bytes, math.random(-1, 3), math.random(-1, at + 1))
        end
        cmsgpack.unpack('\\145')";
    let reply = run(body);
    assert!(reply.starts_with("-ERR user_script:12: Missing bytes in input."), "{reply}");
}

#[test]
fn a_panic_is_an_error_for_the_script_and_is_reported() {
    #[derive(Default)]
    struct Panicking(Cell<u32>);
    impl Meter for Panicking {
        fn may_go_on(&self, _: Thread<'_>, _: usize) -> bool {
            panic!("in the hook")
        }
        fn note_panic(&self) {
            self.0.update(|count| count + 1);
        }
    }
    struct Nested(#[expect(dead_code, reason = "it is counted")] Rc<()>);
    impl Results for Nested {
        fn next<'a>(&'a mut self, _: &Call<'a>, depth: usize) -> Result<Token<'a>, Error<'a>> {
            assert!(depth < 50, "in the results");
            Ok(Token::Map(1))
        }
    }
    let lua = mlua::Lua::new();
    let meter = Rc::new(Panicking::default());
    lua_ffi::set_meter(&lua, Rc::<Panicking>::clone(&meter)).unwrap();
    Thread::with(&lua, |thread| thread.set_period(1_000));
    let owned = Rc::new(());
    let owners = Rc::downgrade(&owned);
    let function = lua_ffi::create_function(&lua, move |call| {
        assert!(call.arguments.is_empty(), "in the body");
        Nested(Rc::clone(&owned))
    });
    let body = "return pcall(..., 1) or pcall(...) or pcall(function() while true do end end)";
    assert!(!lua.load(body).call::<bool>(function.unwrap()).unwrap());
    assert_eq!((meter.0.get(), owners.strong_count()), (3, 1));
}

/// The build converts natural numbers itself. A sign or a space sends them through the C library.
#[test]
fn natural_numbers_are_converted_as_by_the_c_library() {
    let body = "for power = 0, 20 do for _, by in ipairs {-1, -0.5, 0, 1, 7} do
            local number = 10 ^ power + by
            assert(number .. '' == ('%.14g'):format(number))
            local digits = ('%.0f'):format(number)
            for _, text in ipairs {digits, '0' .. digits, digits .. 'e1', digits .. 'x', ''} do
                assert(tonumber(text) == tonumber(' ' .. text))
            end
        end end return tonumber('0x10')";
    assert_eq!(run(body), ":16\r\n");
}
