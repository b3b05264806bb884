//! The `cjson` library. A strong key holds only a string, so scripts need JSON to keep several fields in it.

use core::fmt::{self, Display};
use std::format;
use std::string::String;
use std::time::Instant;

use mlua::{Error, Lua, LuaString, Table, Value as LuaValue};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

/// The deepest nesting that `serde_json` parses. A script must be able to decode whatever it has encoded.
const DEPTH_MAX: usize = 127;
/// The maximum length of an encoded value. A table can refer to one string many times, so Lua's limit is not enough.
const BYTES_MAX: usize = 1 << 20;
/// As in Redis, a longer array must be at least half full.
const SPARSE_MAX: f64 = 10.0;

/// Returns the library. Its functions fail after `deadline`, because the script's watchdog cannot interrupt them.
pub fn library(lua: &Lua, deadline: Instant) -> mlua::Result<Table> {
    let encode = move |lua: &Lua, value: LuaValue| {
        let mut encoder = Encoder { lua, deadline, out: String::new() };
        encoder.value(value, 0).map(|()| encoder.out)
    };
    let library = lua.create_table_from([("null", LuaValue::NULL)])?;
    library.set("encode", lua.create_function(encode)?)?;
    library.set("decode", lua.create_function(move |lua, text| decode(Decoder { lua, deadline }, &text))?)?;
    Ok(library)
}

struct Encoder<'a> {
    lua: &'a Lua,
    deadline: Instant,
    out: String,
}

impl Encoder<'_> {
    fn push(&mut self, text: &str) -> mlua::Result<()> {
        self.check_room(text.len())?;
        self.out.push_str(text);
        Ok(())
    }

    fn check_room(&self, bytes: usize) -> mlua::Result<()> {
        let fits = self.out.len() + bytes <= BYTES_MAX;
        fits.then_some(()).ok_or_else(|| refusal(format!("more than {BYTES_MAX} bytes")))
    }

    fn value(&mut self, value: LuaValue, depth: usize) -> mlua::Result<()> {
        match value {
            _ if value.is_nil() || value.is_null() => self.push("null"),
            LuaValue::Boolean(is_true) => self.push(if is_true { "true" } else { "false" }),
            LuaValue::Integer(_) | LuaValue::Number(_) => self.push(&self.text(value)?.to_str()?),
            LuaValue::String(_) => self.string(value),
            LuaValue::Table(_) if depth == DEPTH_MAX => Err(refusal("table: excessive nesting")),
            LuaValue::Table(_) if Instant::now() > self.deadline => {
                Err(refusal("table: the script is too slow"))
            }
            LuaValue::Table(table) => match array_length(&table)? {
                0 => self.object(&table, depth + 1),
                length => self.array(&table, length, depth + 1),
            },
            other => Err(refusal(format!("{}: type not supported", other.type_name()))),
        }
    }

    /// Converts a string or a number. Lua keeps 14 digits, as `cjson` does in Redis.
    fn text(&self, value: LuaValue) -> mlua::Result<LuaString> {
        if value.as_number().is_some_and(|number| !number.is_finite()) {
            return Err(refusal("number: must not be NaN or Inf"));
        }
        self.lua.coerce_string(value)?.ok_or_else(|| refusal("table: a key must be a number or string"))
    }

    /// Escapes the same characters as Redis, because scripts may compare or hash the result.
    fn string(&mut self, value: LuaValue) -> mlua::Result<()> {
        let text = self.text(value)?;
        let text = text.to_str().map_err(|_| refusal("string: must be UTF-8"))?;
        self.check_room(text.len())?;
        let quoted = serde_json::to_string(&*text).map_err(refusal)?;
        self.check_room(quoted.len())?;
        self.push(&quoted.replace('/', "\\/").replace('\x7f', "\\u007f"))
    }

    fn array(&mut self, table: &Table, length: usize, depth: usize) -> mlua::Result<()> {
        for index in 1..=length {
            self.push(if index == 1 { "[" } else { "," })?;
            self.value(table.raw_get(index)?, depth)?;
        }
        self.push("]")
    }

    fn object(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        self.push("{")?;
        for (index, pair) in table.pairs().enumerate() {
            let (key, value) = pair?;
            self.push(if index == 0 { "" } else { "," })?;
            self.string(key)?;
            self.push(":")?;
            self.value(value, depth)?;
        }
        self.push("}")
    }
}

