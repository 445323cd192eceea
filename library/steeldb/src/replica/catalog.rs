//! What a replica knows of the schema, and how it shows clients object identifiers that are equal at all replicas.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use anyhow::Result;
use bytes::{Buf, Bytes};

use crate::sql::{self, Names, SetCommands, Tokens};
use crate::wire;

/// Object identifiers from here on are given out by each cluster in its own way.
const FIRST_LOCAL: u32 = 16384;

/// Clients see an object's identifier as this number plus the object's rank, a number that is equal at all replicas.
/// Such numbers are rare in statements, and fit a signed `int`.
const FIRST_SHOWN: u32 = 2_140_000_000;

/// The types `oid`, `oidvector` and `oid[]`. `NAMED_OIDS` lists the types such as `regclass`, which are names as text
/// and identifiers in the binary format.
const OIDS: [u32; 3] = [26, 30, 1028];
const NAMED_OIDS: [u32; 7] = [24, 2202, 2203, 2204, 2205, 2206, 4089];

/// The types `int8` and `int4`. `TEXTS` lists `text` and `varchar`.
const INTEGERS: [u32; 2] = [20, 23];
const TEXTS: [u32; 2] = [25, 1043];

const XID: u32 = 28;

/// The types `refcursor` and `refcursor[]`.
const CURSORS: [u32; 2] = [1790, 2201];

/// The prefix of an unnamed cursor's name. PostgreSQL appends a number that counts all such cursors since its process
/// started.
const UNNAMED_CURSOR: &[u8] = b"<unnamed portal ";

/// The number of the column `tableoid`.
const TABLE_OID: u16 = -6_i16 as u16;

/// `pg_class`, with its columns from `relfilenode` to `relallvisible` that tell how a table is stored.
const STORAGE_COLUMNS: (u32, [u16; 4]) = (1259, [8, 10, 11, 12]);

#[derive(Default)]
pub struct Catalog {
    pub names: Names,
    /// The SET and RESET commands in the functions that clients have defined.
    set_commands: SetCommands,
    /// PostgreSQL's own settings that clients may change.
    settings: HashSet<String>,
    shown: Numbers,
    local: Numbers,
    /// The record types, and in `arrays` the array types, whose binary values contain identifiers of types that a
    /// client may have defined.
    records: HashSet<u32>,
    arrays: HashSet<u32>,
    /// The names of the catalogs' columns of type `oid`, without those that a client's table has too.
    oid_columns: HashSet<String>,
}

/// How the object identifiers in an answer's columns are translated to those that clients see.
#[derive(Default)]
pub struct Columns {
    translations: Vec<Option<Translation>>,
    /// The columns that describe how this replica stores a table, and are not compared: see
    /// [`Answer::local_columns`](crate::protocol::Answer::local_columns).
    pub local: Vec<u32>,
    /// The indices of the columns that hold the names of cursors.
    cursors: Vec<usize>,
}

impl Columns {
    /// Whether the body of a DataRow holds the name of an unnamed cursor.
    pub fn has_unnamed_cursor(&self, body: &Bytes) -> bool {
        if self.cursors.is_empty() {
            return false;
        }
        let values = wire::take_values(&mut body.clone()).unwrap_or_default();
        let mut names = self.cursors.iter().filter_map(|place| values.get(*place)?.as_ref());
        names.any(|name| name.windows(UNNAMED_CURSOR.len()).any(|part| part == UNNAMED_CURSOR))
    }
}

#[derive(Clone, Copy)]
enum Translation {
    Text,
    Words,
    /// A record or an array of this type.
    Nested(u32),
}

impl Catalog {
    /// Parses the result of `steeldb.catalog()`.
    pub fn parse(json: &str) -> Result<Self> {
        #[derive(serde::Deserialize)]
        struct Written {
            ranks: Vec<(u32, u32)>,
            records: HashSet<u32>,
            arrays: HashSet<u32>,
            oid_columns: HashSet<String>,
            settings: HashSet<String>,
            sources: Vec<String>,
            #[serde(flatten)]
            names: Names,
        }
        let Written { ranks, records, arrays, oid_columns, settings, sources, names } = serde_json::from_str(json)?;
        let mut set_commands = SetCommands::default();
        sources.iter().for_each(|source| set_commands.add(source));
        let pairs = || ranks.iter().map(|(local, rank)| (*local, FIRST_SHOWN.wrapping_add(*rank)));
        Ok(Self {
            names,
            set_commands,
            settings,
            records,
            arrays,
            oid_columns,
            shown: Numbers(pairs().collect()),
            local: Numbers(pairs().map(|(local, shown)| (shown, local)).collect()),
        })
    }

