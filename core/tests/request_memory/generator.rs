//! Builds requests from the schemas, with one long array and at most one long string.

use bytes::{BufMut, Bytes};
use verdict_core::batch::BatchBuilder;
use verdict_core::wire::{ApiRange, SchemaField, SchemaFieldType, schemas_of};

pub(crate) const ELEMENTS: usize = 400;
const LONG_TEXT_BYTES: usize = 30_000;

/// The names of the fields from a message down to one field.
pub(crate) type FieldPath = Vec<&'static str>;

/// What makes a request large.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shape {
    pub(crate) long_array: FieldPath,
    pub(crate) long_text: FieldPath,
    /// Whether the elements of the long array differ. Otherwise all name the same resource.
    pub(crate) is_distinct: bool,
    /// Whether the other nullable arrays are null, which often means "all".
    pub(crate) has_nulls: bool,
}

fn collect_paths(
    fields: &'static [SchemaField],
    version: i16,
    parent: &FieldPath,
    arrays: &mut Vec<FieldPath>,
    texts: &mut Vec<FieldPath>,
) {
    for field in fields.iter().filter(|it| it.is_in(version) && it.tag.is_none()) {
        let path = [&parent[..], &[field.name]].concat();
        let mut kind = &field.kind;
        while let SchemaFieldType::Array(element) = kind {
            arrays.push(path.clone());
            kind = element;
        }
        match kind {
            SchemaFieldType::Struct(inner) => collect_paths(inner, version, &path, arrays, texts),
            SchemaFieldType::Str | SchemaFieldType::Blob => texts.push(path),
            _ => {}
        }
    }
}

/// Returns every product of an array and a string outside it, and each of them alone.
pub(crate) fn shapes(api: &ApiRange, version: i16) -> Vec<Shape> {
    let (schema, _) = schemas_of(api.key).expect("every API has a schema");
    let mut arrays = vec![Vec::new()];
    let mut texts = vec![Vec::new()];
    collect_paths(schema.fields, version, &Vec::new(), &mut arrays, &mut texts);
    let mut shapes = Vec::new();
    for long_array in &arrays {
        let outside = |text: &&FieldPath| long_array.is_empty() || !text.starts_with(long_array);
        for long_text in texts.iter().filter(outside) {
            let long_array = long_array.clone();
            let shape = Shape { long_array, long_text: long_text.clone(), ..Shape::default() };
            shapes.push(Shape { is_distinct: true, ..shape.clone() });
            if long_text.is_empty() {
                shapes.push(Shape { has_nulls: true, ..shape.clone() });
                shapes.push(shape);
            }
        }
    }
    shapes
}

/// The resources that the requests name.
#[derive(Clone, Copy, Default)]
pub(crate) struct Known {
    pub(crate) topic_id: [u8; 16],
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
}

struct Writer<'a> {
    out: Vec<u8>,
    api: &'a ApiRange,
    version: i16,
    is_flexible: bool,
    shape: &'a Shape,
    known: Known,
    path: FieldPath,
    /// The position in the long array, if its elements differ.
    index: usize,
}

/// Returns a frame without its size prefix.
pub(crate) fn frame(api: &ApiRange, version: i16, shape: &Shape, known: Known) -> Bytes {
    let (schema, _) = schemas_of(api.key).expect("every API has a schema");
    let is_flexible = version >= schema.flexible;
    let mut out = Vec::new();
    out.put_i16(api.key);
    out.put_i16(version);
    out.put_i32(1);
    out.put_i16(0);
    out.extend(is_flexible.then_some(0));
    let mut writer =
        Writer { out, api, version, is_flexible, shape, known, path: Vec::new(), index: 0 };
    writer.fields(schema.fields);
    writer.out.into()
}

