//! Runs a script in a fresh Lua state. The `string`, `table` and `math` libraries are available, as are `redis.call`,
//! `redis.pcall`, `redis.error_reply`, `redis.status_reply` and `redis.sha1hex`. Scripts have no access to files or to
//! the clock, and their memory use and instruction count are limited.

use std::cell::RefCell;
use std::format;
use std::string::{String, ToString};
use std::vec::Vec;

use mlua::chunk::ChunkMode;
use mlua::{
    Error, HookTriggers, Lua, LuaOptions, LuaString, StdLib, Table, Value as LuaValue, Variadic, VmState,
};

use crate::base::bytes::Bytes;
use crate::real::redis::one_key::OneKey;
use crate::real::redis::resp::Value;
use crate::real::redis::script::scripts::sha1_hex;

const MEMORY_MAX: usize = 16 << 20;
const INSTRUCTIONS_MAX: u32 = 1_000_000;
/// The maximum nesting depth of tables in a reply.
const DEPTH_MAX: usize = 8;
/// These functions are removed from the base library because they could read files, write to the node's output, load
/// bytecode (which Lua does not verify) or bypass the instruction limit. (Exceeding the limit raises an error that
/// `pcall` could catch, and the limit does not apply to coroutines or finalisers.)
const REMOVED: [&str; 9] =
    ["dofile", "loadfile", "load", "loadstring", "print", "pcall", "xpcall", "coroutine", "newproxy"];

/// Runs `code` on `one`, a mutable copy of a register, and returns the reply.
pub fn run(code: &[u8], args: &[Bytes], one: &mut OneKey) -> Result<Value, String> {
    execute(code, args, one).map_err(|error| {
        let text = match &error {
            Error::CallbackError { cause, .. } => cause.to_string(),
            error => error.to_string(),
        };
        let text = text.lines().next().unwrap_or_default();
        if let Some(text) = text.strip_prefix("syntax error: ") {
            return format!("ERR Error compiling script (new function): {text}");
        }
        let text = text.strip_prefix("runtime error: ").unwrap_or(text);
        // Command errors already start with an error code, so they are not prefixed with `ERR`.
        let has_code =
            text.split(' ').next().is_some_and(|word| word.len() > 2 && word == word.to_uppercase());
        if has_code { text.to_string() } else { format!("ERR {text}") }
    })
}

fn execute(code: &[u8], args: &[Bytes], one: &mut OneKey) -> mlua::Result<Value> {
    let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::default())?;
    lua.set_memory_limit(MEMORY_MAX)?;
    lua.set_hook(
        HookTriggers::new().every_nth_instruction(INSTRUCTIONS_MAX),
        |_, _| -> mlua::Result<VmState> {
            Err(Error::runtime(format!("the script executed more than {INSTRUCTIONS_MAX} instructions")))
        },
    )?;
    let globals = lua.globals();
    REMOVED.iter().try_for_each(|name| globals.set(*name, LuaValue::Nil))?;
    globals.set("KEYS", lua.create_sequence_from([lua.create_string(&*one.key)?])?)?;
    let args: mlua::Result<Vec<_>> = args.iter().map(|arg| lua.create_string(&**arg)).collect();
    globals.set("ARGV", lua.create_sequence_from(args?)?)?;
    let redis = lua.create_table()?;
    for (name, field) in [("error_reply", "err"), ("status_reply", "ok")] {
        let reply = move |lua: &Lua, text: LuaString| lua.create_table_from([(field, text)]);
        redis.set(name, lua.create_function(reply)?)?;
    }
    redis.set("sha1hex", lua.create_function(|_, text: LuaString| Ok(sha1_hex(&text.as_bytes())))?)?;
    globals.set("redis", &redis)?;
    let one = RefCell::new(one);
    let call = &|words: Variadic<LuaValue>| -> Result<Value, String> {
        let words: Vec<Vec<u8>> = words.iter().map(word).collect::<Result<_, _>>()?;
        one.borrow_mut().call(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())
    };
    lua.scope(|scope| {
        let strict = move |lua: &Lua, words| to_lua(lua, call(words).map_err(Error::runtime)?);
        redis.set("call", scope.create_function(strict)?)?;
        let lenient = move |lua: &Lua, words| to_lua(lua, call(words).unwrap_or_else(Value::Error));
        redis.set("pcall", scope.create_function(lenient)?)?;
        let result: LuaValue = lua.load(code).set_mode(ChunkMode::Text).set_name("=user_script").eval()?;
        from_lua(result, DEPTH_MAX)
    })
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
        // As in Redis, a script sees `false` in place of a missing value.
        _ => LuaValue::Boolean(false),
    })
}

fn from_lua(value: LuaValue, depth: usize) -> mlua::Result<Value> {
    Ok(match value {
        LuaValue::Boolean(true) => Value::Integer(1),
        LuaValue::Integer(number) => Value::Integer(number),
        LuaValue::Number(number) => Value::Integer(number as i64),
        LuaValue::String(text) => Value::Bulk(Bytes::new(&text.as_bytes())),
        LuaValue::Table(_) if depth == 0 => return Err(Error::runtime("the reply is nested too deeply")),
        LuaValue::Table(table) => from_table(&table, depth)?,
        _ => Value::Null,
    })
}

fn from_table(table: &Table, depth: usize) -> mlua::Result<Value> {
    if let Some(error) = table.raw_get::<Option<String>>("err")? {
        return Ok(Value::Error(error));
    }
    if let Some(status) = table.raw_get::<Option<String>>("ok")? {
        return Ok(if status == "OK" { Value::Simple("OK") } else { Value::Status(status) });
    }
    // As in Redis, an array ends at the first nil.
    let mut all = Vec::new();
    for value in table.sequence_values::<LuaValue>() {
        all.push(from_lua(value?, depth - 1)?);
    }
    Ok(Value::Array(all))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::vec;

    fn eval(code: &str, value: Option<&str>, args: &[&str]) -> (Result<Value, String>, Option<Bytes>) {
        let mut one = OneKey { key: "strong:k".into(), value: value.map(Bytes::from), until: None };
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
            ("while true do pcall(function() while true do end end) end", "pcall"),
            ("coroutine.wrap(function() while true do end end)()", "coroutine"),
            ("\u{1b}Lua bytecode", "binary chunk"),
            ("local t = {} for i = 1, 1e4 do t[i] = ('x'):rep(1e5) .. i end", "memory"),
            ("return redis.call('incr', KEYS[1])", "ERR value is not an integer"),
            ("return dofile('/etc/passwd')", "dofile"),
            ("return os.time()", "os"),
            ("syntax error", "user_script"),
        ] {
            let error = eval(code, Some("text"), &[]).0.expect_err(code);
            assert!(error.contains(told), "{code}: {error}");
        }
    }
}
