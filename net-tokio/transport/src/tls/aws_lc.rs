//! Safe wrappers for the functions of AWS-LC that `aws-lc-rs` does not expose.
//!
//! The verifier of `rustls` follows the rules for public web servers, and rejects certificates that
//! Java accepts, such as those of X.509 version 1. AWS-LC, which is linked anyway, has a general one.

#![expect(unsafe_code, reason = "AWS-LC has no safe Rust binding for X.509")]

use std::ffi::{CStr, CString, c_int, c_long};
use std::net::IpAddr;
use std::ptr::{NonNull, null_mut};

use aws_lc_sys as sys;
use rustls::pki_types::ServerName;

/// An object that AWS-LC allocated. Dropping it frees the object.
struct Owned<T> {
    pointer: NonNull<T>,
    free: unsafe extern "C" fn(*mut T),
}

impl<T> Owned<T> {
    /// # Safety
    /// `pointer` must be null, or an object that the caller owns and that `free` releases.
    unsafe fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Self> {
        NonNull::new(pointer).map(|pointer| Self { pointer, free })
    }

    fn get(&self) -> *mut T {
        self.pointer.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: guaranteed by the caller of `new`.
        unsafe { (self.free)(self.get()) };
    }
}

fn parse(der: &[u8]) -> Option<Owned<sys::X509>> {
    let length = c_long::try_from(der.len()).ok()?;
    // SAFETY: the function reads `length` bytes and returns a new object or null.
    unsafe { Owned::new(sys::d2i_X509(null_mut(), &mut der.as_ptr(), length), sys::X509_free) }
}

/// Returns the output of an `i2d` function.
///
/// # Safety
/// `i2d` must either store a new buffer in its argument and return its length, or return less than 1.
unsafe fn encode(i2d: impl FnOnce(*mut *mut u8) -> c_int) -> Option<Vec<u8>> {
    let mut buffer = null_mut();
    let length = usize::try_from(i2d(&raw mut buffer)).ok()?;
    // SAFETY: guaranteed by the caller.
    unsafe {
        let _owner = Owned::new(buffer.cast(), sys::OPENSSL_free)?;
        Some(std::slice::from_raw_parts(buffer, length).to_vec())
    }
}

/// The reason why a certificate chain is invalid.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum PathError {
    Malformed,
    Expired,
    NotYetValid,
    /// Any other reason, in the words of AWS-LC.
    Other(String),
}

/// Verifies that `chain[0]` is issued by `anchor`, directly or through other members of `chain`.
/// Returns the path from the leaf to the anchor.
pub(super) fn verify_path(
    chain: &[&[u8]],
    anchor: &[u8],
    now_s: i64,
) -> Result<Vec<Vec<u8>>, PathError> {
    run_verifier(chain, anchor, now_s).unwrap_or(Err(PathError::Malformed))
}

/// Returns `None` if a certificate cannot be parsed or an allocation fails.
fn run_verifier(
    chain: &[&[u8]],
    anchor: &[u8],
    now_s: i64,
) -> Option<Result<Vec<Vec<u8>>, PathError>> {
    let chain: Vec<_> = chain.iter().map(|der| parse(der)).collect::<Option<_>>()?;
    let (leaf, intermediates) = chain.split_first()?;
    let anchor = parse(anchor)?;
    // SAFETY: every pointer is owned by a local. The context borrows the store, the stack and the
    // certificates, and is dropped before them. Freeing the stack does not free its elements.
    unsafe {
        let store = Owned::new(sys::X509_STORE_new(), sys::X509_STORE_free)?;
        let stack = Owned::new(sys::OPENSSL_sk_new_null(), sys::OPENSSL_sk_free)?;
        let owner = Owned::new(sys::X509_STORE_CTX_new(), sys::X509_STORE_CTX_free)?;
        let context = owner.get();
        let is_initialized = sys::X509_STORE_add_cert(store.get(), anchor.get()) == 1
            && intermediates
                .iter()
                .all(|it| sys::OPENSSL_sk_push(stack.get(), it.get().cast()) > 0)
            && sys::X509_STORE_CTX_init(context, store.get(), leaf.get(), stack.get().cast()) == 1;
        if !is_initialized {
            return None;
        }
        // As in Java, an intermediate CA can be trusted without its root.
        sys::X509_STORE_CTX_set_flags(
            context,
            sys::X509_V_FLAG_PARTIAL_CHAIN.cast_unsigned().into(),
        );
        sys::X509_STORE_CTX_set_time_posix(context, 0, now_s);
        sys::X509_STORE_CTX_set_verify_cb(context, Some(ignore_dates_of_anchor));
        if sys::X509_verify_cert(context) != 1 {
            return Some(Err(match sys::X509_STORE_CTX_get_error(context) {
                sys::X509_V_ERR_CERT_HAS_EXPIRED => PathError::Expired,
                sys::X509_V_ERR_CERT_NOT_YET_VALID => PathError::NotYetValid,
                code => {
                    let text = CStr::from_ptr(sys::X509_verify_cert_error_string(code.into()));
                    PathError::Other(text.to_string_lossy().into_owned())
                }
            }));
        }
        let path = sys::X509_STORE_CTX_get0_chain(context).cast();
        let der =
            |index| encode(|out| sys::i2d_X509(sys::OPENSSL_sk_value(path, index).cast(), out));
        (0..sys::OPENSSL_sk_num(path)).map(der).collect::<Option<_>>().map(Ok)
    }
}

