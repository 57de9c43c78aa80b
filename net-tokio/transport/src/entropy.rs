//! What nobody can guess.

/// 128 random bits.
///
/// # Errors
/// When the system has none.
pub fn entropy() -> std::io::Result<u128> {
    let mut bytes = [0; 16];
    let mut filled = 0;
    while filled < bytes.len() {
        let flags = rustix::rand::GetRandomFlags::empty();
        filled += rustix::rand::getrandom(&mut bytes[filled..], flags)?;
    }
    Ok(u128::from_be_bytes(bytes))
}
