//! Limits the work that a script hands to Lua's library.
//!
//! The library is written in C, so neither the instruction limit nor the time limit can interrupt a single call. Some
//! calls run practically for ever, and others crash the process: the pattern matcher recurses without limit, and
//! `unpack` overflows an integer (CVE-2025-46817). Each such call is therefore checked before it starts.

use std::cell::Cell;
use std::format;
use std::string::String;

use mlua::{Error, Lua, LuaString, Table, Value as LuaValue, Variadic};

use crate::real::redis::script::pattern::{STEPS_MAX, Search};

/// The maximum length of a table, and the maximum index or count, in a checked call.
const ELEMENTS_MAX: f64 = 2e7;
/// The maximum number of nil elements that a call may shift. Shifting one can rehash the whole table.
const HOLES_MAX: usize = 16;

type Check = fn(&Args) -> bool;

/// The checked functions, each with its library and a check that its arguments are harmless.
const CHECKED: [(&str, &str, Check); 8] = [
    ("_G", "unpack", |args| args.are_small(&[1, 2])),
    ("table", "insert", |args| args.values.len() < 3 || args.can_shift()),
    ("table", "remove", |args| args.can_shift()),
    ("string", "rep", |args| args.are_small(&[1])),
    ("string", "find", |args| args.find()),
    ("string", "match", |args| args.search_once()),
    ("string", "gmatch", |args| args.search(|search, pattern| search.all(pattern, 0))),
    ("string", "gsub", |args| {
        let replacement = args.text(2).map_or(0, |text| text.as_bytes().len());
        args.search(|search, pattern| match pattern.starts_with(b"^") {
            true => search.first(pattern, 0),
            false => search.all(pattern, replacement),
        })
    }),
];

/// Gives `sort` a comparator and `gsub` a table lookup in Lua, so that the time limit can interrupt them. Hides the
/// collector's settings, which can make every allocation slow. Points `gfind` at the checked `gmatch`.
const OTHERS: &str = "local sort, gsub, collect, type = table.sort, string.gsub, collectgarbage, type
    collectgarbage = function(what)
        return (what == nil or what == 'collect' or what == 'count') and collect(what) or 0
    end
    string.gsub = function(text, pattern, with, ...)
        return gsub(text, pattern, type(with) == 'table' and function(key) return with[key] end or with, ...)
    end
    table.sort = function(all, is_less) return sort(all, is_less or function(a, b) return a < b end) end
    string.gfind = string.gmatch";

/// Replaces each checked function with one that first runs its check. The wrappers are written in Lua, so a script that
/// recurses through them uses no more of the thread's stack than before.
pub fn limit(lua: &Lua) -> mlua::Result<()> {
    let check = lua.create_function(|lua, (number, values): (usize, Variadic<LuaValue>)| {
        let (_, name, check) = CHECKED[number];
        let refusal = || Error::runtime(format!("'{name}' would take too long: use smaller arguments"));
        let args = Args { lua, values: &values, failure: Cell::new(None) };
        let verdict = check(&args).then_some(()).ok_or_else(refusal);
        args.failure.take().map_or(verdict, Err)
    })?;
    let wrap = |(number, (library, name, _)): (usize, &(&str, &str, Check))| {
        format!(
            "local {name} = {library}.{name}
             {library}.{name} = function(...) check({number}, ...) return {name}(...) end\n"
        )
    };
    let wrappers: String = CHECKED.iter().enumerate().map(wrap).collect();
    lua.load(format!("local check = ...\n{wrappers}{OTHERS}")).set_name("=library").call(check)
}

/// The arguments of a call. An argument of the wrong type is harmless, because the library rejects it.
struct Args<'a> {
    lua: &'a Lua,
    values: &'a [LuaValue],
    /// The error from inspecting an argument. That can fail near Lua's limits while the call itself would still run.
    failure: Cell<Option<Error>>,
}

impl Args<'_> {
    fn inspected<T>(&self, result: mlua::Result<T>) -> Option<T> {
        result.map_err(|error| self.failure.set(Some(error))).ok()
    }

    fn number(&self, place: usize) -> Option<f64> {
        self.inspected(self.lua.coerce_number(self.values.get(place)?.clone()))?
    }

    fn text(&self, place: usize) -> Option<LuaString> {
        self.inspected(self.lua.coerce_string(self.values.get(place)?.clone()))?
    }

    /// Returns whether the table in the first argument, if any, and the numbers at `places` are small. NaN is not.
    fn are_small(&self, places: &[usize]) -> bool {
        let length = self.values.first().and_then(LuaValue::as_table).map_or(0, Table::raw_len);
        let numbers = places.iter().filter_map(|&place| self.number(place));
        numbers.chain([length as f64]).all(|number| number.abs() <= ELEMENTS_MAX)
    }

    /// Checks a call that shifts a table's elements, starting at the position in the second argument.
    fn can_shift(&self) -> bool {
        let Some((table, from)) = self.values.first().and_then(LuaValue::as_table).zip(self.number(1)) else {
            return self.are_small(&[1]);
        };
        let is_hole = |&at: &i64| matches!(self.inspected(table.raw_get(at)), None | Some(LuaValue::Nil));
        self.are_small(&[1])
            && (from as i64..=table.raw_len() as i64).filter(is_hole).nth(HOLES_MAX).is_none()
    }

    /// Returns whether `rehearse` finishes a search for the second argument in the first. Patterns end at a zero byte.
    fn search(&self, rehearse: impl Fn(&mut Search, &[u8]) -> Option<()>) -> bool {
        let Some((text, pattern)) = self.text(0).zip(self.text(1)) else { return true };
        let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
        let pattern = pattern.split(|&byte| byte == 0).next().unwrap_or_default();
        rehearse(&mut Search::new(&text), pattern).is_some()
    }

    /// Checks a search for the first match after the position in the third argument.
    fn search_once(&self) -> bool {
        let from = self.number(2).unwrap_or(1.0);
        self.are_small(&[2])
            && from.fract() == 0.0
            && self.search(|search, pattern| search.first(pattern, from as i64))
    }

    /// Checks `find`, which compares plain bytes if asked to or if the pattern has no special character.
    fn find(&self) -> bool {
        let Some((text, pattern)) = self.text(0).zip(self.text(1)) else { return true };
        let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
        let is_special =
            pattern.iter().take_while(|&&byte| byte != 0).any(|byte| b"^$*+?.([%-".contains(byte));
        match self.values.get(3) {
            None | Some(LuaValue::Nil | LuaValue::Boolean(false)) if is_special => self.search_once(),
            // One step compares many bytes.
            _ => text.len().saturating_mul(pattern.len()) / 64 <= STEPS_MAX,
        }
    }
}
