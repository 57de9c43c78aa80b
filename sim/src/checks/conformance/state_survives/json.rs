//! Converts between JSON and the wire format, so that one request serves every version of an API
//! and one function compares any two responses.
//!
//! Booleans and doubles are integers, and UUIDs and bytes are strings with a character per byte. In
//! a request, a missing field is null or zero, and a single element stands for an array.

use bytes::{Buf, BufMut, Bytes};
use serde_json::{Map, Value};
use verdict_core::wire::{SchemaField, SchemaFieldType as Type};

pub(super) fn from_bytes(bytes: &[u8]) -> Value {
    bytes.iter().copied().map(char::from).collect::<String>().into()
}

pub(super) fn to_bytes(value: &Value) -> Bytes {
    text(value).chars().map(|character| character as u8).collect()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn int(value: &Value) -> i64 {
    value.as_i64().unwrap_or(i64::from(*value == true))
}

pub(super) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(items) => items,
        single => std::slice::from_ref(single),
    }
}

#[derive(Clone, Copy)]
pub(super) struct Codec {
    pub(super) version: i16,
    pub(super) is_flexible: bool,
}

impl Codec {
    pub(super) fn write(&self, fields: &[SchemaField], value: &Value, out: &mut Vec<u8>) {
        for name in value.as_object().into_iter().flat_map(Map::keys) {
            assert!(fields.iter().any(|field| field.name == name), "unknown field {name}");
        }
        for field in fields.iter().filter(|field| field.tag.is_none() && field.is_in(self.version))
        {
            let value = &value[field.name];
            let is_nullable = self.version >= field.null_from;
            match &field.kind {
                Type::Struct(_) if is_nullable && value.is_null() => out.put_i8(-1),
                Type::Struct(fields) if is_nullable => {
                    out.put_i8(1);
                    self.write(fields, value, out);
                }
                kind if is_nullable && value.is_null() => self.write_length(kind, -1, out),
                kind => self.write_value(kind, value, out),
            }
        }
        if self.is_flexible {
            out.put_u8(0);
        }
    }

    fn write_value(&self, kind: &Type, value: &Value, out: &mut Vec<u8>) {
        match kind {
            Type::Fixed(16) => out.extend(to_bytes(value).iter().chain(&[0; 16]).take(16)),
            Type::Fixed(size) => out.put_int(int(value), *size),
            Type::Str | Type::Blob => {
                let bytes = to_bytes(value);
                self.write_length(kind, bytes.len() as i64, out);
                out.put(bytes);
            }
            Type::Array(element) => {
                self.write_length(kind, items(value).len() as i64, out);
                items(value).iter().for_each(|item| self.write_value(element, item, out));
            }
            Type::Struct(fields) => self.write(fields, value, out),
        }
    }

    fn write_length(&self, kind: &Type, length: i64, out: &mut Vec<u8>) {
        if !self.is_flexible {
            return out.put_int(length, if matches!(kind, Type::Str) { 2 } else { 4 });
        }
        let mut rest = length + 1;
        while rest >= 0x80 {
            out.put_u8(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.put_u8(rest as u8);
    }

    pub(super) fn read(&self, fields: &[SchemaField], bytes: &mut Bytes) -> Value {
        let mut map = Map::new();
        for field in fields.iter().filter(|field| field.tag.is_none() && field.is_in(self.version))
        {
            let has_flag = matches!(field.kind, Type::Struct(_)) && self.version >= field.null_from;
            let is_null = has_flag && bytes.get_i8() < 0;
            let value = if is_null { Value::Null } else { self.read_value(&field.kind, bytes) };
            map.insert(field.name.into(), value);
        }
        let tags = if self.is_flexible { varint(bytes) } else { 0 };
        for _ in 0..tags {
            let tag = Some(varint(bytes));
            let _size = varint(bytes);
            let field =
                fields.iter().find(|field| field.tag == tag).expect("a broker sends known tags");
            map.insert(field.name.into(), self.read_value(&field.kind, bytes));
        }
        map.into()
    }

    fn read_value(&self, kind: &Type, bytes: &mut Bytes) -> Value {
        let length = match kind {
            Type::Fixed(16) => 16,
            Type::Fixed(size) => return bytes.get_int(*size).into(),
            Type::Struct(fields) => return self.read(fields, bytes),
            _ if self.is_flexible => varint(bytes) as i32 - 1,
            Type::Str => bytes.get_i16().into(),
            _ => bytes.get_i32(),
        };
        match kind {
            _ if length < 0 => Value::Null,
            Type::Array(element) => (0..length).map(|_| self.read_value(element, bytes)).collect(),
            _ => from_bytes(&bytes.split_to(length as usize)),
        }
    }
}

fn varint(bytes: &mut Bytes) -> u32 {
    let byte = u32::from(bytes.get_u8());
    if byte < 0x80 { byte } else { (byte & 0x7f) | varint(bytes) << 7 }
}

fn find<'a>(value: &'a Value, is_wanted: &dyn Fn(&str, &Value) -> bool) -> Option<&'a Value> {
    match value {
        Value::Array(items) => items.iter().find_map(|item| find(item, is_wanted)),
        Value::Object(map) => map.iter().find_map(|(name, value)| {
            if is_wanted(name, value) { Some(value) } else { find(value, is_wanted) }
        }),
        _ => None,
    }
}

/// Returns the first field with this name at any depth.
pub(super) fn field<'a>(value: &'a Value, name: &str) -> &'a Value {
    find(value, &|key, _| key == name).unwrap_or(&Value::Null)
}

/// Returns the first error code at any depth, or 0.
pub(super) fn error_code(value: &Value) -> i64 {
    find(value, &|name, code| name.ends_with("error_code") && *code != 0).map_or(0, int)
}

/// Removes the fields with this name at any depth.
pub(super) fn remove(value: &mut Value, name: &str) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| remove(item, name)),
        Value::Object(map) => {
            map.remove(name);
            map.values_mut().for_each(|value| remove(value, name));
        }
        _ => {}
    }
}

/// Removes the fields without content at any depth.
pub(super) fn remove_empty(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_empty),
        Value::Object(map) => {
            map.retain(|_, field| {
                !field.is_null()
                    && *field != ""
                    && field.as_array().is_none_or(|array| !array.is_empty())
            });
            map.values_mut().for_each(remove_empty);
        }
        _ => {}
    }
}

/// Describes the first difference between two unequal values.
pub(super) fn difference(old: &Value, new: &Value) -> String {
    let inner = match (old, new) {
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            let at = (0..old.len()).find(|at| old[*at] != new[*at]);
            at.map(|at| format!("[{at}]{}", difference(&old[at], &new[at])))
        }
        (Value::Object(old), Value::Object(_)) => {
            let changed = old.iter().find(|(name, value)| **value != new[name]);
            changed.map(|(name, value)| format!(".{name}{}", difference(value, &new[name])))
        }
        _ => None,
    };
    inner.unwrap_or_else(|| format!(" was {old} and is {new}"))
}
