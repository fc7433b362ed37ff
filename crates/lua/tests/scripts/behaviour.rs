//! What scripts see of Lua and of commands.

use lua::Interpreter;

use crate::{run, run_with};

#[test]
fn values_become_replies() {
    let expected = [
        ("return 'hello'", "$5\r\nhello\r\n"),
        ("return 100.5", ":100\r\n"),
        ("return true", ":1\r\n"),
        ("return false", "$-1\r\n"),
        ("return nil", "$-1\r\n"),
        ("return {1,2,{'x'},nil,4}", "*3\r\n:1\r\n:2\r\n*1\r\n$1\r\nx\r\n"),
        ("return {ok='fine'}", "+fine\r\n"),
        ("return {err='ERR bad'}", "-ERR bad\r\n"),
        ("return _G", "*0\r\n"),
        (
            "return {KEYS[1], KEYS[2], ARGV[1], #KEYS}",
            "*4\r\n$2\r\nk1\r\n$2\r\nk2\r\n$2\r\na1\r\n:2\r\n",
        ),
        ("return {double=3.5}", "$3\r\n3.5\r\n"),
        ("return redis.sha1hex('')", "$40\r\nda39a3ee5e6b4b0d3255bfef95601890afd80709\r\n"),
        ("return redis.call('set', 'a', 1)", "+OK\r\n"),
        ("return redis.call('set', 'a', 1).ok", "$2\r\nOK\r\n"),
        ("return tostring(1e15)", "$5\r\n1e+15\r\n"),
    ];
    for (body, reply) in expected {
        assert_eq!(run(body), reply, "{body}");
    }
}

#[test]
fn errors_include_their_location() {
    let expected = [
        ("return foo", "Script attempted to access nonexistent global variable 'foo'"),
        ("a = 1", "Attempt to modify a readonly table script: "),
        ("return 1 + nil", "attempt to perform arithmetic on a nil value"),
        ("error('x')", "-ERR user_script:1: x script: "),
        ("\nerror({err='MINE y'})", ", on @user_script:2."),
        ("setmetatable(_G, {})", "Attempt to modify a readonly table"),
        ("getmetatable(_G).__index = {}", "Attempt to modify a readonly table"),
        ("redis.call = 1", "Attempt to modify a readonly table"),
        ("rawset(redis, 'call', 1)", "Attempt to modify a readonly table"),
        ("cjson.decode('[1,')", "Expected value but found T_END at character 4"),
        ("bad script", "-ERR Error compiling script (new function): user_script:1: '=' expected"),
        (
            "return loadstring(string.dump(function() return 1 end))()",
            "attempt to call a nil value",
        ),
        ("redis.call({})", "Lua redis lib command arguments must be strings or integers"),
        ("redis.call()", "Please specify at least one argument"),
        ("return getmetatable('').__index.x.y", "attempt to index field 'x'"),
        ("setfenv(0, {})", "nonexistent global variable 'setfenv'"),
        ("return getfenv(string.gsub)", "nonexistent global variable 'getfenv'"),
        ("return newproxy(true)", "nonexistent global variable 'newproxy'"),
        ("table.insert(string, 'leak')", "readonly table"),
        ("rawset(getmetatable(_G), 1, 'leak')", "readonly table"),
        ("return unpack({1}, 0, 2147483647)", "too many results"),
        ("return unpack({1}, -2147483648, 2147483647)", "too many results"),
        ("table.insert({}, -2147483647, 1)", "out of bounds"),
        ("return cmsgpack.unpack(('a'):rep(1e5))", "too many results"),
        ("return struct.unpack(('b'):rep(1e5), ('a'):rep(1e5))", "too many results"),
        ("return string.rep('x', 1e9)", "not enough memory"),
        ("return dofile('x')", "nonexistent global variable 'dofile'"),
        ("string.gmatch({}, 'a')", "bad argument #1 to 'gmatch' (string expected, got table)"),
        ("return math.random(3, 1)", "interval is empty"),
    ];
    let mut interpreter = Interpreter::default();
    for (body, text) in expected {
        let reply = run_with(&mut interpreter, body, |_| b"+OK\r\n".to_vec());
        assert!(reply.contains(text), "{body}: {reply}");
    }
    assert_eq!(run_with(&mut interpreter, "return 1", |_| Vec::new()), ":1\r\n");
}

