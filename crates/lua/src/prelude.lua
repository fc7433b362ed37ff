-- The sandbox: the environments of scripts and functions, and the entry points that run them.
--
-- This file and `guards.lua` add to `host.own`; a script sees what `host.allowed` selects from that
-- and from Lua's globals. A user's scripts share one state and must not affect each other, so every
-- table that they see is an empty, read-only proxy.

local host = ...

local error, getmetatable, ipairs, pairs, pcall, select, setmetatable, tostring, type, xpcall =
  error, getmetatable, ipairs, pairs, pcall, select, setmetatable, tostring, type, xpcall
local own, compile, place, random, raised =
  host.own, host.compile, host.place, host.random, host.raised
local concat, floor = own.table.concat, math.floor

-- The stock functions, for patterns that take no time.
local find, sub = string.find, string.sub

own._G, own.coroutine = {}, {}

-- The longest text that a library registers, and the most flags: they are copied out of Lua.
local TEXT_MAX, FLAGS_MAX = 4096, 64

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

-- Errors raised through `mlua` are userdata. This converts them to strings or, for error replies,
-- to tables as in Redis. No error shows a line of the sandbox, which in Redis is C code.
local function plain(problem)
  if type(problem) == "string" then
    local _, last = find(problem, "^prelude:%d%d?%d?: ")
    return last and sub(problem, last + 1) or problem
  elseif type(problem) ~= "userdata" then
    return problem
  end
  local text, is_reply = raised()
  if text == nil then
    -- `mlua` adds the kind of the error and a traceback.
    text = tostring(problem)
    local _, last = find(text, "^%a+ error: ")
    return sub(text, (last or 0) + 1, (find(text, "\nstack traceback:", 1, true) or 0) - 1)
  elseif is_reply then
    return {err = text}
  end
  return text
end

host.guard(host, check_writable, plain)

-- The environment of what runs now, which the chunks that it compiles get too.
local environment

local function load_text(text, name)
  if type(text) ~= "string" and type(text) ~= "number" then
    error("bad argument #1 to 'loadstring' (string expected, got " .. type(text) .. ")", 2)
  end
  local chunk, problem = compile(text, name or text, environment)
  if chunk then
    return chunk
  end
  return nil, problem
end
own._G.loadstring = load_text

function own._G.load(piece, name)
  local pieces = {}
  while true do
    local one = piece()
    if one == nil or one == "" then
      return load_text(concat(pieces), name or "=(load)")
    end
    pieces[#pieces + 1] = one
  end
end

local globals = {}

own.cjson.null = host.null
function own.cjson.new()
  return globals.cjson
end

function own.math.random(...)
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
own.math.randomseed = host.seed

own.os = {}
function own.os.clock()
  return own.redis.micros("clock") / 1e6
end

local redis, registering = own.redis, {log = own.redis.log}
own.loading = registering

for name, value in pairs {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = host.version, REDIS_VERSION_NUM = host.version_number,
} do
  redis[name], registering[name] = value, value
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
        if type(flag) ~= "string" or #flag > TEXT_MAX or #flags >= FLAGS_MAX then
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

-- The callbacks of the library that is loading, by lowercase name.
local callbacks

function registering.register_function(...)
  if not callbacks then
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
  problem = problem or host.register(tostring(name), description, flags or {})
  if problem then
    error({err = "ERR " .. problem})
  end
  callbacks[tostring(name):lower()] = callback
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

local allowed = host.allowed(own)
local loading = showing(strict(allowed.loading))
local at_load = strict { redis = loading, server = loading }
for name, value in pairs(allowed._G) do
  globals[name] = value
end
allowed._G, allowed.loading = nil, nil
for name, contents in pairs(allowed) do
  globals[name] = showing(contents)
end
-- Valkey's name for it.
globals.server = globals.redis

local strings = getmetatable("")
strings.__index, strings.__metatable = allowed.string, showing {__index = globals.string}

-- Functions have the same globals as scripts, except `KEYS` and `ARGV`. While a library loads, it
-- sees only the means to register them.
local at_call = {}
for name, value in pairs(globals) do
  at_call[name] = value
end
local now = { __index = at_call, __newindex = refuse_write, __metatable = lock }
local scripts, functions = showing(globals), setmetatable({}, now)
is_shown[functions] = true
globals._G, at_call._G = scripts, functions
strict(globals)
strict(at_call)

local compiled, take_arguments = {}, host.arguments

-- The host drops the state if one of these does not return.
return {
  scripts = scripts,
  functions = functions,
  loading = at_load,
  compiled = compiled,
  run_script = function(index)
    environment, globals.KEYS, globals.ARGV = scripts, take_arguments()
    local is_done, result = xpcall(compiled[index], explained)
    globals.KEYS, globals.ARGV = nil, nil
    return is_done, result
  end,
  run_function = function(called)
    local keys, arguments = take_arguments()
    environment = functions
    return xpcall(function()
      return called(keys, arguments)
    end, explained)
  end,
  load = function(library)
    local registered = {}
    now.__index, callbacks = at_load, registered
    local is_done, problem = pcall(library)
    now.__index, callbacks = at_call, nil
    if is_done then
      return registered
    end
    problem = plain(problem)
    return nil, type(problem) == "table" and problem.err or "ERR " .. tostring(problem)
  end,
}