    /// The settings that a statement may change for the session by a SET in a function or DO, each with whether [some
    /// command](SetCommands::is_doubtful) may also change it only locally or reset it.
    pub fn settings_to_watch(&self, sql: &str) -> Vec<(String, bool)> {
        let mut commands = Cow::Borrowed(&self.set_commands);
        if Tokens::new(sql).next().is_some_and(|first| first.is("do")) {
            commands.to_mut().add(sql);
        }
        let names = commands.lasting().filter(|name| name.contains('.') || self.settings.contains(*name));
        names.map(|name| (name.clone(), commands.is_doubtful(name))).collect()
    }

    /// Translates the object identifiers that clients see to this replica's own, in the text of a catalog query. `None`
    /// if the text has none.
    pub fn local_text(&self, sql: &str) -> Option<String> {
        String::from_utf8(self.local.in_text(sql.as_bytes())?).ok()
    }

    /// Translates the parameter types of a Parse message to this replica's own object identifiers.
    pub fn local_types(&self, types: &[u8]) -> Option<Vec<u8>> {
        let (count, oids) = types.split_at_checked(2)?;
        Some([count, &self.local.in_words(oids)?].concat())
    }

    /// Translates the object identifiers that clients see to this replica's own, in the Bind values of a catalog query.
    /// A type identifier within a value needs no translation, because PostgreSQL ignores a client's type there.
    pub fn local_binding(&self, binding: &[u8]) -> Option<Vec<u8>> {
        let count = usize::from((&binding[..]).try_get_u16().ok()?);
        let (formats, values) = binding.split_at_checked(2 + 2 * count)?;
        let is_binary = |index: usize| formats.get(3 + 2 * if count == 1 { 0 } else { index }) == Some(&1);
        let local =
            |index, value: &[u8]| if is_binary(index) { self.local.in_words(value) } else { self.local.in_text(value) };
        Some([formats, &wire::map_values(&Bytes::copy_from_slice(values), local)?].concat())
    }

    /// Translates the types in the body of a ParameterDescription to the identifiers that clients see.
    pub fn shown_parameters(&self, body: &[u8]) -> Bytes {
        let mut body = body.to_vec();
        body.rchunks_exact_mut(4).for_each(|oid| self.show(oid));
        body.into()
    }

    /// Translates the body of a RowDescription to the identifiers that clients see, and says how to translate the rows.
    /// Each column has a name, then table (4 bytes), number (2), type (4), size (2), modifier (4) and format (2).
    /// `catalog_query` is the statement if it reads the catalogs.
    pub fn shown_columns(&self, body: &[u8], catalog_query: Option<&str>) -> Option<(Bytes, Columns)> {
        let (reads_catalogs, casts) = (catalog_query.is_some(), catalog_query.map(sql::cast_columns));
        let mut casts = casts.into_iter().flatten();
        let (mut body, mut at, mut columns) = (body.to_vec(), 2, Columns::default());
        while at < body.len() {
            at += body[at..].iter().position(|byte| *byte == 0)? + 1;
            let column = body.get_mut(at..at + 18)?;
            let mut fields = &column[..];
            let (table, number, kind, is_binary) =
                (fields.get_u32(), fields.get_u16(), fields.get_u32(), column[17] == 1);
            if reads_catalogs && (kind == XID || (table == STORAGE_COLUMNS.0 && STORAGE_COLUMNS.1.contains(&number))) {
                columns.local.push(columns.translations.len() as u32);
            }
            columns.cursors.extend(CURSORS.contains(&kind).then_some(columns.translations.len()));
            let has_oids = reads_catalogs || number == TABLE_OID;
            let is_cast_oid = casts.next().flatten().is_some_and(|name| self.oid_columns.contains(&name));
            columns.translations.push(match is_binary {
                true if is_cast_oid && INTEGERS.contains(&kind) => Some(Translation::Words),
                _ if is_cast_oid && (INTEGERS.contains(&kind) || TEXTS.contains(&kind)) => Some(Translation::Text),
                false if has_oids && OIDS.contains(&kind) => Some(Translation::Text),
                true if has_oids && (OIDS.contains(&kind) || NAMED_OIDS.contains(&kind)) => Some(Translation::Words),
                true if self.is_nested(kind) => Some(Translation::Nested(kind)),
                _ => None,
            });
            // Blank the column's table and number if no identifiers are mapped. That is so for the database of release
            // 0.2.0, which reports no table for any column.
            if self.shown.0.is_empty() {
                column[..6].fill(0);
            }
            self.show(&mut column[..4]);
            self.show(&mut column[6..10]);
            at += 18;
        }
        Some((body.into(), columns))
    }

