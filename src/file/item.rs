//! [`Item`]: a parsed TOML value and its position. Serde deserialises scenarios and configurations from items.
//!
//! The `toml` crate's own deserialiser makes the compiler generate four copies of each struct's deserialisation code:
//! one each for tables, arrays, dates and positions. This module's deserialiser needs only one copy, because it
//! represents a position as an ordinary table and reads structs only from tables.

use core::fmt;
use core::ops::Range;
use std::borrow::Cow;
use std::boxed::Box;
use std::string::{String, ToString};
use std::vec;
use std::vec::Vec;

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{self, Deserializer, Error, Expected, IntoDeserializer, Unexpected, Visitor};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// A value or key, with its byte range in the file.
pub(super) struct Item<'a> {
    span: Range<usize>,
    content: Content<'a>,
}

enum Content<'a> {
    Text(Cow<'a, str>),
    Integer(i64),
    /// An integer above `i64::MAX`.
    Large(u64),
    Float(f64),
    Truth(bool),
    List(Vec<Item<'a>>),
    Table(Vec<(Item<'a>, Item<'a>)>),
}

type Entries<'a> = MapDeserializer<'a, vec::IntoIter<(Item<'a>, Item<'a>)>, Mismatch>;

/// An error message and the byte range of the item that caused it.
#[derive(Debug)]
pub(super) struct Mismatch(pub Box<(String, Option<Range<usize>>)>);

impl Mismatch {
    /// Sets the position, unless a nested item has already set a more precise one.
    fn at(mut self, span: Range<usize>) -> Mismatch {
        self.0.1.get_or_insert(span);
        self
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.0)
    }
}

impl de::StdError for Mismatch {}

impl Error for Mismatch {
    fn custom<T: fmt::Display>(message: T) -> Mismatch {
        Mismatch(Box::new((message.to_string(), None)))
    }
}

impl<'a> Item<'a> {
    /// Parses a whole file. All positions are increased by `shift`.
    pub fn parse(text: &'a str, shift: usize) -> Result<Item<'a>, Mismatch> {
        let root = DeTable::parse(text).map_err(|error| {
            Mismatch(Box::new((error.message().into(), error.span().map(|span| shifted(span, shift)))))
        })?;
        Item::new(Spanned::new(root.span(), DeValue::Table(root.into_inner())), shift)
    }

    /// Replaces this item with `over`. Two tables are instead merged, key by key.
    pub fn overlay(&mut self, over: Item<'a>) {
        match (&mut self.content, over.content) {
            (Content::Table(entries), Content::Table(others)) => {
                for (key, value) in others {
                    match entries.iter_mut().find(|(own, _)| own.text() == key.text()) {
                        Some((_, own)) => own.overlay(value),
                        None => entries.push((key, value)),
                    }
                }
            }
            (_, content) => *self = Item { span: over.span, content },
        }
    }

    fn text(&self) -> Option<&str> {
        if let Content::Text(text) = &self.content { Some(text) } else { None }
    }

    fn new(value: Spanned<DeValue<'a>>, shift: usize) -> Result<Item<'a>, Mismatch> {
        let span = shifted(value.span(), shift);
        let refuse = |message| Mismatch::custom(message).at(span.clone());
        let content = match value.into_inner() {
            DeValue::String(text) => Content::Text(text),
            DeValue::Integer(number) => {
                let (digits, radix) = (number.as_str(), number.radix());
                let small = i64::from_str_radix(digits, radix).map(Content::Integer);
                let any = small.or_else(|_| u64::from_str_radix(digits, radix).map(Content::Large));
                any.map_err(|_| refuse("this number is out of range"))?
            }
            DeValue::Float(number) => {
                Content::Float(number.as_str().parse().map_err(|_| refuse("this is not a number"))?)
            }
            DeValue::Boolean(truth) => Content::Truth(truth),
            DeValue::Datetime(_) => return Err(refuse("no setting takes a date, expected a string")),
            DeValue::Array(items) => {
                Content::List(items.into_iter().map(|item| Item::new(item, shift)).collect::<Result<_, _>>()?)
            }
            DeValue::Table(table) => {
                let mut entries = Vec::new();
                for (key, value) in table {
                    let key =
                        Item { span: shifted(key.span(), shift), content: Content::Text(key.into_inner()) };
                    entries.push((key, Item::new(value, shift)?));
                }
                Content::Table(entries)
            }
        };
        Ok(Item { span, content })
    }

    /// Returns the entries from which the struct `name` is built. A [`Spanned`] is a struct with three fields: the
    /// start offset, the end offset and the value.
    fn entries(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        expected: &dyn Expected,
    ) -> Result<Entries<'a>, Mismatch> {
        let span = self.span.clone();
        let item = |content| Item { span: span.clone(), content };
        let entries = if serde_spanned::de::is_spanned(name) {
            let [start, end] = [span.start, span.end].map(|offset| item(Content::Large(offset as u64)));
            let keys = fields.iter().map(|&field| item(Content::Text(field.into())));
            keys.zip([start, end, self]).collect()
        } else if let Content::Table(entries) = self.content {
            entries
        } else {
            return Err(self.unlike(expected));
        };
        Ok(MapDeserializer::new(entries.into_iter()))
    }

    /// Returns the error for an item of the wrong type.
    fn unlike(&self, expected: &dyn Expected) -> Mismatch {
        let found = match &self.content {
            Content::Text(text) => Unexpected::Str(text),
            Content::Integer(number) => Unexpected::Signed(*number),
            Content::Large(number) => Unexpected::Unsigned(*number),
            Content::Float(number) => Unexpected::Float(*number),
            Content::Truth(truth) => Unexpected::Bool(*truth),
            Content::List(_) => Unexpected::Seq,
            Content::Table(_) => Unexpected::Map,
        };
        Mismatch::invalid_type(found, expected).at(self.span.clone())
    }
}

fn shifted(span: Range<usize>, shift: usize) -> Range<usize> {
    span.start + shift..span.end + shift
}

impl<'a> IntoDeserializer<'a, Mismatch> for Item<'a> {
    type Deserializer = Item<'a>;

