//! SASL/PLAIN: compares a user name and password with those in the listener's JAAS configuration.

use std::collections::BTreeMap;
use std::fmt;

use subtle::ConstantTimeEq;

use super::{Authenticated, AuthenticationError};
use crate::jaas::JaasModule;

/// The prefix of a JAAS option that defines a user's password.
const USER: &str = "user_";

/// Users and their passwords.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PlainUsers(pub(super) BTreeMap<String, String>);

/// Omits the passwords.
impl fmt::Debug for PlainUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl PlainUsers {
    pub(super) fn of(module: &JaasModule) -> Self {
        let user = |(name, password): (&String, &String)| {
            Some((name.strip_prefix(USER)?.to_owned(), password.clone()))
        };
        Self(module.options.iter().filter_map(user).collect())
    }

    /// Verifies a message of the form `[AUTHZID] NUL USER NUL PASSWORD`.
    pub(super) fn check(&self, token: &[u8]) -> Result<Authenticated, AuthenticationError> {
        let text = String::from_utf8_lossy(token);
        // Fields after the fourth are not counted.
        let fields: Vec<&str> = text.split('\0').take(4).collect();
        let [authorization_id, user, password] = fields[..] else {
            let count = fields.len();
            return Err(AuthenticationError::Message(format!(
                "Invalid SASL/PLAIN response: expected 3 tokens, got {count}"
            )));
        };
        let reject = |reason: &str| {
            Err(AuthenticationError::Message(format!("Authentication failed: {reason}")))
        };
        if user.is_empty() {
            return reject("username not specified");
        }
        if password.is_empty() {
            return reject("password not specified");
        }
        let expected_password = self.0.get(user);
        if !expected_password.is_some_and(|expected_password| {
            bool::from(expected_password.as_bytes().ct_eq(password.as_bytes()))
        }) {
            return reject("Invalid username or password");
        }
        if !authorization_id.is_empty() && authorization_id != user {
            return reject("Client requested an authorization id that is different from username");
        }
        Ok(Authenticated {
            answer: Vec::new(),
            user: user.to_owned(),
            ends_at_ms: None,
            is_delegation_token: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_user_with_correct_password_is_authenticated() {
        let module = crate::jaas::read("a required user_a=x username=b password=y user_c='';");
        let users = PlainUsers::of(&module.expect("readable"));
        for (token, expected) in [
            ("\0a\0x", Ok("a")),
            ("a\0a\0x", Ok("a")),
            ("b\0a\0x", Err("different from username")),
            ("\0a\0y", Err("Invalid username or password")),
            ("\0b\0y", Err("Invalid username or password")),
            ("\0c\0", Err("password not specified")),
            ("\0\0x", Err("username not specified")),
            ("a\0x", Err("expected 3 tokens, got 2")),
            ("\0a\0x\0\0\0", Err("expected 3 tokens, got 4")),
        ] {
            match (users.check(token.as_bytes()), expected) {
                (Ok(authenticated), Ok(user)) => assert_eq!(authenticated.user, user),
                (Err(AuthenticationError::Message(reason)), Err(expected)) => {
                    assert!(reason.contains(expected), "{reason}");
                }
                (found, _) => panic!("{token:?}: {found:?}"),
            }
        }
    }
}
