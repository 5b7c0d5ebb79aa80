//! Field tables: message headers, and the arguments of queues, exchanges and bindings.

use sdk::{Map, Value};

use crate::error::{Failure, Result};
use crate::text::{firemq_str, slice};

pub const FIREMQ_VALUE_NIL: i32 = 0;
/// In `integer`, as 0 or 1.
pub const FIREMQ_VALUE_BOOL: i32 = 1;
/// In `integer`.
pub const FIREMQ_VALUE_INT: i32 = 2;
/// In `real`.
pub const FIREMQ_VALUE_FLOAT: i32 = 3;
/// In `text`.
pub const FIREMQ_VALUE_STRING: i32 = 4;
/// In `text`.
pub const FIREMQ_VALUE_BYTES: i32 = 5;
/// In `items`, whose keys are ignored.
pub const FIREMQ_VALUE_ARRAY: i32 = 6;
/// In `items`.
pub const FIREMQ_VALUE_TABLE: i32 = 7;

/// The protocol's limit. It also ends the conversion of a table that contains itself.
const MAX_DEPTH: usize = 64;

/// Headers or arguments. `fields` can be NULL if `len` is 0.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct firemq_table {
    pub fields: *const firemq_field,
    pub len: usize,
}

/// A key and its value. `kind` is a FIREMQ_VALUE_ constant, which selects the member to use.
#[repr(C)]
pub struct firemq_field {
    pub key: firemq_str,
    pub kind: i32,
    pub integer: i64,
    pub real: f64,
    pub text: firemq_str,
    pub items: *const firemq_field,
    pub items_len: usize,
}

impl firemq_table {
    pub(crate) unsafe fn map(self) -> Result<Map> {
        self.map_at(1)
    }

    /// Like `map`, but reuses the allocations of `to` if the keys are the same and sorted.
    pub(crate) unsafe fn store(self, to: &mut Map) -> Result<()> {
        let fields = self.fields()?;
        let same_key = |(field, key): (&firemq_field, &String)| field.key.bytes("a key").ok() == Some(key.as_bytes());
        if fields.len() != to.len() || !fields.iter().zip(to.keys()).all(same_key) {
            *to = self.map()?;
            return Ok(());
        }
        for (field, value) in fields.iter().zip(to.values_mut()) {
            *value = field.value(1)?;
        }
        Ok(())
    }

    unsafe fn map_at(self, depth: usize) -> Result<Map> {
        let mut map = Map::new();
        for field in self.fields()? {
            map.insert(field.key.string("a key")?, field.value(depth)?);
        }
        Ok(map)
    }

    unsafe fn fields<'a>(self) -> Result<&'a [firemq_field]> {
        slice(self.fields, self.len, "a table")
    }
}

impl firemq_field {
    unsafe fn value(&self, depth: usize) -> Result<Value> {
        let items = firemq_table { fields: self.items, len: self.items_len };
        if depth > MAX_DEPTH {
            return Err(Failure::invalid(format!("values are nested deeper than {MAX_DEPTH}")));
        }
        Ok(match self.kind {
            FIREMQ_VALUE_NIL => Value::Nil,
            FIREMQ_VALUE_BOOL => Value::Bool(self.integer != 0),
            FIREMQ_VALUE_INT => Value::Int(self.integer),
            FIREMQ_VALUE_FLOAT => Value::Float(self.real),
            FIREMQ_VALUE_STRING => Value::Str(self.text.string("a string value")?),
            FIREMQ_VALUE_BYTES => Value::Bytes(self.text.bytes("a binary value")?.to_vec()),
            FIREMQ_VALUE_ARRAY => {
                Value::Array(items.fields()?.iter().map(|item| item.value(depth + 1)).collect::<Result<_>>()?)
            }
            FIREMQ_VALUE_TABLE => Value::Map(items.map_at(depth + 1)?),
            kind => return Err(Failure::invalid(format!("invalid value kind {kind}; use a FIREMQ_VALUE_ constant"))),
        })
    }
}

/// The C form of a map. Its strings point into the map, which must outlive it unchanged.
pub(crate) struct TableView {
    root: Vec<firemq_field>,
    nested: Vec<Vec<firemq_field>>,
}

// SAFETY: its pointers are only read, and point to heap data that does not move.
unsafe impl Send for TableView {}

impl TableView {
    pub(crate) fn new(map: &Map) -> Self {
        let mut view = TableView { root: Vec::new(), nested: Vec::new() };
        view.root = map.iter().map(|(key, value)| view.field(key, value)).collect();
        view
    }

    pub(crate) fn table(&self) -> firemq_table {
        borrowed(&self.root)
    }

    fn add<'a>(&mut self, entries: impl Iterator<Item = (&'a str, &'a Value)>) -> firemq_table {
        let fields: Vec<_> = entries.map(|(key, value)| self.field(key, value)).collect();
        let table = borrowed(&fields);
        self.nested.push(fields);
        table
    }

    fn field(&mut self, key: &str, value: &Value) -> firemq_field {
        let items = match value {
            Value::Array(v) => self.add(v.iter().map(|item| ("", item))),
            Value::Map(v) => self.add(v.iter().map(|(key, item)| (key.as_str(), item))),
            _ => borrowed(&[]),
        };
        let base = firemq_field {
            key: firemq_str::borrowed(key),
            kind: FIREMQ_VALUE_NIL,
            integer: 0,
            real: 0.0,
            text: firemq_str::borrowed(""),
            items: items.fields,
            items_len: items.len,
        };
        match value {
            Value::Bool(v) => firemq_field { kind: FIREMQ_VALUE_BOOL, integer: (*v).into(), ..base },
            Value::Int(v) => firemq_field { kind: FIREMQ_VALUE_INT, integer: *v, ..base },
            Value::Float(v) => firemq_field { kind: FIREMQ_VALUE_FLOAT, real: *v, ..base },
            Value::Str(v) => firemq_field { kind: FIREMQ_VALUE_STRING, text: firemq_str::borrowed(v), ..base },
            Value::Bytes(v) => firemq_field { kind: FIREMQ_VALUE_BYTES, text: firemq_str::borrowed(v), ..base },
            Value::Array(_) => firemq_field { kind: FIREMQ_VALUE_ARRAY, ..base },
            Value::Map(_) => firemq_field { kind: FIREMQ_VALUE_TABLE, ..base },
            _ => base,
        }
    }
}

fn borrowed(fields: &[firemq_field]) -> firemq_table {
    firemq_table { fields: fields.first().map_or(std::ptr::null(), |_| fields.as_ptr()), len: fields.len() }
}
