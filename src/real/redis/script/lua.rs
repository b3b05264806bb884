//! Runs a script in a fresh Lua state. The `string`, `table`, `math` and `cjson` libraries are available, as are
//! `redis.call`, `redis.pcall`, `redis.error_reply`, `redis.status_reply` and `redis.sha1hex`. Scripts have no access
//! to files, and their memory use, instruction count and running time are limited.

use std::cell::{Cell, RefCell};
use std::format;
use std::string::{String, ToString};
use std::time::{Duration, Instant};
use std::vec::Vec;

use mlua::chunk::ChunkMode;
use mlua::debug::{Debug, DebugEvent};
use mlua::{
    Error, Function, HookTriggers, Lua, LuaOptions, LuaString, StdLib, Table, Value as LuaValue, Variadic,
    VmState,
};

use crate::base::bytes::Bytes;
use crate::real::redis::one_key::OneKey;
use crate::real::redis::resp::Value;
use crate::real::redis::script::scripts::sha1_hex;
use crate::real::redis::script::{json, random, work};

const MEMORY_MAX: usize = 16 << 20;
const INSTRUCTIONS_MAX: u32 = 1_000_000;
/// A single instruction can copy megabytes, so the instruction limit alone does not bound the running time.
const TIME_MAX: Duration = Duration::from_secs(5);
/// The number of instructions between checks of both limits. The hook also runs at each call, because a library
/// function may call another without executing any instruction.
const CHECK_EVERY: u32 = 100;
/// The maximum nesting depth of tables in a reply.
const DEPTH_MAX: usize = 8;
/// The script flags that concern only restrictions that this server does not have.
const HARMLESS_FLAGS: [&str; 4] = ["allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];
/// These functions are removed from the base library because they could read files, write to the node's output, load
/// bytecode (which Lua does not verify), reach the thread's own globals or bypass the instruction limit. (The limit
/// does not apply to coroutines, to finalisers, or to the handler that `xpcall` runs when the limit is reached.)
const REMOVED: [&str; 10] = [
    "dofile",
    "loadfile",
    "load",
    "loadstring",
    "print",
    "getfenv",
    "setfenv",
    "xpcall",
    "coroutine",
    "newproxy",
];
/// Makes `pcall` return errors as strings, as in Redis. A script cannot catch the watchdog's error, because the call to
/// `finish` raises it again.
const PCALL: &str = "local raw, type, describe = pcall, type, ...
    local function finish(is_ok, ...)
        if is_ok then return true, ... end
        local cause = describe((...))
        return false, type(cause) == 'table' and type(cause.err) == 'string' and cause.err or cause
    end
    pcall = function(...) return finish(raw(...)) end";
/// Makes it an error to use an undefined global variable. A misspelt name would otherwise silently be `nil`. The errors
/// are raised in Lua, which adds the script's line number.
const PROTECT: &str = r#"local error, tostring = error, tostring
    setmetatable(_G, {
        __index = function(_, name)
            error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
        end,
        __newindex = function() error("Attempt to modify a readonly table", 2) end,
    })"#;

/// Runs `code` on `one`, a mutable copy of a register, and returns the reply.
pub fn run(code: &[u8], args: &[Bytes], one: &mut OneKey) -> Result<Value, String> {
    execute(code, args, one).map_err(|error| {
        let text = message(&error);
        if let Some(text) = text.strip_prefix("syntax error: ") {
            return format!("ERR Error compiling script (new function): {text}");
        }
        // Command errors already start with an error code, so they are not prefixed with `ERR`.
        let has_code =
            text.split(' ').next().is_some_and(|word| word.len() > 2 && word == word.to_uppercase());
        if has_code { text } else { format!("ERR {text}") }
    })?
}

/// Returns an error's text without the stack trace.
fn message(error: &Error) -> String {
    let text = match error {
        Error::CallbackError { cause, .. } => cause.to_string(),
        error => error.to_string(),
    };
    let text = text.lines().next().unwrap_or_default();
    text.strip_prefix("runtime error: ").unwrap_or(text).into()
}

/// Converts an error that Rust code has raised to a string. Other errors stay as they are.
fn describe(lua: &Lua, cause: LuaValue) -> mlua::Result<LuaValue> {
    let LuaValue::Error(error) = cause else { return Ok(cause) };
    // Earlier errors hold memory that Lua does not count, so it would not collect them in time.
    lua.gc_collect()?;
    lua.create_string(message(&error)).map(LuaValue::String)
}

/// The inner error is one that the script raised as a table. It reaches the client unchanged.
fn execute(code: &[u8], args: &[Bytes], one: &mut OneKey) -> mlua::Result<Result<Value, String>> {
    let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::default())?;
    lua.set_memory_limit(MEMORY_MAX)?;
    lua.set_hook(HookTriggers::new().on_calls().every_nth_instruction(CHECK_EVERY), watchdog())?;
    work::limit(&lua)?;
    random::install(&lua)?;
    let globals = lua.globals();
    let pcall: Function = globals.get("pcall")?;
    lua.load(PCALL).set_name("=library").call::<()>(lua.create_function(describe)?)?;
    globals.set("cjson", json::library(&lua, Instant::now() + TIME_MAX)?)?;
    REMOVED.iter().try_for_each(|name| globals.set(*name, LuaValue::Nil))?;
    globals.set("KEYS", lua.create_sequence_from([lua.create_string(&*one.key)?])?)?;
    let args: mlua::Result<Vec<_>> = args.iter().map(|arg| lua.create_string(&**arg)).collect();
    globals.set("ARGV", lua.create_sequence_from(args?)?)?;
    let redis = lua.create_table()?;
    redis.set(
        "status_reply",
        lua.create_function(|lua, text: LuaString| lua.create_table_from([("ok", text)]))?,
    )?;
    redis.set("error_reply", lua.create_function(error_reply)?)?;
    redis.set("sha1hex", lua.create_function(|_, text: LuaString| Ok(sha1_hex(&text.as_bytes())))?)?;
    // Scripts written for Redis 3.2 to 6 call this function before they read the time.
    redis.set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    // A script may run several times, so its messages are discarded.
    redis.set("log", lua.create_function(|_, ()| Ok(()))?)?;
    for (level, name) in ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"].into_iter().enumerate() {
        redis.set(name, level)?;
    }
    globals.set("redis", &redis)?;
    // Valkey uses this name.
    globals.set("server", &redis)?;
    lua.load(PROTECT).set_name("=library").exec()?;
    // A stack trace searches the thread's globals for function names. That takes minutes if a script can fill them.
    lua.set_globals(lua.create_table()?)?;
    let one = RefCell::new(one);
    let call = &|words: Variadic<LuaValue>| -> Result<Value, String> {
        let mut room = Room::default();
        let words: Vec<Vec<u8>> =
            words.iter().map(|value| word(room.take(value)?)).collect::<Result<_, _>>()?;
        one.borrow_mut().call(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())
    };
    lua.scope(|scope| {
        let strict = move |lua: &Lua, words| to_lua(lua, call(words).map_err(Error::runtime)?);
        redis.set("call", scope.create_function(strict)?)?;
        let lenient = move |lua: &Lua, words| to_lua(lua, call(words).unwrap_or_else(Value::Error));
        redis.set("pcall", scope.create_function(lenient)?)?;
        let script = lua
            .load(without_shebang(code)?)
            .set_mode(ChunkMode::Text)
            .set_name("=user_script")
            .set_environment(globals)
            .into_function()?;
        // An error that is not caught inside Lua would lose the contents of a table such as `{err = "..."}`.
        match pcall.call(script)? {
            (true, result) => from_lua(result, DEPTH_MAX, &mut Room::default()).map(Ok),
            (false, LuaValue::Error(error)) => Err(*error),
            (false, LuaValue::Table(table)) => {
                Ok(Err(table.raw_get::<Option<String>>("err")?.unwrap_or("ERR unknown error".into())))
            }
            (false, error) => Err(Error::runtime(error.to_string()?)),
        }
    })
}