fn refusal(what: impl Display) -> Error {
    Error::runtime(format!("Cannot serialise {what}"))
}

/// Returns the highest key if all keys are positive 32-bit integers, and 0 otherwise.
fn array_length(table: &Table) -> mlua::Result<usize> {
    let (mut highest, mut count) = (0.0f64, 0.0);
    for pair in table.pairs::<LuaValue, LuaValue>() {
        let (key, _) = pair?;
        let number = key.as_number().or(key.as_integer().map(|index| index as f64));
        let Some(index) =
            number.filter(|index| (1.0..=i32::MAX.into()).contains(index) && index.fract() == 0.0)
        else {
            return Ok(0);
        };
        (highest, count) = (highest.max(index), count + 1.0);
    }
    if highest > SPARSE_MAX.max(2.0 * count) {
        return Err(refusal("table: excessively sparse array"));
    }
    Ok(highest as usize)
}

fn decode(decoder: Decoder, text: &LuaString) -> mlua::Result<LuaValue> {
    let text = text.as_bytes();
    let mut parser = serde_json::Deserializer::from_slice(&text);
    let value = decoder.deserialize(&mut parser).and_then(|value| parser.end().map(|()| value));
    value.map_err(|error| Error::runtime(format!("Cannot parse JSON: {error}")))
}

/// Builds the values directly in Lua, where they count towards the script's memory limit.
#[derive(Clone, Copy)]
struct Decoder<'a> {
    lua: &'a Lua,
    deadline: Instant,
}

impl<'de> DeserializeSeed<'de> for Decoder<'_> {
    type Value = LuaValue;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<LuaValue, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Decoder<'_> {
    type Value = LuaValue;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<LuaValue, E> {
        Ok(LuaValue::NULL)
    }

    fn visit_bool<E>(self, is_true: bool) -> Result<LuaValue, E> {
        Ok(LuaValue::Boolean(is_true))
    }

    fn visit_i64<E>(self, number: i64) -> Result<LuaValue, E> {
        Ok(LuaValue::Number(number as f64))
    }

    fn visit_u64<E>(self, number: u64) -> Result<LuaValue, E> {
        Ok(LuaValue::Number(number as f64))
    }

    fn visit_f64<E>(self, number: f64) -> Result<LuaValue, E> {
        Ok(LuaValue::Number(number))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<LuaValue, E> {
        // Lua hashes only a part of a long string, so creating many similar strings takes quadratic time.
        if Instant::now() > self.deadline {
            return Err(E::custom("the script is too slow"));
        }
        self.lua.create_string(text).map(LuaValue::String).map_err(E::custom)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<LuaValue, A::Error> {
        let table = self.lua.create_table().map_err(de::Error::custom)?;
        while let Some(item) = items.next_element_seed(self)? {
            table.raw_push(item).map_err(de::Error::custom)?;
        }
        Ok(LuaValue::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<LuaValue, A::Error> {
        let table = self.lua.create_table().map_err(de::Error::custom)?;
        while let Some((key, value)) = entries.next_entry_seed(self, self)? {
            table.raw_set(key, value).map_err(de::Error::custom)?;
        }
        Ok(LuaValue::Table(table))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::string::ToString;

    #[test]
    fn both_functions_stop_at_the_deadline() {
        let lua = Lua::new();
        let library = library(&lua, Instant::now()).expect("there is no memory limit");
        for code in ["(...).encode({})", "(...).decode('[\"a\"]')"] {
            let error = lua.load(code).call::<()>(&library).expect_err(code);
            assert!(error.to_string().contains("too slow"), "{error}");
        }
    }
}
