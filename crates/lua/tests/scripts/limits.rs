//! No script runs for ever, works without being counted, or takes memory without a bound.

use std::rc::Rc;

use lua::{Callee, Interpreter, Job, Library, Step};

use crate::{finish, job, run, run_with, script};

const MIB: usize = 1 << 20;

fn register(interpreter: &mut Interpreter, body: &str) -> Result<Rc<Library>, String> {
    let code = format!("#!lua name=lib\n{body}");
    let mut step = interpreter.begin("ann", Job::Register(code.into()));
    loop {
        step = match step {
            Step::Registered(library) => return Ok(Rc::new(library)),
            Step::Done(reply) => return Err(String::from_utf8_lossy(&reply).into()),
            _ => interpreter.proceed(),
        }
    }
}

fn call(interpreter: &mut Interpreter, user: &str, library: &Rc<Library>) -> String {
    let step = interpreter.begin(user, job(Callee::Function(Rc::clone(library), "f".into())));
    finish(interpreter, step, |_| Vec::new())
}

/// A library whose function counts its calls, and keeps a string of some megabytes.
fn counter(interpreter: &mut Interpreter, size_mib: usize) -> Rc<Library> {
    let body = format!(
        "local count, kept = 0 redis.register_function('f', function() \
         count, kept = count + 1, ('x'):rep({size_mib} * 2^20) return count end)"
    );
    register(interpreter, &body).expect("the library is valid")
}

/// Runs a script; returns its reply, all of its work, and the most between two steps.
fn measure(body: &str, answer: &[u8]) -> (String, u64, u64) {
    let mut interpreter = Interpreter::default();
    run_with(&mut interpreter, "", |_| Vec::new());
    interpreter.take_work();
    let (mut step, mut total, mut most) = (interpreter.begin("ann", job(script(body))), 0, 0);
    loop {
        let work = interpreter.take_work();
        (total, most) = (total + work, most.max(work));
        step = match step {
            Step::Done(reply) => return (String::from_utf8_lossy(&reply).into(), total, most),
            Step::Called { .. } => interpreter.answer(answer.to_vec()),
            _ => interpreter.proceed(),
        }
    }
}

#[test]
fn one_kill_ends_any_script_at_any_pause() {
    let mut interpreter = Interpreter::default();
    let endless = [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "local function f() return pcall(f) end while true do f() end",
        "coroutine.wrap(function() while true do end end)()",
        "while true do redis.call('ping') end",
        "local function f() while true do end end xpcall(f, f)",
        "local t = {} t[1] = t t[2] = t return t",
        "local t = {} for i = 1, 9 do t[i] = t end return cmsgpack.pack(t)",
        "cjson.encode_sparse_array(false, 0) return cjson.encode({[1e15] = 1})",
        "while true do string.rep('', 2^31 - 1) end",
        "return ('a'):rep(80):match(('a?'):rep(80) .. 'b')",
        "while true do pcall(function() coroutine.resume(coroutine.create(spin)) spin() end) end",
        "while true do xpcall(function() pcall(coroutine.wrap(spin)) spin() end, spin) end",
        "local function f() while true do coroutine.resume(coroutine.create(f)) end end f()",
        "local function f() pcall(f) while true do pcall(spin) end end f()",
        "while true do pcall(load, spin) end",
        "while true do loadstring(('a = 1 '):rep(1e4)) end",
        "while true do pcall(table.sort, {1, 2}, spin) end",
        "error(setmetatable({}, {__newindex = spin}))",
        "while true do pcall(redis.log, 0, 'x') pcall(redis.acl_check_cmd, 'ping') end",
        "while true do pcall(redis.pcall, 'ping') end",
    ];
    for (body, pauses_count) in endless.iter().flat_map(|body| [0, 21, 22].map(|at| (body, at))) {
        let body = format!("local function spin() while true do end end {body}");
        let mut step = interpreter.begin("ann", job(script(&body)));
        for _ in 0..pauses_count {
            step = match step {
                Step::Called { .. } | Step::AclCheck(_) | Step::ReadsClock => {
                    interpreter.answer(b":1\r\n".to_vec())
                }
                Step::Paused | Step::Logged { .. } => interpreter.proceed(),
                other => panic!("{body}: {other:?}"),
            };
        }
        interpreter.take_work();
        assert_eq!(interpreter.kill("killed"), Step::Done(b"-ERR killed\r\n".to_vec()), "{body}");
        assert!(interpreter.take_work() < 100_000, "{body}");
        assert_eq!(interpreter.heap_size(), 0, "{body}");
    }
}