    fn into_deserializer(self) -> Item<'a> {
        self
    }
}

impl<'a> Deserializer<'a> for Item<'a> {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let value: Result<_, Mismatch> = match self.content {
            Content::Text(Cow::Borrowed(text)) => visitor.visit_borrowed_str(text),
            Content::Text(Cow::Owned(text)) => visitor.visit_str(&text),
            Content::Integer(number) => visitor.visit_i64(number),
            Content::Large(number) => visitor.visit_u64(number),
            Content::Float(number) => visitor.visit_f64(number),
            Content::Truth(truth) => visitor.visit_bool(truth),
            Content::List(items) => visitor.visit_seq(SeqDeserializer::new(items.into_iter())),
            Content::Table(entries) => visitor.visit_map(Entries::new(entries.into_iter())),
        };
        value.map_err(|error| error.at(self.span))
    }

    /// TOML has no null: a value that is present is always `Some`.
    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(self, _: &str, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'a>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let span = self.span.clone();
        let entries = self.entries(name, fields, &visitor)?;
        visitor.visit_map(entries).map_err(|error| error.at(span))
    }

    /// An enum variant is written as either a string or a table with a single key.
    fn deserialize_enum<V: Visitor<'a>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Mismatch> {
        let value = match self.content {
            Content::Text(text) => visitor.visit_enum(StrDeserializer::new(&text)),
            Content::Table(entries) if entries.len() > 1 => Err(Mismatch::custom(
                "too many settings, expected one per table; a fault is a single setting, as in crash = { at = ... }",
            )),
            Content::Table(entries) if entries.is_empty() => {
                Err(Mismatch::custom("this table is empty, expected one setting"))
            }
            Content::Table(entries) => {
                visitor.visit_enum(MapAccessDeserializer::new(Entries::new(entries.into_iter())))
            }
            _ => Err(Mismatch::custom("this value has the wrong type, expected a string or a table")),
        };
        value.map_err(|error| error.at(self.span))
    }

    fn deserialize_identifier<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let Content::Text(text) = &self.content else { return Err(self.unlike(&visitor)) };
        visitor.visit_str(text).map_err(|error: Mismatch| error.at(self.span))
    }

    serde::forward_to_deserialize_any! {
        <W: Visitor<'a>>
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map ignored_any
    }
}
