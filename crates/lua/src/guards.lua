-- Wraps standard library functions in the checks that they lack. They are written in C, so no hook
-- can interrupt them; they cast numbers to 32 bits, and bypass metatables.

local host, check_writable = ...

local foreach, foreachi, insert, remove, rep, sort, unpack =
  table.foreach, table.foreachi, table.insert, table.remove, string.rep, table.sort, unpack
local error, select, tonumber, type = error, select, tonumber, type
local pause, MEMORY_MAX = host.pause, host.memory_max

-- No array that fits into memory is longer, though a sparse table may claim to be.
local LENGTH_MAX = MEMORY_MAX / 16
local INDEX_MAX = 2 ^ 30 - 1

-- A script yields before it works on more elements than this.
local MANY = 10000

local function check_count(count)
  if not (count <= LENGTH_MAX and count >= -LENGTH_MAX) then
    error("position out of bounds", 3)
  elseif count > MANY then
    pause()
  end
end

local function length(list)
  return type(list) == "table" and #list or 0
end

function _G.unpack(...)
  local list, first, last = ...
  local from, to = tonumber(first) or 1, tonumber(last) or length(list)
  if from > to and type(list) == "table" then
    return
  elseif not (from >= -INDEX_MAX and to <= INDEX_MAX) then
    error("too many results to unpack", 2)
  end
  return unpack(...)
end

function string.rep(text, count)
  local times = tonumber(count)
  if times and (text == "" or times < 1) then
    return ""
  elseif times and times * (type(text) == "string" and #text or 1) > MEMORY_MAX then
    error("not enough memory", 2)
  end
  return rep(text, count)
end

function table.insert(list, ...)
  check_writable(list)
  if select("#", ...) > 1 then
    check_count(length(list) - (tonumber((...)) or 0))
  end
  return insert(list, ...)
end

function table.remove(list, at)
  if at then
    check_count(length(list) - (tonumber(at) or 0))
  end
  return remove(list, at)
end

function table.foreachi(list, visit)
  return foreachi(list, function(index, value)
    return visit(index, value)
  end)
end

function table.foreach(list, visit)
  return foreach(list, function(key, value)
    return visit(key, value)
  end)
end

-- Comparing in Lua lets the hook run.
function table.sort(list, is_before)
  return sort(list, function(one, other)
    if is_before then
      return is_before(one, other)
    end
    return one < other
  end)
end