/// The hook needs memory too. A script must not go on where it cannot run.
#[test]
fn a_script_with_a_full_heap_pauses_or_ends() {
    let body = "local function spin() while true do end end local kept, size = nil, 2^27
        local function fill() size = size - 1 kept = {kept, ('x'):rep(size)} end
        local function crumbs() while true do kept = {kept} end end
        while size > 64 do if not pcall(fill) then size = size / 2 end end
        redis.call('ping') while true do pcall(crumbs) pcall(spin) end";
    let mut interpreter = Interpreter::default();
    let (mut step, mut pauses_left) = (interpreter.begin("ann", job(script(body))), u32::MAX);
    while !matches!(step, Step::Done(_)) {
        pauses_left = if matches!(step, Step::Called { .. }) { 2_000 } else { pauses_left - 1 };
        step = if pauses_left == 0 { interpreter.kill("killed") } else { interpreter.proceed() };
    }
    assert_eq!(run_with(&mut interpreter, "return 1", |_| Vec::new()), ":1\r\n");
}

#[test]
fn no_script_breaks_the_stack() {
    let mut interpreter = Interpreter::default();
    let deep = [
        "local function f(...) return coroutine.wrap(f)(...) end return f()",
        "local function f(s) return (s:gsub('.', f)) end return f('x')",
        "local function f(s) return coroutine.wrap(function() return (s:gsub('.', f)) end)() end \
         return f('x')",
        "return ('a'):rep(80000):match(('a?'):rep(40000))",
        "local t = {} for i = 1, 100000 do t = {t} end return t",
        "local t = {} for i = 1, 100000 do t = {t} end return cjson.encode(t)",
        "return cjson.decode(('['):rep(100000))",
        "return cmsgpack.unpack(('\\145'):rep(100000))",
        "return loadstring('return ' .. ('('):rep(100000) .. '1' .. (')'):rep(100000))",
        "local t = setmetatable({}, {__index = function(t, k) return t[k] end}) return t.x",
        "local t = {} for i = 1, 8100 do t[i] = 'x' .. i end return {unpack(t)}",
        "local t = {} for i = 1, 20000 do t[i] = {'x' .. i} end return #cjson.encode(t)",
        "return string.gfind(('a'):rep(2e6), ('a?'):rep(2e6))()",
        "local function f() return string.format('%s', table.sort({1, 2}, f)) end f()",
        "local function f() return load(f) end return f()",
        "return #string.format('%5000d', 1)",
    ];
    for body in deep {
        let reply = run_with(&mut interpreter, body, |_| b"+OK\r\n".to_vec());
        assert!(!reply.is_empty(), "{body}");
        println!("{} -> {}", &body[..body.len().min(60)], &reply[..reply.len().min(100)]);
    }
    assert_eq!(run_with(&mut interpreter, "return 1", |_| Vec::new()), ":1\r\n");
}

#[test]
fn a_repeated_string_is_not_copied_without_bound() {
    let many = "local s = ('a'):rep(1e3):rep(1e4) local t = {} for i = 1, 1000 do t[i] = s end";
    let copies = [
        "return t",
        "cjson.encode(t)",
        "cjson.decode(unpack(t))",
        "cmsgpack.pack(t)",
        "struct.pack(('s'):rep(1000), unpack(t))",
        "redis.log(0, unpack(t))",
        "s:gsub('.+', ('%0'):rep(1000))",
    ];
    for copy in copies {
        assert!(run(&format!("{many} {copy}")).contains("not enough memory"), "{copy}");
    }
}

