//! Cryptographically secure random numbers.

/// Returns 128 random bits from the operating system.
///
/// # Errors
/// Fails if `getrandom` fails.
pub fn entropy() -> std::io::Result<u128> {
    let mut bytes = [0; 16];
    let mut filled = 0;
    while filled < bytes.len() {
        let flags = rustix::rand::GetRandomFlags::empty();
        filled += rustix::rand::getrandom(&mut bytes[filled..], flags)?;
    }
    Ok(u128::from_be_bytes(bytes))
}
