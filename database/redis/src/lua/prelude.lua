-- Builds the sandbox, and runs a script or a library in it.
local script, call, host = ...
local protected, check, find, type, unpack = pcall, host.check, host.find, type, unpack
local sub, gsub, rep, concat = string.sub, string.gsub, string.rep, table.concat
local insert, remove, sort = table.insert, table.remove, table.sort

-- These load code, reach the host, or run code where the time limit is not checked.
dofile, loadfile, load, loadstring, getfenv, setfenv, print, string.dump, string.gfind = nil
coroutine, newproxy, gcinfo, table.foreach, table.foreachi = nil

-- After a timeout, `check` raises the error again, so a script cannot catch it.
local function recover(ok, ...)
  if ok then return ok, ... end
  check()
  local problem = ...
  return false, type(problem) == "table" and problem.err or problem
end
function pcall(...) return recover(protected(...)) end
local function handle(handler, ok, ...)
  if ok then return ok, ... end
  return false, (select(2, recover(protected(handler, ...))))
end
function xpcall(body, handler) return handle(handler, recover(protected(body))) end

-- The C library never checks the time. These wrappers bound its loops.
local function bounded(index)
  index = tonumber(index)
  if not (index and index >= 0 and index <= 2 ^ 23) then error("index out of range", 3) end
  return index
end
function _G.unpack(list, first, last) return unpack(list, bounded(first or 1), bounded(last or #list)) end
function string.rep(text, count) return text == "" and "" or rep(text, count) end
function table.remove(list, index) return remove(list, bounded(index or #list), bounded(#list)) end
function table.insert(list, ...)
  if select("#", ...) > 1 then bounded(#list) bounded((...)) end
  return insert(list, ...)
end
function table.sort(list, less)
  return sort(list, less and function(a, b) return less(a, b) end or function(a, b) return a < b end)
end

local function captures(text, first, last, ...)
  if not first then return nil elseif ... then return ... end
  return sub(text, first, last)
end
string.find = find
function string.match(text, pattern, start) return captures(text, find(text, pattern, start)) end
function string.gmatch(text, pattern)
  local position, size = 1, #(text .. "")
  if sub(pattern, 1, 1) == "^" then pattern = "%" .. pattern end
  local function advance(first, last, ...)
    position = first and math.max(first, last) + 1 or size + 2
    return captures(text, first, last, ...)
  end
  return function() if position <= size + 1 then return advance(find(text, pattern, position)) end end
end
function string.gsub(text, pattern, replacement, limit)
  local parts, count, position, size, kind = {}, 0, 1, #(text .. ""), type(replacement)
  if sub(pattern, 1, 1) == "^" then limit = math.min(limit or 1, 1) end
  while position <= size + 1 and count < (limit or math.huge) do
    local found = { find(text, pattern, position) }
    local first, last = found[1], found[2]
    if not first then break end
    local whole, value = sub(text, first, last)
    found[3] = found[3] or whole
    if kind == "function" then
      value = replacement(unpack(found, 3))
    elseif kind == "table" then
      value = replacement[found[3]]
    else
      value = gsub(replacement, "%%(.)", function(escape)
        local index = tonumber(escape)
        return not index and escape or index == 0 and whole or found[index + 2] or error("invalid capture index", 0)
      end)
    end
    count = count + 1
    parts[count] = sub(text, position, first - 1) .. (value or whole) .. (last < first and sub(text, first, first) or "")
    position = math.max(first, last) + 1
  end
  return concat(parts) .. sub(text, position), count
end

-- The C generator's state is shared by the whole process.
local seed = host.seed + 1
function math.randomseed(value) seed = math.floor(value) % 2147483646 + 1 end
function math.random(low, high)
  seed = seed * 48271 % 2147483647
  if not low then return seed / 2147483647 elseif not high then low, high = 1, low end
  return low + math.floor(seed / 2147483647 * (high - low + 1))
end

cjson, cmsgpack, bit = host.cjson, host.cmsgpack, host.bit
redis = {
  pcall = call, sha1hex = host.sha1hex, LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REDIS_VERSION = host.version, REDIS_VERSION_NUM = 0x070200,
  log = function() end,
  replicate_commands = function() return true end,
  error_reply = function(text) return { err = find(text, " ", 1, true) and text or "ERR " .. text } end,
  status_reply = function(text) return { ok = text } end,
  call = function(...)
    local reply = call(...)
    if type(reply) == "table" and reply.err then error(reply) end
    return reply
  end,
}
server = redis
if not host.library then KEYS, ARGV = host.keys, host.arguments end
setmetatable(_G, {
  __index = function(_, name) error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2) end,
  __newindex = function() error("Attempt to modify a readonly table", 2) end,
})

-- A library can register functions only while it loads, and run commands only afterwards.
local function run_library()
  local api, callbacks, registered = redis, {}, {}
  local raising_call = api.call
  local fields = { function_name = "string", callback = "function", description = "string", flags = "table" }
  local function register(...)
    local options, callback = ...
    if select("#", ...) == 2 then
      options = { function_name = options, callback = callback }
    elseif select("#", ...) ~= 1 or type(options) ~= "table" then
      error("redis.register_function needs a name and a callback, or one table", 2)
    end
    for field, value in pairs(options) do
      if type(value) ~= fields[field] then
        error("invalid " .. tostring(field) .. " in redis.register_function", 2)
      end
    end
    if not (options.function_name and options.callback) then
      error("redis.register_function needs a function_name and a callback", 2)
    end
    callbacks[options.function_name] = options.callback
    insert(registered, { options.function_name, concat(options.flags or {}, ","), options.description })
  end
  api.call, api.pcall, api.register_function = nil, nil, register
  script()
  if not host.entry then return registered end
  api.call, api.pcall, api.register_function = raising_call, call, nil
  return callbacks[host.entry](host.keys, host.arguments)
end

local ok, result = protected(host.library and run_library or script)
return ok, result