/// Removes a first line such as `#!lua flags=allow-oom`, but keeps the line numbers.
fn without_shebang(code: &[u8]) -> mlua::Result<&[u8]> {
    let Some(rest) = code.strip_prefix(b"#!lua") else { return Ok(code) };
    let (line, body) = rest.split_at(rest.iter().position(|&byte| byte == b'\n').unwrap_or(rest.len()));
    let line = String::from_utf8_lossy(line);
    let mut flags = line.trim().trim_start_matches("flags=").split_terminator(',');
    match flags.find(|flag| !HARMLESS_FLAGS.contains(flag)) {
        Some(flag) => Err(Error::runtime(format!("UNSUPPORTED the flag {flag} is not enforced: remove it"))),
        None => Ok(body),
    }
}

/// As in Redis, a message without an error code gets `ERR`.
fn error_reply(lua: &Lua, text: LuaString) -> mlua::Result<Table> {
    let text = text.to_string_lossy();
    let text = text.strip_prefix('-').unwrap_or(&text);
    lua.create_table_from([("err", if text.contains(' ') { text.into() } else { format!("ERR {text}") })])
}

/// Returns the hook that ends a script once it has used too many instructions or too much time.
fn watchdog() -> impl Fn(&Lua, &Debug) -> mlua::Result<VmState> {
    let (executed, began) = (Cell::new(0), Instant::now());
    move |_, debug| {
        executed.set(executed.get() + if debug.event() == DebugEvent::Count { CHECK_EVERY } else { 0 });
        if executed.get() >= INSTRUCTIONS_MAX {
            Err(Error::runtime(format!("the script executed more than {INSTRUCTIONS_MAX} instructions")))
        } else if began.elapsed() > TIME_MAX {
            Err(Error::runtime(format!("the script ran for more than {TIME_MAX:?}")))
        } else {
            Ok(VmState::Continue)
        }
    }
}

