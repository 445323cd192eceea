//! A JSON value whose lists and maps are made while they are written.
//!
//! This bounds memory. As a `serde_json::Value`, a protobuf entry of two bytes would take up to a KiB, and as much
//! again as text.

use std::cell::Cell;
use std::io;

use serde::{Serialize, Serializer};
use serde_json::Value;

use crate::report::display::{Report, in_json};

pub(crate) enum Json {
    Ready(Value),
    List(Box<dyn Iterator<Item = Self>>),
    Object(Box<dyn Iterator<Item = (String, Self)>>),
}

/// Like `json!` for an object, whose members may be [`Json`].
macro_rules! object {
    ($($key:literal: $value:expr),* $(,)?) => {
        Json::map([$(($key.to_owned(), Json::from($value))),*], |_, member| member)
    };
}
pub(super) use object;

impl Json {
    pub(super) const NULL: Self = Self::Ready(Value::Null);

    pub(super) fn list<T: 'static, J: Into<Self>>(entries: Vec<T>, to_json: impl Fn(T) -> J + 'static) -> Self {
        Self::List(Box::new(entries.into_iter().map(move |entry| to_json(entry).into())))
    }

    pub(super) fn map<T, J: Into<Self>>(
        members: impl IntoIterator<Item = (String, T), IntoIter: 'static>,
        to_json: impl Fn(&str, T) -> J + 'static,
    ) -> Self {
        Self::Object(Box::new(members.into_iter().map(move |(key, member)| {
            let json = to_json(&key, member).into();
            (key, json)
        })))
    }

    /// Writes the value with indentation, and ends the line.
    pub(crate) fn write(self, report: &mut Report) -> serde_json::Result<()> {
        serde_json::to_writer_pretty(Escaped(report), &Once::from(self))?;
        let _ = report.write_char('\n');
        Ok(())
    }
}

impl<T: Into<Value>> From<T> for Json {
    fn from(value: T) -> Self {
        Self::Ready(value.into())
    }
}

/// A [`Json`] that can be serialised once. The `Cell` is needed because `Serialize` takes a reference, and iterators
/// are consumed.
struct Once(Cell<Json>);

impl From<Json> for Once {
    fn from(json: Json) -> Self {
        Self(Cell::new(json))
    }
}

impl Serialize for Once {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0.replace(Json::NULL) {
            Json::Ready(value) => value.serialize(serializer),
            Json::List(entries) => serializer.collect_seq(entries.map(Self::from)),
            Json::Object(members) => serializer.collect_map(members.map(|(key, member)| (key, Self::from(member)))),
        }
    }
}

/// A writer that escapes the unprintable characters which JSON allows in strings, so that a file cannot send escape
/// sequences to the terminal.
struct Escaped<'a, 'b>(&'a mut Report<'b>);

impl io::Write for Escaped<'_, '_> {
    /// Decoding each piece as UTF-8 is safe, because `serde_json` writes whole characters.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _ = self.0.write_str(&in_json(str::from_utf8(bytes).map_err(io::Error::other)?));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
