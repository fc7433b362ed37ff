-- The sandbox: the environment of scripts, and the entry points that run them.
--
-- Scripts share one interpreter and must be isolated from each other, so every shared table that
-- they see is an empty, read-only proxy.

local host = ...

local error, getmetatable, ipairs, loadstring, next, pairs, pcall, rawget, rawset, select, setfenv,
  setmetatable, tostring, type, unpack, xpcall =
  error, getmetatable, ipairs, loadstring, next, pairs, pcall, rawget, rawset, select, setfenv,
  setmetatable, tostring, type, unpack, xpcall
local byte, concat, floor = string.byte, table.concat, math.floor
local place, random, raised = host.place, host.random, host.raised

-- Positions and captures of a match.
local CAPTURES_MAX = 34

-- The longest text that a library registers: it is copied out of Lua's memory.
local TEXT_MAX = 4096

local READONLY = "Attempt to modify a readonly table"

local function refuse_write()
  error(READONLY, 2)
end

-- What `getmetatable` returns for a read-only table.
local lock = {}
setmetatable(lock, {__newindex = refuse_write, __metatable = lock})

local is_shown = setmetatable({[lock] = true}, {__mode = "k"})

local function check_writable(changed)
  if is_shown[changed] then
    error(READONLY, 3)
  end
end

host.guard(host, check_writable)

local function showing(contents)
  local shown = {}
  is_shown[shown] = true
  return setmetatable(shown, {__index = contents, __newindex = refuse_write, __metatable = lock})
end

-- Makes reading a missing name an error.
local function strict(contents)
  return setmetatable(contents, {
    __index = function(_, name)
      error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
    end,
  })
end

local globals = {}
local scripts = showing(strict(globals))

-- Not `getfenv` and `setfenv`, which reach the environments of shared functions, nor `newproxy`,
-- whose finalizers would run within the scripts of other users.
for _, name in ipairs {
  "_VERSION", "assert", "error", "gcinfo", "getmetatable", "ipairs", "next", "pairs", "rawequal",
  "rawget", "select", "tonumber", "tostring", "type", "unpack",
} do
  globals[name] = _G[name]
end

-- Resuming recurses for each coroutine: this keeps that within the stack.
local COROUTINES_MAX = 8

local create, resume = coroutine.create, coroutine.resume
local depth = 0

local function left(...)
  depth = depth - 1
  return ...
end

local plain

local function resumed_plainly(is_done, problem, ...)
  if is_done then
    return true, problem, ...
  end
  return false, plain(problem)
end

function coroutine.resume(resumed, ...)
  if depth >= COROUTINES_MAX then
    return false, "C stack overflow"
  end
  depth = depth + 1
  return resumed_plainly(left(resume(resumed, ...)))
end

local function passed_on(is_done, ...)
  if is_done then
    return ...
  end
  error((...), 0)
end

function coroutine.wrap(body)
  local created, resume = create(body), coroutine.resume
  return function(...)
    return passed_on(resume(created, ...))
  end
end

local patterns = host.patterns
string.find, string.match = patterns.find, patterns.match

function string.gmatch(text, pattern)
  local at = 0
  local function continued(first, last, ...)
    if first == nil then
      at = nil
      return nil
    end
    at = last > first and last or last + 1
    return ...
  end
  return function()
    if at == nil or at > #text then
      return nil
    end
    return continued(patterns.next(text, pattern, at, false))
  end
end

-- The replacement for a match: from a table or a function, or else the match itself.
local function replaced(text, by, first, last, ...)
  local value
  if type(by) == "table" then
    value = by[(...)]
  else
    value = by(...)
  end
  if not value then
    return text:sub(first + 1, last)
  elseif type(value) ~= "string" and type(value) ~= "number" then
    error("invalid replacement value (a " .. type(value) .. ")", 3)
  end
  return value
end