#[test]
fn errors_do_not_show_the_sandbox() {
    let full = "local j = '\"' .. ('x'):rep(4e7) .. '\"' collectgarbage() collectgarbage() \
                local kept = ('x'):rep(2e8)";
    for (setup, call, text) in [
        ("", "table.sort, {3, 'a', 2}", "attempt to compare "),
        ("", "table.insert, {}, 1, 2, 3", "wrong number of arguments to 'insert'"),
        (full, "cjson.decode, j", "not enough memory"),
    ] {
        let caught = run(&format!("{setup} return {{ok = select(2, pcall({call}))}}"));
        assert!(caught.starts_with(&format!("+{text}")), "{caught}");
        let raised = run(&format!("{setup} local function on(f, ...) f(...) end on({call})"));
        assert!(raised.starts_with(&format!("-ERR {text}")), "{raised}");
        assert!(!(caught + &raised).contains("prelude"), "{raised}");
    }
}

#[test]
fn errors_of_commands_are_raised_or_returned() {
    let mut interpreter = Interpreter::default();
    let wrong = |_: &[Vec<u8>]| b"-WRONGTYPE no\r\n".to_vec();
    let mut run = |body: &str| run_with(&mut interpreter, body, wrong);
    assert_eq!(run("return redis.pcall('get', 'a').err"), "$12\r\nWRONGTYPE no\r\n");
    assert!(run("return redis.call('get', 'a')").starts_with("-WRONGTYPE no script: "));
    let caught = "local ok, text = pcall(redis.call, 'get', 'a') return {tostring(ok), text}";
    assert_eq!(run(caught), "*2\r\n$5\r\nfalse\r\n$12\r\nWRONGTYPE no\r\n");
}

#[test]
fn arguments_reach_commands_unchanged() {
    let mut interpreter = Interpreter::default();
    let mut called = Vec::new();
    let body = "redis.call('set', 'k', 9007199254740991, 0.1, '12039611435714932082')
        local many = {} for i = 1, 7000 do many[i] = 'v' .. i end
        return redis.call('rpush', unpack(many))";
    run_with(&mut interpreter, body, |words| {
        called.push(words.to_vec());
        b":1\r\n".to_vec()
    });
    let first: Vec<_> = called[0].iter().map(|word| String::from_utf8_lossy(word)).collect();
    let expected = ["set", "k", "9007199254740991", "0.1", "12039611435714932082"];
    assert_eq!(first, expected);
    assert_eq!(called[1].len(), 7001);
    assert_eq!(called[1][7000], b"v7000");
}

#[test]
fn patterns_match_as_in_lua() {
    let expected = [
        ("return {('hello world'):find('o w')}", "*2\r\n:5\r\n:7\r\n"),
        ("return {('hello'):find('l+')}", "*2\r\n:3\r\n:4\r\n"),
        ("return {('a.b'):find('.', 2, true)}", "*2\r\n:2\r\n:2\r\n"),
        ("return {('k=v'):match('(%w+)=(%w+)')}", "*2\r\n$1\r\nk\r\n$1\r\nv\r\n"),
        ("return ('  x '):match('^%s*(.-)%s*$')", "$1\r\nx\r\n"),
        ("return {('abc'):match('()b()')}", "*2\r\n:2\r\n:3\r\n"),
        ("return (('abc'):gsub('%w', '%0%0'))", "$6\r\naabbcc\r\n"),
        ("return {('abc'):gsub('', '-')}", "*2\r\n$7\r\n-a-b-c-\r\n:4\r\n"),
        ("return (('hello'):gsub('l', {l='L'}, 1))", "$5\r\nheLlo\r\n"),
        ("return (('a1b2'):gsub('%d', function(d) return d + 1 end))", "$4\r\na2b3\r\n"),
        ("return (('abc'):gsub('b', function() end))", "$3\r\nabc\r\n"),
        ("return ('f(a(b)c)d'):match('%b()')", "$7\r\n(a(b)c)\r\n"),
        ("return (('THE (q) f'):gsub('%f[%a]%a+', 'x'))", "$7\r\nx (x) x\r\n"),
        ("return ('xx yy'):match('(%a)%1 (%a)%2')", "$1\r\nx\r\n"),
        ("return ('a]b'):match('[]]')", "$1\r\n]\r\n"),
        ("return ('a-b'):match('[a-]+')", "$2\r\na-\r\n"),
        (
            "local t = {} for w in ('a b'):gmatch('%a') do t[#t+1] = w end return t",
            "*2\r\n$1\r\na\r\n$1\r\nb\r\n",
        ),
        ("local n = 0 for _ in ('abc'):gmatch('') do n = n + 1 end return n", ":4\r\n"),
        ("return string.gmatch(12345, 3)()", "$1\r\n3\r\n"),
        ("return (('abc'):gsub('%w', string.upper, '2'))", "$3\r\nABc\r\n"),
        ("return (('abc'):gsub('%w', 0, '1.5'))", "$3\r\n0bc\r\n"),
        ("return (string.gsub(123, 2, {['2'] = 'x'}, math.huge))", "$3\r\n1x3\r\n"),
        ("return ('hello'):find('xyz')", "$-1\r\n"),
        ("return {('hello'):find('', 10)}", "*2\r\n:6\r\n:5\r\n"),
    ];
    for (body, reply) in expected {
        assert_eq!(run(body), reply, "{body}");
    }
    for body in ["return ('a'):match('[a')", "return ('a'):match('%')", "return ('a'):match('(a')"]
    {
        assert!(run(body).starts_with("-ERR user_script:1: "), "{}", run(body));
    }
}