    /// Translates the body of a DataRow to the identifiers that clients see.
    pub fn shown_row(&self, columns: &Columns, body: Bytes) -> Bytes {
        if columns.translations.iter().all(Option::is_none) {
            return body;
        }
        let shown = |index: usize, value: &[u8]| match columns.translations.get(index).copied()?? {
            Translation::Text => self.shown.in_text(value),
            Translation::Words => self.shown.in_words(value),
            Translation::Nested(kind) => self.shown_nested(kind, value.to_vec()),
        };
        wire::map_values(&body, shown).map_or(body, Bytes::from)
    }

    fn is_nested(&self, kind: u32) -> bool {
        self.records.contains(&kind) || self.arrays.contains(&kind)
    }

    /// Translates the type identifiers within a binary record or array. A record has a count, and the type, length and
    /// value of each field. An array has its dimensions, a flag, the type of its elements, 8 bytes for each dimension,
    /// and the length and value of each element.
    fn shown_nested(&self, kind: u32, mut value: Vec<u8>) -> Option<Vec<u8>> {
        let mut open = vec![(kind, &mut value[..])];
        while let Some((kind, mut rest)) = open.pop() {
            let count = (&*rest.split_off_mut(..4)?).get_u32() as usize;
            let take_type = |rest: &mut &mut [u8]| {
                let oid = rest.split_off_mut(..4)?;
                let local = (&*oid).get_u32();
                self.show(oid);
                Some(local)
            };
            let mut element = None;
            if self.arrays.contains(&kind) {
                rest.split_off_mut(..4)?;
                element = Some(take_type(&mut rest)?);
                rest.split_off_mut(..8 * count)?;
            }
            while !rest.is_empty() {
                let kind = element.or_else(|| take_type(&mut rest))?;
                let length = (&*rest.split_off_mut(..4)?).get_i32();
                let inner = rest.split_off_mut(..length.max(0) as usize)?;
                open.extend((length > 0 && self.is_nested(kind)).then_some((kind, inner)));
            }
        }
        Some(value)
    }

    fn show(&self, oid: &mut [u8]) {
        let local = (&*oid).get_u32();
        if local >= FIRST_LOCAL {
            oid.copy_from_slice(&self.shown.0.get(&local).unwrap_or(&0).to_be_bytes());
        }
    }
}

/// A map that replaces numbers in texts or binary values. Each method returns `None` if there is nothing to replace.
#[derive(Default)]
struct Numbers(HashMap<u32, u32>);

impl Numbers {
    fn in_text(&self, text: &[u8]) -> Option<Vec<u8>> {
        let mut output = Vec::with_capacity(text.len());
        for word in text.chunk_by(|a, b| a.is_ascii_alphanumeric() == b.is_ascii_alphanumeric()) {
            match std::str::from_utf8(word).ok().and_then(|word| self.0.get(&word.parse().ok()?)) {
                Some(number) => output.extend(number.to_string().bytes()),
                None => output.extend(word),
            }
        }
        (output != text).then_some(output)
    }

    fn in_words(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (words, []) = bytes.as_chunks() else { return None };
        let replace =
            |word: &[u8; 4]| self.0.get(&u32::from_be_bytes(*word)).map_or(*word, |number| number.to_be_bytes());
        Some(words.iter().flat_map(replace).collect()).filter(|output: &Vec<u8>| output != bytes)
    }
}