function string.gsub(text, pattern, by, limit)
  if type(by) ~= "table" and type(by) ~= "function" then
    return patterns.replace(text, pattern, by, limit)
  end
  text, pattern = tostring(text), tostring(pattern)
  local is_anchored = byte(pattern, 1) == 94
  local parts, at, count = {}, 0, 0
  while at <= #text and count < (limit or math.huge) do
    local found = {patterns.next(text, pattern, at, is_anchored)}
    local first, last = found[1], found[2]
    if not first then
      break
    end
    count = count + 1
    parts[#parts + 1] = text:sub(at + 1, first)
    parts[#parts + 1] = replaced(text, by, unpack(found, 1, CAPTURES_MAX))
    at = last
    if last == first then
      parts[#parts + 1] = text:sub(at + 1, at + 1)
      at = at + 1
    end
    if is_anchored then
      break
    end
  end
  parts[#parts + 1] = text:sub(at + 1)
  return concat(parts), count
end

local libraries = {}
for _, name in ipairs { "coroutine", "math", "string", "table" } do
  libraries[name] = {}
  for key, value in pairs(_G[name]) do
    libraries[name][key] = value
  end
end
local collect = collectgarbage
local strings = getmetatable("")

-- Functions that are made from here on have this environment.
setfenv(1, scripts)

for library, functions in pairs(host.libraries) do
  libraries[library] = functions
end
libraries.cjson.null = host.null
libraries.cjson.new = function()
  return globals.cjson
end

globals._G = scripts

function globals.collectgarbage(what, ...)
  -- A script must not stop or tune the shared collector.
  if what == nil or what == "collect" or what == "count" or what == "step" then
    return collect(what or "collect", ...)
  end
  return 0
end

local function text_only(chunk, name)
  if type(chunk) == "string" and byte(chunk, 1) == 27 then
    return nil, "attempt to load a binary chunk"
  end
  return loadstring(chunk, name or chunk)
end
globals.loadstring = text_only

function globals.load(piece, name)
  local pieces = {}
  while true do
    local one = piece()
    if one == nil or one == "" then
      return text_only(concat(pieces), name or "=(load)")
    end
    pieces[#pieces + 1] = one
  end
end

function globals.rawset(changed, key, value)
  check_writable(changed)
  return rawset(changed, key, value)
end

function globals.setmetatable(changed, metatable)
  check_writable(changed)
  return setmetatable(changed, metatable)
end

-- Errors raised by the host are userdata. This converts them to strings or, for command errors, to
-- tables as in Redis.
function plain(problem)
  if type(problem) ~= "userdata" then
    return problem
  end
  local text, is_reply = raised()
  if text == nil then
    return tostring(problem)
  elseif is_reply then
    return {err = text}
  end
  return text
end

-- `pcall` returns a command's error as a string, as before Redis 7.
local function caught(is_done, problem, ...)
  if is_done then
    return true, problem, ...
  end
  problem = plain(problem)
  if type(problem) == "table" and type(problem.err) == "string" then
    problem = problem.err
  end
  return false, problem
end

function globals.pcall(called, ...)
  return caught(pcall(called, ...))
end

local function handled(handler, is_done, ...)
  if is_done then
    return true, ...
  end
  local _, result = caught(pcall(handler, plain((...))))
  return false, result
end

-- The built-in `xpcall` would run the handler inside the kill hook, where it cannot be killed.
function globals.xpcall(called, handler)
  return handled(handler, pcall(called))
end

local math = libraries.math

function math.random(...)
  local count, least, most = select("#", ...), ...
  local chosen = random()
  if count == 0 then
    return chosen
  elseif count == 1 then
    least, most = 1, least
  elseif count > 2 then
    error("wrong number of arguments", 2)
  end
  least, most = least + 0, most + 0
  if least > most then
    error("bad argument #" .. count .. " to 'random' (interval is empty)", 2)
  end
  return floor(chosen * (most - least + 1)) + least
end
math.randomseed = host.seed

local redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = host.version, REDIS_VERSION_NUM = host.version_number,
}
libraries.redis = redis

for name, value in pairs(host.redis) do
  redis[name] = value
end

function redis.error_reply(...)
  local text = ...
  if select("#", ...) ~= 1 or type(text) ~= "string" then
    return {err = "ERR wrong number or type of arguments"}
  end
  text = text:gsub("^%-", "")
  return {err = text:find(" ", 1, true) and text or "ERR " .. text}
end

function redis.status_reply(...)
  local text = ...
  if select("#", ...) ~= 1 or type(text) ~= "string" then
    return {err = "ERR wrong number or type of arguments"}
  end
  return {ok = text}
end

-- Effects are replicated, always.
function redis.replicate_commands()
  return true
end

function redis.breakpoint()
  return false
end

function redis.debug() end

for name, contents in pairs(libraries) do
  globals[name] = showing(contents)
end

strings.__metatable = showing {__index = globals.string}

-- Functions have the same globals as scripts, except `KEYS` and `ARGV`. While a library loads, only
-- the registration API is visible.
local loaded = {}
local registering = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REDIS_VERSION = host.version, REDIS_VERSION_NUM = host.version_number,
  log = redis.log,
}
local at_load = strict { redis = showing(strict(registering)) }
local at_call = strict {}
for name, value in pairs(globals) do
  rawset(at_call, name, value)
end
local now = { __index = at_call, __newindex = refuse_write, __metatable = lock }
local functions = {}
is_shown[functions] = true
setmetatable(functions, now)
rawset(at_call, "_G", functions)

local function named_arguments(given)
  local name, callback, description, flags
  if type(given) ~= "table" then
    return "calling redis.register_function with a single argument is only applicable to Lua "
      .. "table (representing named arguments)."
  end
  for key, value in pairs(given) do
    if type(key) ~= "string" then
      return "named argument key given to redis.register_function is not a string"
    end
    key = key:lower()
    if key == "function_name" then
      if type(value) ~= "string" then
        return "function_name argument given to redis.register_function must be a string"
      end
      name = value
    elseif key == "description" then
      if type(value) ~= "string" then
        return "description argument given to redis.register_function must be a string"
      end
      description = value
    elseif key == "callback" then
      if type(value) ~= "function" then
        return "callback argument given to redis.register_function must be a function"
      end
      callback = value
    elseif key == "flags" then
      if type(value) ~= "table" then
        return "flags argument to redis.register_function must be a table representing function "
          .. "flags"
      end
      flags = {}
      for _, flag in ipairs(value) do
        if type(flag) ~= "string" or #flag > TEXT_MAX then
          return "unknown flag given"
        end
        flags[#flags + 1] = flag
      end
    else
      return "unknown argument given to redis.register_function"
    end
  end
  if not name then
    return "redis.register_function must get a function name argument"
  elseif not callback then
    return "redis.register_function must get a callback argument"
  end
  return nil, name, callback, description, flags
end

function registering.register_function(...)
  if now.__index ~= at_load then
    error({err = "ERR redis.register_function can only be called on FUNCTION LOAD command"})
  end
  local count, name, callback = select("#", ...), ...
  local problem, description, flags
  if count == 1 then
    problem, name, callback, description, flags = named_arguments(name)
  elseif count ~= 2 then
    problem = "wrong number of arguments to redis.register_function"
  elseif type(name) ~= "string" and type(name) ~= "number" then
    problem = "first argument to redis.register_function must be a string"
  elseif type(callback) ~= "function" then
    problem = "second argument to redis.register_function must be a function"
  end
  if not problem and #tostring(name) + #(description or "") > TEXT_MAX then
    problem = "the name and description of a function are too long"
  end
  problem = problem or host.register(tostring(name), callback, description, flags or {})
  if problem then
    error({err = "ERR " .. problem})
  end
end

-- Adds the source location to an error.
local function explained(problem)
  problem = plain(problem)
  if type(problem) ~= "table" then
    problem = {err = "ERR " .. tostring(problem)}
  end
  local source, line = place()
  if source then
    problem.source, problem.line = source, line
  end
  return problem
end

return {
  scripts = scripts,
  functions = functions,
  run_script = function(script, keys, arguments)
    depth = 0
    globals.KEYS, globals.ARGV = keys, arguments
    return xpcall(script, explained)
  end,
  run_function = function(called, keys, arguments)
    depth = 0
    -- A killed load may not have restored this.
    now.__index = at_call
    return xpcall(function()
      return called(keys, arguments)
    end, explained)
  end,
  load = function(library)
    now.__index = at_load
    local is_done, problem = pcall(library)
    now.__index = at_call
    problem = plain(problem)
    if is_done then
      return nil
    end
    return type(problem) == "table" and problem.err or "ERR " .. tostring(problem)
  end,
}