#[test]
fn guarded_functions_behave_as_in_lua() {
    let body = "local t = {3, 1} table.insert(t, 2) table.insert(t, 1, 9) table.sort(t) \
                table.remove(t, 1) table.sort(t, function(a, b) return a > b end) table.remove(t) \
                local _, why = xpcall(function() error('x', 0) end, string.upper) \
                return table.concat({why:rep(2), select('#', unpack({})), unpack(t)})";
    assert_eq!(run(body), "$5\r\nXX093\r\n");
    let most = "local t = {} for i = 1, 7999 do t[i] = 1 end return select('#', unpack(t))";
    assert_eq!(run(most), ":7999\r\n");
}

#[test]
fn counted_functions_behave_as_in_lua() {
    let expected = [
        ("table.concat({1, 'b', 2.5}, ', ')", "1, b, 2.5"),
        ("table.concat({'a', 'b', 'c'}, 0, 2) .. table.concat({'a'}, '', 2, 1)", "b0c"),
        ("select(2, pcall(table.concat, {{}}))", "invalid value (table) at index 1"),
        ("('ab'):rep('2') .. ('x'):rep(-1) .. string.rep(1, 2.9)", "abab11"),
        ("('aB'):upper() .. ('aB'):lower() .. ('aB'):reverse() .. string.char(65)", "ABabBaA"),
        ("math.max(1, '3', 2) .. math.min(2, -0.5)", "3-0.5"),
        ("string.format('%d', {})", "user_script:1: bad argument #2 to 'format' (number expected"),
        ("table.maxn({[7.5] = 1, x = 1})", "7.5"),
        ("table.foreach({a = 'b'}, function(k, v) return k .. v end)", "ab"),
        ("table.foreachi({5, 6}, function(i, v) return i == 2 and v .. 'th' or nil end)", "6th"),
        ("('a b'):gfind('%a ')()", "a "),
        ("select(2, loadstring('x x', '=mine'))", "mine:1: '=' expected near 'x'"),
        ("select(2, loadstring('x x'))", "[string \"x x\"]:1: '=' expected"),
        ("loadstring('return ARGV[1]')()", "a1"),
        ("select(2, pcall(coroutine.resume, 1))", "coroutine expected"),
    ];
    for (expression, text) in expected {
        let reply = run(&format!("return tostring(({expression}))"));
        assert!(reply.contains(text), "{expression}: {reply}");
    }
    let long = "local t = {} for i = 1, 20000 do t[i] = i end table.insert(t, 2, 'new') \
                return table.concat({table.remove(t, 1), #t, t[1], t[2], t[#t]}, ' ')";
    assert_eq!(run(long), "$19\r\n1 20000 new 2 20000\r\n");
}
