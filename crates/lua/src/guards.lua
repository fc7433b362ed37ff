-- The replacements for standard functions that are written in Lua. The stock ones are written in C,
-- where no hook runs; they cast numbers to 32 bits, bypass metatables, and catch errors.

local host, check_writable, plain = ...

local own, patterns, spend, is_dense = host.own, host.patterns, host.spend, host.is_dense
local collect, dump, insert, remove, sort, unpack =
  collectgarbage, string.dump, table.insert, table.remove, table.sort, unpack
local create, resume, yield = coroutine.create, coroutine.resume, coroutine.yield
local error, next, pcall, rawget, rawset, select, setmetatable, tonumber, tostring, type =
  error, next, pcall, rawget, rawset, select, setmetatable, tonumber, tostring, type
local byte, concat, huge = string.byte, own.table.concat, math.huge

local globals, coroutine, string, table = own._G, own.coroutine, own.string, own.table

-- No array that fits into memory is longer, though a sparse table may claim to be.
local LENGTH_MAX = host.memory_max / 16
local INDEX_MAX = 2 ^ 30 - 1

-- C code moves a few elements for free, and up to many for a price, in about ten milliseconds.
local FEW, MANY = 64, 2 ^ 20

-- More do not fit on Lua's stack.
local RESULTS_MAX = 10000

-- Positions and captures of a match.
local CAPTURES_MAX = 34

-- Resuming recurses for each coroutine: this keeps that within the stack.
local COROUTINES_MAX = 8

-- The work of raising and catching an error, and of resuming: each coroutine counts instructions
-- for itself, and the hook never sees its last ones.
local CATCH_WORK, RESUME_WORK = 200, 50

-- Every error that is caught passes through here. Spending fails in a killed script, and where the
-- stack or heap is too full to count work; then the error goes on to the next catcher, and at last
-- ends the script.
local function catch(problem)
  spend(CATCH_WORK)
  return plain(problem)
end

-- `pcall` returns a command's error as a string, as before Redis 7.
local function caught(is_done, ...)
  if is_done then
    return true, ...
  end
  local problem = catch((...))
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
  local _, result = caught(pcall(handler, catch((...))))
  return false, result
end

-- The stock `xpcall` would run the handler inside the hook, where no other hook runs.
function globals.xpcall(called, handler)
  return handled(handler, pcall(called))
end

local depth = 0

local function resumed(depth_before, is_called, is_done, ...)
  depth = depth_before
  if not is_called then
    error(catch(is_done), 0)
  elseif not is_done then
    return false, catch((...))
  end
  spend(RESUME_WORK)
  return true, ...
end

function coroutine.resume(...)
  if depth >= COROUTINES_MAX then
    return false, "C stack overflow"
  end
  depth = depth + 1
  return resumed(depth - 1, pcall(resume, ...))
end

-- Spending gives a coroutine the hook's current period, so each does when it gets control.
local function woken(...)
  spend(0)
  return ...
end

function coroutine.create(body)
  if type(body) ~= "function" then
    error("bad argument #1 to 'create' (Lua function expected)", 2)
  end
  return create(function(...)
    return body(woken(...))
  end)
end

function coroutine.yield(...)
  return woken(yield(...))
end

local function passed_on(is_done, ...)
  if is_done then
    return ...
  end
  error((...), 0)
end

function coroutine.wrap(body)
  local created, resume = coroutine.create(body), coroutine.resume
  return function(...)
    return passed_on(resume(created, ...))
  end
end

function globals.collectgarbage(what)
  if what == "count" then
    return collect(what)
  elseif what == nil or what == "collect" or what == "step" then
    -- A kilobyte takes about as long to visit as 32 instructions.
    spend(collect("count") * 32)
    -- Spending again shows the hook what was freed, which would hide a new object.
    return woken(collect(what or "collect"))
  end
  -- A script must not stop or tune the collector, which the next one needs too.
  return 0
end

function globals.rawset(changed, key, value)
  check_writable(changed)
  return rawset(changed, key, value)
end

function globals.setmetatable(changed, metatable)
  check_writable(changed)
  return setmetatable(changed, metatable)
end

local function length(list)
  return type(list) == "table" and #list or 0
