//! Kafka's rules for a topic name, which is also the value of a group config.

/// The maximum length of a topic name in bytes, so that `name-partition` is a valid directory name.
pub(crate) const NAME_BYTES_MAX: usize = 249;

/// Returns the rule that a name violates, if any.
pub(crate) fn check(name: &str) -> Result<(), &'static str> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    match name {
        "" => Err("the empty string is not allowed"),
        "." | ".." => Err("'.' and '..' are not allowed"),
        _ if name.len() > NAME_BYTES_MAX => Err("it is longer than 249 characters"),
        _ if !name.bytes().all(legal) => {
            Err("it contains a character other than ASCII alphanumerics, '.', '_' and '-'")
        }
        _ => Ok(()),
    }
}
