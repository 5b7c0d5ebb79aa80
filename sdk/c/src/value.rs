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

    unsafe fn map_at(self, depth: usize) -> Result<Map> {
        self.fields()?.iter().map(|field| Ok((field.key.string("a key")?, field.value(depth)?))).collect()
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
    /// The root table is last.
    tables: Vec<Vec<firemq_field>>,
}

impl TableView {
    pub(crate) fn new(map: &Map) -> Self {
        let mut view = TableView { tables: Vec::new() };
        view.add(map.iter().map(|(key, value)| (key.as_str(), value)));
        view
    }

    /// Returns the table that was added last.
    pub(crate) fn table(&self) -> firemq_table {
        match self.tables.last() {
            Some(fields) if !fields.is_empty() => firemq_table { fields: fields.as_ptr(), len: fields.len() },
            _ => EMPTY,
        }
    }

    fn add<'a>(&mut self, entries: impl Iterator<Item = (&'a str, &'a Value)>) -> firemq_table {
        let fields = entries.map(|(key, value)| self.field(key, value)).collect();
        self.tables.push(fields);
        self.table()
    }

    fn field(&mut self, key: &str, value: &Value) -> firemq_field {
        let items = match value {
            Value::Array(v) => self.add(v.iter().map(|item| ("", item))),
            Value::Map(v) => self.add(v.iter().map(|(key, item)| (key.as_str(), item))),
            _ => EMPTY,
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

pub(crate) const EMPTY: firemq_table = firemq_table { fields: std::ptr::null(), len: 0 };