end

local function check_type(value, wanted, number, name)
  if type(value) ~= wanted then
    local why = wanted .. " expected, got " .. type(value)
    error("bad argument #" .. number .. " to '" .. name .. "' (" .. why .. ")", 3)
  end
end

-- Prepares to move the elements from a position on. Returns whether that must be done in Lua.
local function is_slow(list, at)
  local last = length(list)
  if not (last <= LENGTH_MAX and at <= LENGTH_MAX and at >= -LENGTH_MAX) then
    error("position out of bounds", 3)
  elseif last - at <= FEW or type(list) ~= "table" then
    return false
  elseif last - at > MANY or at < 1 or not is_dense(list, at, last) then
    return true
  end
  spend(last - at)
  return false
end

-- Rounds towards zero, as C does.
local function whole(number)
  return number - number % (number < 0 and -1 or 1)
end

function globals.unpack(...)
  local list, first, last = ...
  local from, to = tonumber(first) or 1, tonumber(last) or length(list)
  if from > to and type(list) == "table" then
    return
  elseif not (from >= -INDEX_MAX and to <= INDEX_MAX and to - from < RESULTS_MAX) then
    error("too many results to unpack", 2)
  elseif to - from > FEW then
    spend(to - from)
  end
  return unpack(...)
end

function table.insert(list, ...)
  check_writable(list)
  local at = select("#", ...) == 2 and tonumber((...))
  if at and is_slow(list, at) then
    at = whole(at)
    for index = #list, at, -1 do
      rawset(list, index + 1, rawget(list, index))
    end
    rawset(list, at, (select(2, ...)))
    return
  end
  return insert(list, ...)
end

function table.remove(list, at)
  local from = tonumber(at)
  if from and is_slow(list, from) then
    if from < 1 then
      return
    end
    from = whole(from)
    local last, removed = #list, rawget(list, from)
    for index = from, last - 1 do
      rawset(list, index, rawget(list, index + 1))
    end
    rawset(list, last, nil)
    return removed
  end
  return remove(list, at)
end

function table.foreachi(list, visit)
  check_type(list, "table", 1, "foreachi")
  for index = 1, #list do
    local result = visit(index, rawget(list, index))
    if result ~= nil then
      return result
    end
  end
end

function table.foreach(list, visit)
  check_type(list, "table", 1, "foreach")
  for key, value in next, list do
    local result = visit(key, value)
    if result ~= nil then
      return result
    end
  end
end

function table.maxn(list)
  check_type(list, "table", 1, "maxn")
  local most = 0
  for key in next, list do
    if type(key) == "number" and key > most then
      most = key
    end
  end
  return most
end

-- Comparing in Lua lets the hook run. The stock function recurses only into the smaller half.
function table.sort(list, is_before)
  if length(list) > LENGTH_MAX then
    error("position out of bounds", 2)
  end
  return sort(list, function(one, other)
    if is_before then
      return is_before(one, other)
    end
    return one < other
  end)
end

-- Nothing loads the result. It recurses as deep as functions are nested, which the parser limits.
function string.dump(dumped)
  local code = dump(dumped)
  spend(#code / 4)
  return code
end

string.find, string.match = patterns.find, patterns.match

-- Takes a number for a string, as C functions do.
local function as_text(value)
  return type(value) == "number" and tostring(value) or value
end

function string.gmatch(text, pattern)
  text, pattern = as_text(text), as_text(pattern)
  check_type(text, "string", 1, "gmatch")
  check_type(pattern, "string", 2, "gmatch")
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
  if limit ~= nil then
    limit = tonumber(limit) or limit
    check_type(limit, "number", 4, "gsub")
    limit = limit < huge and whole(limit) or huge
  end
  if type(by) ~= "table" and type(by) ~= "function" then
    return patterns.replace(text, pattern, by, limit)
  end
  text, pattern = as_text(text), as_text(pattern)
  check_type(text, "string", 1, "gsub")
  check_type(pattern, "string", 2, "gsub")
  local is_anchored = byte(pattern, 1) == 94
  local parts, at, count = {}, 0, 0
  while at <= #text and count < (limit or huge) do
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

string.gfind = string.gmatch