/// Returns whether the key of `issuer` signed `certificate`.
pub(super) fn is_signed_by(certificate: &[u8], issuer: &[u8]) -> bool {
    let (Some(certificate), Some(issuer)) = (parse(certificate), parse(issuer)) else {
        return false;
    };
    // SAFETY: both certificates are owned by locals, and the key is borrowed from the issuer.
    unsafe {
        let key = sys::X509_get0_pubkey(issuer.get());
        !key.is_null() && sys::X509_verify(certificate.get(), key) == 1
    }
}

/// Accepts a trust anchor outside its validity period, as Java and RFC 5280 do.
unsafe extern "C" fn ignore_dates_of_anchor(ok: c_int, context: *mut sys::X509_STORE_CTX) -> c_int {
    // SAFETY: the verifier passes its own context, whose chain ends with the anchor.
    let (error, depth, length) = unsafe {
        (
            sys::X509_STORE_CTX_get_error(context),
            sys::X509_STORE_CTX_get_error_depth(context),
            sys::OPENSSL_sk_num(sys::X509_STORE_CTX_get0_chain(context).cast()),
        )
    };
    let is_about_dates =
        matches!(error, sys::X509_V_ERR_CERT_HAS_EXPIRED | sys::X509_V_ERR_CERT_NOT_YET_VALID);
    let is_anchor = usize::try_from(depth).is_ok_and(|depth| depth > 0 && depth + 1 == length);
    if is_about_dates && is_anchor { 1 } else { ok }
}

/// Returns whether a certificate is valid for a host. As in Java, the common name counts if there
/// is no DNS name in `subjectAltName`.
pub(super) fn matches_host(certificate: &[u8], host: &ServerName<'_>) -> bool {
    let Some(certificate) = parse(certificate) else { return false };
    match host {
        ServerName::DnsName(name) => {
            let name = name.as_ref().trim_end_matches('.');
            let start = name.as_ptr().cast();
            let length = name.len();
            // SAFETY: the function reads `length` bytes, and the output is optional.
            unsafe { sys::X509_check_host(certificate.get(), start, length, 0, null_mut()) == 1 }
        }
        ServerName::IpAddress(ip) => CString::new(IpAddr::from(*ip).to_string()).is_ok_and(|ip| {
            // SAFETY: `ip` is terminated by a zero byte.
            unsafe { sys::X509_check_ip_asc(certificate.get(), ip.as_ptr(), 0) == 1 }
        }),
        _ => false,
    }
}

/// Decrypts a PKCS#8 key. Unlike the `pkcs8` crate, AWS-LC has the PKCS#12 ciphers such as
/// PBE-SHA1-3DES.
pub(super) fn decrypt_key(der: &[u8], password: &str) -> Option<Vec<u8>> {
    let length = c_long::try_from(der.len()).ok()?;
    let password_length = c_int::try_from(password.len()).ok()?;
    // SAFETY: the functions read only the given lengths, and return new objects or null.
    unsafe {
        let encrypted = sys::d2i_X509_SIG(null_mut(), &mut der.as_ptr(), length);
        let encrypted = Owned::new(encrypted, sys::X509_SIG_free)?;
        let key = sys::PKCS8_decrypt(encrypted.get(), password.as_ptr().cast(), password_length);
        let key = Owned::new(key, sys::PKCS8_PRIV_KEY_INFO_free)?;
        encode(|out| sys::i2d_PKCS8_PRIV_KEY_INFO(key.get(), out))
    }
}
