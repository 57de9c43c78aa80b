//! The subscriptions and assignments that classic consumers embed in their requests, and lists of
//! partitions such as `t-0+t-1`.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{ByTopic, by_topic};
use crate::args::{Args, StepError, place};
use crate::names::SymbolTable;

pub(super) fn parse_partitions(list: &str) -> Result<ByTopic<i32>, StepError> {
    let mut places = Vec::new();
    for word in list.split_terminator('+') {
        let (topic, index) = place(word).ok_or_else(|| format!("invalid partition {word}"))?;
        places.push(((topic.to_owned(), index), ()));
    }
    let topics = by_topic(places).into_iter();
    Ok(topics.map(|(topic, all)| (topic, all.iter().map(|(index, ())| *index).collect())).collect())
}

pub(super) fn show_partitions(topics: impl IntoIterator<Item = (String, Vec<i32>)>) -> String {
    let mut places = Vec::new();
    for (topic, indexes) in topics {
        places.extend(indexes.iter().map(|index| format!("{topic}-{index}")));
    }
    places.sort();
    places.join("+")
}

fn put_text(bytes: &mut BytesMut, text: &str) {
    bytes.put_i16(text.len() as i16);
    bytes.put_slice(text.as_bytes());
}

fn put_partitions(bytes: &mut BytesMut, list: &str, names: &SymbolTable) -> Result<(), StepError> {
    let topics = parse_partitions(list)?;
    bytes.put_i32(topics.len() as i32);
    for (topic, indexes) in topics {
        put_text(bytes, names.outside(&topic).as_str());
        bytes.put_i32(indexes.len() as i32);
        indexes.iter().for_each(|index| bytes.put_i32(*index));
    }
    Ok(())
}

/// Encodes `[subscribe=TOPIC] [format=N]` and the fields that later formats add: `owns`, `gen` and `rack`.
pub(super) fn subscription(args: &mut Args<'_>, names: &SymbolTable) -> Result<Bytes, StepError> {
    let format = args.named("format")?.unwrap_or(0);
    let topic = args.named::<String>("subscribe")?;
    let mut bytes = BytesMut::new();
    bytes.put_i16(format);
    bytes.put_i32(topic.is_some().into());
    if let Some(topic) = topic {
        put_text(&mut bytes, names.outside(&topic).as_str());
    }
    bytes.put_i32(-1);
    if format >= 1 {
        put_partitions(&mut bytes, &args.named::<String>("owns")?.unwrap_or_default(), names)?;
    }
    if format >= 2 {
        bytes.put_i32(args.named("gen")?.unwrap_or(-1));
    }
    if format >= 3 {
        match args.named::<String>("rack")? {
            Some(rack) => put_text(&mut bytes, &rack),
            None => bytes.put_i16(-1),
        }
    }
    Ok(bytes.freeze())
}

pub(super) fn assignment(
    list: &str,
    user_data: Option<&str>,
    names: &SymbolTable,
) -> Result<Bytes, StepError> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    put_partitions(&mut bytes, list, names)?;
    bytes.put_i32(user_data.map_or(-1, |data| data.len() as i32));
    bytes.put_slice(user_data.unwrap_or_default().as_bytes());
    Ok(bytes.freeze())
}

/// Formats a consumer's assignment with its format, as in `v1:t-0`.
pub(super) fn show_assignment(bytes: &[u8], names: &SymbolTable) -> String {
    decode_assignment(bytes, names).unwrap_or_else(|| show_metadata(bytes))
}

fn decode_assignment(mut bytes: &[u8], names: &SymbolTable) -> Option<String> {
    let format = bytes.try_get_i16().ok()?;
    let mut topics = Vec::new();
    for _ in 0..bytes.try_get_i32().ok()? {
        let length = usize::from(bytes.try_get_u16().ok()?);
        let topic = str::from_utf8(bytes.split_off(..length)?).ok()?;
        let indexes = (0..bytes.try_get_i32().ok()?).map(|_| bytes.try_get_i32().ok());
        topics.push((names.own(topic).to_owned(), indexes.collect::<Option<_>>()?));
    }
    let has_user_data = bytes.try_get_i32().ok()? >= 0;
    Some(format!(
        "v{format}:{}{}",
        show_partitions(topics),
        if has_user_data { ":data" } else { "" }
    ))
}

/// A consumer's subscription is omitted, because it has the names of one run.
pub(super) fn show_metadata(bytes: &[u8]) -> String {
    if bytes.iter().all(u8::is_ascii_graphic) {
        String::from_utf8_lossy(bytes).into_owned()
    } else {
        "binary".to_owned()
    }
}
