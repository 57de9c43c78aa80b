//! Cryptographically secure random numbers.

/// Returns 128 random bits from the operating system.
///
/// # Errors
/// Fails if the operating system cannot provide them.
pub fn entropy() -> std::io::Result<u128> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    Ok(u128::from_be_bytes(bytes))
}