/// The memory used by copies of Lua values. Lua stores a string or a table once, however often a script refers to it,
/// so its own memory limit does not bound the copies.
#[derive(Default)]
struct Room {
    used: usize,
}

impl Room {
    fn take<'a>(&mut self, value: &'a LuaValue) -> Result<&'a LuaValue, String> {
        self.used += size_of::<Value>() + value.as_string().map_or(0, |text| text.as_bytes().len());
        let error = || format!("ERR a script's command or reply can use at most {MEMORY_MAX} bytes");
        (self.used <= MEMORY_MAX).then_some(value).ok_or_else(error)
    }
}

/// Converts a Lua value to a command argument.
fn word(value: &LuaValue) -> Result<Vec<u8>, String> {
    match value {
        LuaValue::String(text) => Ok(text.as_bytes().to_vec()),
        LuaValue::Integer(number) => Ok(number.to_string().into_bytes()),
        LuaValue::Number(number) => Ok(number.to_string().into_bytes()),
        _ => Err("ERR Lua redis lib command arguments must be strings or integers".into()),
    }
}

fn to_lua(lua: &Lua, reply: Value) -> mlua::Result<LuaValue> {
    Ok(match reply {
        Value::Integer(number) => LuaValue::Number(number as f64),
        Value::Bulk(bytes) => LuaValue::String(lua.create_string(&*bytes)?),
        Value::Simple(status) => LuaValue::Table(lua.create_table_from([("ok", status)])?),
        Value::Error(error) => LuaValue::Table(lua.create_table_from([("err", error)])?),
        Value::Array(items) => {
            let items: mlua::Result<Vec<_>> = items.into_iter().map(|item| to_lua(lua, item)).collect();
            LuaValue::Table(lua.create_sequence_from(items?)?)
        }
        // As in Redis, a script sees `false` in place of a missing value.
        _ => LuaValue::Boolean(false),
    })
}

fn from_lua(value: LuaValue, depth: usize, room: &mut Room) -> mlua::Result<Value> {
    room.take(&value).map_err(Error::runtime)?;
    Ok(match value {
        LuaValue::Boolean(true) => Value::Integer(1),
        LuaValue::Integer(number) => Value::Integer(number),
        LuaValue::Number(number) => Value::Integer(number as i64),
        LuaValue::String(text) => Value::Bulk(Bytes::new(&text.as_bytes())),
        LuaValue::Table(_) if depth == 0 => return Err(Error::runtime("the reply is nested too deeply")),
        LuaValue::Table(table) => from_table(&table, depth, room)?,
        _ => Value::Null,
    })
}