impl Writer<'_> {
    fn fields(&mut self, fields: &'static [SchemaField]) {
        for field in fields {
            if field.is_in(self.version) && field.tag.is_none() {
                self.path.push(field.name);
                self.value(field.name, &field.kind, self.version >= field.null_from);
                self.path.pop();
            }
        }
        self.out.extend(self.is_flexible.then_some(0));
    }

    fn value(&mut self, name: &str, kind: &'static SchemaFieldType, is_nullable: bool) {
        let is_needed = |path: &FieldPath| path.starts_with(&self.path);
        let is_null =
            is_nullable && !is_needed(&self.shape.long_array) && !is_needed(&self.shape.long_text);
        match kind {
            SchemaFieldType::Fixed(16) if self.api.name == "Metadata" => self.out.extend([0; 16]),
            SchemaFieldType::Fixed(16) => self.out.extend(self.known.topic_id),
            SchemaFieldType::Fixed(size) => {
                self.out.extend(&self.number(name).to_be_bytes()[8 - size..]);
            }
            SchemaFieldType::Str
                if is_null
                    && name != "name"
                    && name != "transactional_id"
                    && name != "group_id"
                    && name != "member_id" =>
            {
                self.length(None, false);
            }
            SchemaFieldType::Str | SchemaFieldType::Blob => {
                let is_long = self.path == self.shape.long_text;
                let text = if is_long { vec![b'a'; LONG_TEXT_BYTES] } else { self.text(name) };
                self.length(Some(text.len()), matches!(kind, SchemaFieldType::Blob));
                self.out.extend(text);
            }
            SchemaFieldType::Array(_) if is_null && self.shape.has_nulls => self.length(None, true),
            SchemaFieldType::Array(element) => {
                let is_long = self.path == self.shape.long_array;
                let is_empty = !is_needed(&self.shape.long_array)
                    && !is_needed(&self.shape.long_text)
                    && ["assignments", "topic_partitions", "forgotten_topics_data", "configs"]
                        .contains(&name);
                let count = if is_long { ELEMENTS } else { usize::from(!is_empty) };
                self.length(Some(count), true);
                for index in 0..count {
                    if is_long && self.shape.is_distinct {
                        self.index = index;
                    }
                    self.value(name, element, false);
                }
                self.index = if is_long { 0 } else { self.index };
            }
            SchemaFieldType::Struct(_) if is_null => self.out.push(0xff),
            SchemaFieldType::Struct(fields) => {
                self.out.extend(is_nullable.then_some(1));
                self.fields(fields);
            }
        }
    }

    /// Returns a value that passes the first checks of a request.
    fn number(&self, name: &str) -> i64 {
        match name {
            _ if name.contains("partition_max") || name == "max_bytes" => 1 << 20,
            _ if name.ends_with("producer_id") => self.known.producer_id,
            _ if name.ends_with("producer_epoch") => self.known.producer_epoch.into(),
            _ if name.contains("timeout") => 10_000,
            "max_wait_ms" | "response_partition_limit" | "iterations" => 4_096,
            "member_epoch" if self.api.name.contains("Heartbeat") => 0,
            "share_session_epoch" | "session_id" | "validate_only" | "key_type" => 0,
            "verify_only" | "enable2_pc" | "keep_prepared_txn" | "is_renew_ack" => 0,
            "fetch_offset" | "offset" => 0,
            "resource_type" => 2,
            "resource_pattern_type" | "operation" | "permission_type"
                if self.api.name == "CreateAcls" =>
            {
                3
            }
            _ if name.starts_with("partition") || name == "index" => self.index as i64,
            _ if name.ends_with("epoch") || name.starts_with("generation") => -1,
            "replica_id" | "acks" | "timestamp" | "retention_time_ms" | "duration_filter" => -1,
            _ => 1,
        }
    }

    fn text(&self, name: &str) -> Vec<u8> {
        let first = match name {
            "records" => {
                let batch = BatchBuilder::new(1_000_000).record(None, Some("v".into()), &[]);
                return batch.build().bytes().to_vec();
            }
            "member_id"
                if !self.api.name.contains("GroupHeartbeat")
                    && !self.api.name.starts_with("Share") =>
            {
                return Vec::new();
            }
            "member_id" => return b"AAAAAAAAAAAAAAAAAAAAAQ".to_vec(),
            "protocol_type" => "consumer",
            "principal" => "User:u",
            "host" => "*",
            _ if name.contains("transactional") => "x",
            _ if name.contains("group") && self.api.name.contains("Share") => "share",
            _ if name.contains("group") && self.api.name.contains("Streams") => "streams",
            _ if name.contains("group") && self.api.name.contains("Consumer") => "consumer",
            _ if name.contains("group") => "classic",
            _ => "t",
        };
        if self.index == 0 { first.into() } else { format!("{first}{}", self.index).into() }
    }

    fn length(&mut self, length: Option<usize>, is_wide: bool) {
        let number = length.map_or(-1, |it| it as i32);
        if self.is_flexible {
            let mut rest = (number + 1).unsigned_abs();
            while rest >= 0x80 {
                self.out.push(rest as u8 | 0x80);
                rest >>= 7;
            }
            self.out.push(rest as u8);
        } else if is_wide {
            self.out.put_i32(number);
        } else {
            self.out.put_i16(number as i16);
        }
    }
}
