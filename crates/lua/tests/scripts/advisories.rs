//! The published advisories for Lua in Redis. The embedded Lua has none of their fixes, so each
//! case shows that a script cannot get to the flaw.

use crate::run;

#[track_caller]
fn check(cases: &[(&str, &str)]) {
    for (body, expected) in cases {
        let reply = run(body);
        assert!(reply.contains(expected), "{body}: {reply}");
    }
}

/// CVE-2025-49844: the collector frees a chunk's name while the parser still needs it.
#[test]
fn neither_a_script_nor_the_collector_runs_inside_the_parser() {
    // A reader that the parser called would not be called again after the first error.
    let reading = "local count = 0
        load(function() count = count + 1 collectgarbage() return count < 9 and ') ' or nil end)
        return count";
    // The stock `load` would give this chunk a name that was freed, and is then overwritten.
    let collecting = "local chunk = load(function() collectgarbage() collectgarbage() end)
        local others = {} for i = 1, 100 do others[i] = 'x' .. 100000 + i end
        return string.dump(chunk):match('=%(loa.%)')";
    check(&[(reading, ":9\r\n"), (collecting, "=(load)")]);
}

/// CVE-2025-46817: the number of results of `unpack` overflows.
#[test]
fn unpack_takes_no_range_that_overflows() {
    let ranges =
        ["0, 2^31 - 1", "-2^31, 2^31 - 1", "-2, 2^31 - 1", "-2^31, -1", "0/0, 1", "1, 2^32"];
    for range in ranges {
        check(&[(&format!("return unpack({{1, 2, 3}}, {range})"), "too many results")]);
    }
    check(&[("return unpack({1}, '-2147483648', '0x7fffffff')", "too many results")]);
}

/// CVE-2025-46818, CVE-2022-24735: a script changes what later scripts use.
#[test]
fn nothing_that_scripts_share_can_be_changed() {
    check(&[
        ("getmetatable('').__index = {}", "readonly table"),
        ("getmetatable('').__index.len = 1", "readonly table"),
        ("rawset(getmetatable('').__index, 'len', 1)", "readonly table"),
        ("setmetatable(nil, {})", "table expected"),
        ("setmetatable(0, {})", "table expected"),
        ("setmetatable(cjson.null, {})", "table expected"),
        ("rawset(_G, 'redis', {})", "readonly table"),
        ("setmetatable(redis, nil)", "readonly table"),
        ("loadstring('tostring = 1')()", "readonly table"),
        ("return getfenv(0)", "nonexistent global"),
        ("return newproxy()", "nonexistent global"),
        ("return type(select(2, pcall(cjson.decode, '')))", "string"),
    ]);
}

/// CVE-2025-46819: the lexer's count of `=` in a long bracket overflows, which takes a gigabyte.
#[test]
fn no_text_is_long_enough_to_overflow_the_lexer() {
    let pieces = "local piece, count = ('='):rep(2^24), 0
        return load(function() count = count + 1
            return count == 1 and 'return [' or count < 130 and piece or nil end)";
    check(&[("return loadstring('return [' .. ('='):rep(2^30))", "not enough memory")]);
    check(&[(pieces, "not enough memory")]);
}

/// CVE-2024-46981: a script tunes the collector, or leaves finalizers for it.
#[test]
fn the_collector_cannot_be_stopped_or_given_code() {
    let stopping = "collectgarbage('stop') collectgarbage('setpause', 1e6)
        for i = 1, 2e5 do local t = {i} end return collectgarbage('count') < 4096";
    let finalizing = "local ran setmetatable({}, {__gc = function() ran = 1 end})
        collectgarbage() return ran or 0";
    check(&[(stopping, ":1\r\n"), (finalizing, ":0\r\n")]);
}

/// CVE-2015-4335, CVE-2022-0543: bytecode, and the loader of modules.
#[test]
fn only_text_is_loaded() {
    let dumped = "local code = string.dump(function() end)";
    let piecewise = "load(function() local piece = code code = nil return piece end)";
    check(&[
        (&format!("{dumped} return select(2, loadstring(code))"), "binary chunk"),
        (&format!("{dumped} return select(2, {piecewise})"), "binary chunk"),
        ("\x1bLuaQ", "binary chunk"),
        ("return package", "nonexistent global"),
    ]);
}

/// CVE-2024-31449, CVE-2022-24834, CVE-2020-14147, CVE-2018-11218 and CVE-2018-11219 are in C
/// libraries that are written in Rust here.
#[test]
fn the_libraries_take_extreme_sizes() {
    check(&[
        ("return bit.tohex(65535, -2147483648)", "0000FFFF"),
        ("return cjson.encode(('a'):rep(2^30))", "not enough memory"),
        ("return cmsgpack.unpack('\\219\\255\\255\\255\\255a')", "Missing bytes"),
        ("return cmsgpack.unpack('\\221\\255\\255\\255\\255a')", "Missing bytes"),
        ("return #cmsgpack.pack(('a'):rep(7000):byte(1, -1))", ":7000"),
        ("return struct.pack('>I2147483648', '10')", "size overflow"),
        ("return struct.unpack('bc0', '\\255')", "$0"),
        ("return struct.unpack('c2147483647', 'a', 2^31)", "too short"),
    ]);
}

/// CVE-2021-32626, CVE-2022-24736: a reply overflows Lua's stack; a missing error handler.
#[test]
fn deep_values_and_odd_errors_are_answered() {
    check(&[
        ("local t = {} t[1] = t return t", "reached lua stack limit"),
        ("local t = {} t.map = {[t] = 1} return t", "reached lua stack limit"),
        ("return __redis__err__handler", "nonexistent global"),
        ("error()", "-ERR nil"),
        ("error(setmetatable({}, {__newindex = error}))", "-ERR "),
    ]);
}