fn from_table(table: &Table, depth: usize, room: &mut Room) -> mlua::Result<Value> {
    let mut text = |name| -> mlua::Result<Option<String>> {
        let value: LuaValue = table.raw_get(name)?;
        Ok(room.take(&value).map_err(Error::runtime)?.as_string().map(LuaString::to_string_lossy))
    };
    if let Some(error) = text("err")? {
        return Ok(Value::Error(error));
    }
    if let Some(status) = text("ok")? {
        return Ok(if status == "OK" { Value::Simple("OK") } else { Value::Status(status) });
    }
    for kind in ["double", "map", "set", "big_number", "verbatim_string"] {
        if !table.raw_get::<LuaValue>(kind)?.is_nil() {
            let error = format!("UNSUPPORTED a script cannot return a {kind}: return a string or an array");
            return Err(Error::runtime(error));
        }
    }
    // As in Redis, an array ends at the first nil.
    let mut all = Vec::new();
    for value in table.sequence_values::<LuaValue>() {
        all.push(from_lua(value?, depth - 1, room)?);
    }
    Ok(Value::Array(all))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::vec;

    fn eval(code: &str, value: Option<&str>, args: &[&str]) -> (Result<Value, String>, Option<Bytes>) {
        let value = value.map(Bytes::from);
        let mut one =
            OneKey { key: "strong:k".into(), value, until: None, value_max: 1 << 20, is_written: false };
        let args: Vec<Bytes> = args.iter().map(|arg| Bytes::from(*arg)).collect();
        let reply = run(code.as_bytes(), &args, &mut one);
        (reply, one.value)
    }

    #[test]
    fn a_script_can_read_and_modify_its_key() {
        let release =
            "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('del', KEYS[1])";
        assert_eq!(eval(release, Some("me"), &["me"]), (Ok(Value::Integer(1)), None));
        let kept = Some(Bytes::from("other"));
        assert_eq!(eval(release, Some("other"), &["me"]), (Ok(Value::Integer(0)), kept));
        assert_eq!(eval(release, None, &["me"]), (Ok(Value::Integer(0)), None));
    }

    #[test]
    fn replies_are_converted_as_in_redis() {
        for (code, expected) in [
            ("return 3.99", Value::Integer(3)),
            ("return false", Value::Null),
            ("#!lua flags=allow-oom\nreturn 1", Value::Integer(1)),
            ("return redis.error_reply('-oops')", Value::error("ERR oops")),
            (
                "return (('2024-01-02T12:00:00.000Z'):match('(%d+)-(%d+)-(%d+)T(%d+):(%d+):(%d+)'))",
                Value::bulk("2024"),
            ),
            ("return #redis.call('time')", Value::Integer(2)),
            ("redis.call('set', KEYS[1], 7)", Value::Null),
            ("return select(2, ('12:345'):match('^(%d+):(%d+)$'))", Value::bulk("345")),
            ("return (('a b'):rep(500):gsub('%s+', '')):len()", Value::Integer(1000)),
            (
                "local t = {} table.insert(t, 2^40) table.insert(t, 1, 5) return (unpack(t))",
                Value::Integer(5),
            ),
            ("return {1, 'two', nil, 4}", Value::Array(vec![Value::Integer(1), Value::bulk("two")])),
            ("return redis.status_reply('OK')", Value::Simple("OK")),
            ("return redis.error_reply('MY error')", Value::error("MY error")),
            ("return redis.call('set', KEYS[1], 7)", Value::Simple("OK")),
            ("return redis.pcall('nope', KEYS[1]).err:sub(1, 11)", Value::bulk("UNSUPPORTED")),
        ] {
            assert_eq!(eval(code, None, &[]).0, Ok(expected), "{code}");
        }
    }

    #[test]
    fn a_script_that_fails_or_exceeds_a_limit_returns_an_error() {
        for (code, told) in [
            ("while true do end", "more than 1000000 instructions"),
            ("while true do pcall(function() while true do end end) end", "instructions"),
            ("pcall(pcall, function() while true do end end)", "instructions"),
            ("local t = {} t[1] = t return cjson.encode(t)", "excessive nesting"),
            ("local s = ('x'):rep(1e6) return cjson.encode({s, s})", "1048576 bytes"),
            ("return cjson.encode('\\255')", "UTF-8"),
            ("return cjson.decode(('['):rep(1e5))", "recursion limit"),
            ("coroutine.wrap(function() while true do end end)()", "coroutine"),
            ("\u{1b}Lua bytecode", "binary chunk"),
            ("local t = {} for i = 1, 1e4 do t[i] = ('x'):rep(1e5) .. i end", "memory"),
            ("return redis.call('incr', KEYS[1])", "ERR value is not an integer"),
            ("return dofile('/etc/passwd')", "dofile"),
            ("return os.time()", "os"),
            ("local limit = 1 return limt", "nonexistent global variable 'limt'"),
            ("return ('a'):rep(5e5):gsub('.', {})", "the script"),
            ("collectgarbage('setpause', 7) error('pause ' .. collectgarbage('setpause', 7))", "pause 0"),
            ("a = 10", "readonly"),
            ("return {double = 1.5}", "cannot return a double"),
            ("#!lua flags=no-writes\nreturn 1", "no-writes"),
            ("syntax error", "user_script"),
            ("1 + 1", "Error compiling script"),
            ("redis.call('select', 0)", "only string commands on that key, not 'SELECT 0'"),
            ("return unpack({}, 0, 2147483647)", "'unpack' would take too long"),
            ("return unpack({}, 0/0, '2147483647')", "'unpack' would take too long"),
            ("table.insert({}, -2^31, 1)", "'insert' would take too long"),
            ("table.insert({}, -6577, 1)", "'insert' would take too long"),
            ("return (''):rep(2^31 - 1)", "'rep' would take too long"),
            ("return (''):find(('a*'):rep(2e5))", "'find' would take too long"),
            ("return ('a'):rep(200):match(('a?'):rep(200))", "'match' would take too long"),
            ("return ('a'):rep(1e3):gsub('', ('%0'):rep(1e5))", "'gsub' would take too long"),
            ("return ('a'):rep(1e3):gfind('[' .. ('b'):rep(1e5) .. ']')", "'gmatch' would take too long"),
            ("local t = {} for i = 1, 5e4 do t[i] = -i end table.sort(t)", "instructions"),
            ("local s, t = ('x'):rep(1e6), {} for i = 1, 1e4 do t[i] = s end return t", "at most"),
            (
                "local s, t = ('x'):rep(1e6), {} for i = 1, 7e3 do t[i] = s end redis.call(unpack(t))",
                "at most",
            ),
            (
                "local s = ('x'):rep(1e5) while true do redis.call('append', KEYS[1], s) end",
                "maximum allowed size",
            ),
        ] {
            let error = eval(code, Some("text"), &[]).0.expect_err(code);
            assert!(error.contains(told), "{code}: {error}");
        }
    }

    #[test]
    fn the_deepest_value_that_can_be_encoded_can_be_decoded() {
        let code = "local t = {} while pcall(cjson.encode, {t}) do t = {t} end
                    return #cjson.encode(cjson.decode(cjson.encode(t))) / 2";
        assert_eq!(eval(code, None, &[]).0, Ok(Value::Integer(127)));
    }

    #[test]
    fn a_library_call_is_checked_even_at_the_recursion_limit() {
        let code = "local p = ('a*'):rep(1e5) local function f() pcall(f) string.find(1, p) end f()";
        assert!(eval(code, None, &[]).0.is_err());
    }

    #[test]
    fn a_script_cannot_slow_down_stack_traces() {
        let code = "local t = {} for i = 1, 1e4 do t['k' .. i] = 1 rawset(_G, 'g' .. i, t) end
                    pcall(cjson.decode, 'x') return 1";
        assert_eq!(eval(code, None, &[]).0, Ok(Value::Integer(1)));
    }

    #[test]
    fn an_error_raised_as_a_table_keeps_its_code() {
        assert_eq!(eval("error({err = 'MY x'})", None, &[]).0, Err("MY x".into()));
    }

    #[test]
    fn a_script_can_log_and_shift_the_elements_of_a_list() {
        let code = "local t = {2, 3} table.insert(t, 1, 1) redis.log(redis.LOG_NOTICE, 'x') return table.remove(t, 2)";
        assert_eq!(eval(code, None, &[]).0, Ok(Value::Integer(2)));
    }
}