#[test]
fn a_command_is_no_larger_than_a_request() {
    let reply = |call: &str| run(&format!("local s = ('x'):rep(2^10):rep(2^14) return {call}"));
    assert_eq!(reply("redis.call(s, s, s, s)"), "+OK\r\n");
    for call in [
        "redis.call('x', s, s, s, s)",
        "redis.pcall('x', s, s, s, s)",
        "redis.call(s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s, s)",
    ] {
        assert!(reply(call).starts_with("-ERR the arguments of a command"), "{call}");
    }
}

#[test]
fn a_script_pauses_between_large_commands() {
    let body = "local s = ('x'):rep(1e5) for i = 1, 20 do redis.call('publish', 'c', s) end";
    let mut interpreter = Interpreter::default();
    let mut step = interpreter.begin("ann", job(script(body)));
    while !matches!(step, Step::Done(_)) {
        let is_paused = step == Step::Paused;
        step = interpreter.answer(b":1\r\n".to_vec());
        assert!(is_paused || !matches!(step, Step::Called { .. }));
    }
    assert_eq!(step, Step::Done(b"$-1\r\n".to_vec()));
}

#[test]
fn loops_in_libraries_are_counted_and_pause() {
    let list = "local t = cjson.decode('[' .. ('1,'):rep(2e4) .. '1]') local s = ('a'):rep(2e4)";
    let (_, setup, _) = measure(list, b"");
    for (body, least) in [
        ("table.concat(t)", 20_000),
        ("table.insert(t, 1, 0)", 20_000),
        ("table.remove(t, 1)", 20_000),
        ("table.maxn(t)", 20_000),
        ("table.foreach(t, type) table.foreachi(t, function() end)", 20_000),
        ("table.sort(t)", 200_000),
        ("cjson.encode(t)", 20_000),
        ("cmsgpack.unpack(cmsgpack.pack(t))", 40_000),
        ("struct.pack(('x'):rep(2e4))", 20_000),
        ("for i = 1, 100 do s:upper() end", 400_000),
        ("for i = 1, 100 do string.format('%s', s) end", 400_000),
        ("for i = 1, 100 do s:find('b') end", 50_000),
        ("for i = 1, 100 do collectgarbage() end", 500_000),
        ("for i = 1, 100 do unpack(t, 1, 5000) end", 400_000),
        ("('b'):rep(1000):find('[' .. s .. ']')", 5_000_000),
        ("loadstring(('a = 1 '):rep(2e4))", 300_000),
    ] {
        let (reply, total, most) = measure(&format!("{list}; {body}"), b"");
        assert_eq!(reply, "$-1\r\n", "{body}");
        assert!(total - setup >= least && most <= 100_000, "{body}: {total} - {setup}, {most}");
        assert_eq!(measure(&format!("{list}; {body}"), b"").1, total, "{body}: it varies");
    }
}

/// Turns end by work, and a seed of the simulator must give the same run in every process. The
/// size of a new state, and so the collector's timing, depends on where the program was loaded.
#[test]
fn an_ordinary_script_costs_the_same_whenever_the_collector_runs() {
    let body = "local t = {} for i = 1, 50 do t[i] = {redis.call('get', 'k' .. i)} end
        return cjson.encode(t)";
    let costs = |garbage_size: usize| {
        let mut interpreter = Interpreter::default();
        run_with(&mut interpreter, &format!("return #('x'):rep({garbage_size})"), |_| Vec::new());
        interpreter.take_work();
        let mut costs = Vec::new();
        for round in 0..100 {
            run_with(&mut interpreter, body, |_| format!(":{round}\r\n").into());
            costs.push(interpreter.take_work());
        }
        interpreter.begin("ann", job(script(body)));
        interpreter.kill("killed");
        costs.push(interpreter.take_work());
        costs
    };
    assert_eq!(costs(1_000), costs(9_000));
}

/// A move takes one unit in C, and more than eight in Lua, where it can pause.
#[test]
fn only_dense_lists_are_shifted_in_one_piece() {
    let dense = "local t = {} for i = 1, 2e4 do t[i] = i end";
    let sparse = "local t = {} for i = 14, 0, -1 do t[2^i] = i end assert(#t == 2^14)";
    for (list, shift, is_fast) in [
        (dense, "table.remove(t, 1)", true),
        (dense, "table.insert(t, 1.5, 0)", true),
        (dense, "table.insert(t, -1e4, 0)", false),
        (sparse, "table.remove(t, 1)", false),
        (sparse, "table.insert(t, 1, 0)", false),
    ] {
        let (reply, total, most) = measure(&format!("{list} {shift}"), b"");
        assert_eq!(reply, "$-1\r\n", "{list} {shift}");
        let work = total - measure(list, b"").1;
        assert_eq!((work < 40_000, most < 100_000), (is_fast, true), "{list} {shift}: {work}");
    }
}

#[test]
fn a_list_that_claims_a_huge_length_is_not_shifted() {
    let list = "local keys = {} for i = 0, 29 do keys[i + 1] = '[' .. 2^i .. '] = 1' end
        local t = loadstring('return {' .. table.concat(keys, ',') .. '}')() assert(#t == 2^29)";
    for shift in ["insert(t, 1, 0)", "insert(t, 2^32 + 1, 0)", "remove(t, 1)", "sort(t)"] {
        let reply = run(&format!("{list} table.{shift}"));
        assert!(reply.contains("position out of bounds"), "{shift}: {reply}");
    }
}

/// Comparing is one instruction, however long the strings are.
#[test]
fn a_script_with_a_huge_string_pauses_after_each_comparison() {
    let comparing = "for i = 1, 10 do local _ = s < 'b' end";
    let makers = [
        "s = ('a'):rep(2e7)",
        "s = ('a'):rep(2e4) for i = 1, 10 do s = s .. s end",
        "s = ('a'):rep(2e5) s = (('%s'):rep(100)):format(s, unpack(fill(s)))",
    ];
    for maker in makers {
        for (before, after) in [
            (String::new(), comparing.to_owned()),
            (format!("local co = coroutine.wrap(function() {comparing} end)"), "co()".into()),
        ] {
            let body = format!(
                "local s local function fill(s) local t = {{}} for i = 1, 99 do t[i] = s end \
                 return t end {before} {maker} redis.call('ping') {after}"
            );
            let mut interpreter = Interpreter::default();
            let (mut step, mut pauses_count) = (interpreter.begin("ann", job(script(&body))), 0);
            while !matches!(step, Step::Done(_)) {
                pauses_count = if step == Step::Paused { pauses_count + 1 } else { 0 };
                step = interpreter.answer(b":1\r\n".to_vec());
            }
            assert_eq!(step, Step::Done(b"$-1\r\n".to_vec()), "{body}");
            assert!(pauses_count >= 40, "{body}: {pauses_count}");
        }
    }
}

/// Work in Lua's C code is counted by the size of its input, so it must be linear in that. Each
/// script is timed against a twin of the same size: stock Lua takes far longer for the first.
#[test]
#[expect(clippy::disallowed_methods, reason = "no count sees inside the C code")]
fn similar_strings_and_long_conditions_take_linear_time() {
    let strings = |id: &str| {
        format!(
            "local t, s = {{}}, ('x'):rep(500) \
             for i = 1e5, 1e5 + 2e4 do t[#t + 1] = s .. {id} .. s end"
        )
    };
    let chain = |link: &str| {
        format!("assert(loadstring('local a if a' .. ({link}):rep(3e4) .. ' then end'))")
    };
    for (body, twin) in [
        (strings("i"), strings("1e5")),
        (chain("' or a'"), chain("' + a '")),
        (chain("' and a'"), chain("' + a  '")),
        (chain("' then elseif a'"), chain("' then end if a'")),
    ] {
        let time = |body: &str| {
            let begun = std::time::Instant::now();
            assert_eq!(run(body), "$-1\r\n", "{body}");
            begun.elapsed()
        };
        let is_linear = (0..3).any(|_| time(&body) < 10 * time(&twin));
        assert!(is_linear, "{body}");
    }
}

/// The build changes the order in which the parser links jumps.
#[test]
fn conditions_of_every_shape_have_their_value() {
    fn expression(random: &mut fastrand::Rng, depth: u32) -> (String, Option<u8>) {
        if depth == 0 || random.u8(..8) == 0 {
            let (number, other) = (random.u8(2..9), random.u8(2..9));
            return match random.u8(..4) {
                0 => ("no".into(), None),
                1 => (format!("(one + {number} <= one + {other})"), (number <= other).then_some(1)),
                _ => (format!("({number} * one)"), Some(number)),
            };
        }
        let [(a, left), (b, right)] = [(); 2].map(|()| expression(random, depth - 1));
        match random.u8(..5) {
            0 => (format!("(not {a})"), left.xor(Some(1)).map(|_| 1)),
            1 | 2 => (format!("({a} and {b})"), left.and(right)),
            _ => (format!("({a} or {b})"), left.or(right)),
        }
    }
    let (mut random, mut interpreter) = (fastrand::Rng::with_seed(1), Interpreter::default());
    for _ in 0..500 {
        let (text, value) = expression(&mut random, 7);
        let body = format!(
            "local one, no = 1, false local value = {text} \
             if {text} then return value elseif value then return -1 end"
        );
        let expected = value.map_or("$-1\r\n".into(), |value| format!(":{value}\r\n"));
        assert_eq!(run_with(&mut interpreter, &body, |_| Vec::new()), expected, "{body}");
    }
}

#[test]
fn a_killed_script_takes_the_state_of_its_user_and_no_other() {
    let mut interpreter = Interpreter::default();
    let library = counter(&mut interpreter, 0);
    let calls = |interpreter: &mut _| ["ann", "bob"].map(|user| call(interpreter, user, &library));
    assert_eq!(calls(&mut interpreter), [":1\r\n", ":1\r\n"]);
    assert_eq!(interpreter.begin("ann", job(script("while true do end"))), Step::Paused);
    interpreter.kill("killed");
    assert_eq!(calls(&mut interpreter), [":1\r\n", ":2\r\n"]);
    let endless = register(&mut interpreter, "while true do end").unwrap_err();
    assert!(endless.contains("FUNCTION LOAD timeout"), "{endless}");
    assert_eq!(calls(&mut interpreter), [":1\r\n", ":3\r\n"]);
}

#[test]
fn idle_states_are_bounded_together() {
    let mut interpreter = Interpreter::default();
    let library = counter(&mut interpreter, 50);
    let counts = ["ann", "bob", "ann", "eve", "ann", "bob"].map(|user| {
        let reply = call(&mut interpreter, user, &library);
        assert!(interpreter.heap_size() <= 128 * MIB);
        reply.trim().to_owned()
    });
    assert_eq!(counts, [":1", ":1", ":2", ":1", ":3", ":1"]);
}

#[test]
fn cached_scripts_are_bounded_and_leave_room_for_arguments() {
    let mut interpreter = Interpreter::default();
    for number in 0..9_000 {
        let reply = run_with(&mut interpreter, &format!("return {number}"), |_| Vec::new());
        assert_eq!(reply, format!(":{number}\r\n"));
        assert!(interpreter.scripts_count() <= 8_192);
    }
    let many = "local t = {} for i = 1, 7900 do t[i] = 'v' end return redis.call(unpack(t))";
    assert_eq!(run_with(&mut interpreter, many, |_| b":1\r\n".to_vec()), ":1\r\n");
}
