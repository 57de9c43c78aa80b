//! The server side of SCRAM (RFC 5802). The client proves that it knows the password, and the
//! broker stores only the keys needed to verify the proof.
//!
//! The message syntax is the one that Apache Kafka accepts (`ScramMessages`): ASCII only, without
//! channel binding.

use std::sync::LazyLock;

use base64::Engine;
use regex::Regex;
use subtle::ConstantTimeEq;
use verdict_core::access::{ScramCredential, ScramMechanism};

use super::{Authenticated, AuthenticationError, SaslStep, TokenCredential};
use crate::base64_engines::LENIENT;
use crate::entropy::entropy;

/// The client-first message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ClientFirstMessage {
    pub(crate) user: String,
    authorization_id: String,
    /// The client's nonce.
    nonce: String,
    /// The client-first-message-bare, which is the part that the proof covers.
    bare: String,
    /// Whether the user name is the id of a delegation token.
    pub(super) is_token: bool,
}

const NAME: &str = r"(?:[\x01-\x7f&&[^=,]]|=2C|=3D)+";
const NONCE: &str = r"[\x21-\x7e&&[^,]]+";
const EXTENSION: &str = r"[A-Za-z]+=[\x01-\x7f&&[^,]]+";
const BASE64: &str = "(?:[a-zA-Z0-9/+]{4})*(?:[a-zA-Z0-9/+]{3}=|[a-zA-Z0-9/+]{2}==)?";

static CLIENT_FIRST: LazyLock<Regex> = LazyLock::new(|| {
    let reserved = r"(?:m=[\x01-\x7f&&[^,]]+,)?";
    let extensions = format!("((?:,{EXTENSION})*)");
    pattern(&format!("n,(?:a=({NAME}))?,{reserved}n=({NAME}),r=({NONCE}){extensions}"))
});
static CLIENT_FINAL: LazyLock<Regex> =
    LazyLock::new(|| pattern(&format!("c=({BASE64}),r=({NONCE})(?:,{EXTENSION})*,p=({BASE64})")));

fn pattern(whole: &str) -> Regex {
    Regex::new(&format!(r"\A(?:{whole})\z")).expect("the pattern is valid")
}

impl ClientFirstMessage {
    pub(crate) fn read(token: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(token).ok()?;
        let found = CLIENT_FIRST.captures(text)?;
        let part = |index| found.get(index).map_or("", |part| part.as_str());
        let name = part(2);
        let nonce = part(3);
        let extensions = part(4);
        Some(Self {
            user: name.replace("=2C", ",").replace("=3D", "="),
            authorization_id: part(1).to_owned(),
            nonce: nonce.to_owned(),
            bare: format!("n={name},r={nonce}{extensions}"),
            is_token: extensions.split(',').any(|one| one.eq_ignore_ascii_case("tokenauth=true")),
        })
    }

    /// Creates the challenge (the server-first message) from the user's stored credential.
    pub(super) fn challenge(
        self,
        mechanism: ScramMechanism,
        credential: Option<ScramCredential>,
    ) -> Result<(SaslStep, AwaitingProof), AuthenticationError> {
        let Some(credential) = credential else {
            return Err(AuthenticationError::Hidden);
        };
        if !self.authorization_id.is_empty() && self.authorization_id != self.user {
            let reason = "Authentication failed: Client requested an authorization id that is \
                          different from username";
            return Err(AuthenticationError::Message(reason.to_owned()));
        }
        if credential.iterations < ScramMechanism::ITERATIONS_MIN {
            return Err(AuthenticationError::Hidden);
        }
        let server_nonce = entropy().map_err(|_| AuthenticationError::Disconnect)?;
        let nonce = format!("{}{server_nonce:032x}", self.nonce);
        let salt = LENIENT.encode(&credential.salt);
        let iterations = credential.iterations;
        let challenge = format!("r={nonce},s={salt},i={iterations}");
        let signed = format!("{},{challenge}", self.bare);
        let step = SaslStep::Challenge(challenge.into_bytes());
        Ok((
            step,
            AwaitingProof {
                mechanism,
                user: self.user,
                token_expiry_ms: None,
                nonce,
                signed,
                credential,
            },
        ))
    }

    /// Creates the challenge for a delegation token. A valid proof authenticates the token's owner.
    pub(super) fn challenge_token(
        self,
        mechanism: ScramMechanism,
        token: Option<TokenCredential>,
    ) -> Result<(SaslStep, AwaitingProof), AuthenticationError> {
        let TokenCredential { credential, owner, expiry_ms } =
            token.ok_or(AuthenticationError::Hidden)?;
        let (step, awaiting) = self.challenge(mechanism, Some(credential))?;
        Ok((step, AwaitingProof { user: owner, token_expiry_ms: Some(expiry_ms), ..awaiting }))
    }
}

/// The state of an exchange that is waiting for the client's proof.
#[derive(Debug)]
pub(crate) struct AwaitingProof {
    mechanism: ScramMechanism,
    user: String,
    /// The expiry time of the delegation token, if the client presents one.
    token_expiry_ms: Option<i64>,
    nonce: String,
    /// The part of the auth message that has been exchanged so far.
    signed: String,
    credential: ScramCredential,
}

impl AwaitingProof {
    /// Verifies the client-final message.
    pub(super) fn check(self, token: &[u8]) -> Result<Authenticated, AuthenticationError> {
        let text = std::str::from_utf8(token).map_err(|_| AuthenticationError::Hidden)?;
        let found = CLIENT_FINAL.captures(text).ok_or(AuthenticationError::Hidden)?;
        let (_, [binding, nonce, proof]) = found.extract();
        let proof = LENIENT.decode(proof).map_err(|_| AuthenticationError::Hidden)?;
        if nonce != self.nonce {
            // The client only sees an invalid credentials error, which is misleading, so log the
            // cause.
            if nonce.ends_with(&self.nonce) {
                tracing::warn!(
                    "SCRAM authentication failed because the client repeated its nonce, as \
                         librdkafka before 2.6.1 does; upgrade the client"
                );
            }
            return Err(AuthenticationError::Hidden);
        }
        let signed = format!("{},c={binding},r={nonce}", self.signed);
        let mask = self.mechanism.hmac(&self.credential.stored_key, signed.as_bytes());
        if proof.len() != mask.len() {
            return Err(AuthenticationError::Disconnect);
        }
        let key: Vec<u8> = proof.iter().zip(&mask).map(|(one, other)| one ^ other).collect();
        let is_valid = self.mechanism.hash(&key).ct_eq(&self.credential.stored_key);
        if !bool::from(is_valid) {
            return Err(AuthenticationError::Hidden);
        }
        let signature = self.mechanism.hmac(&self.credential.server_key, signed.as_bytes());
        let server_final = format!("v={}", LENIENT.encode(signature)).into_bytes();
        Ok(Authenticated {
            answer: server_final,
            user: self.user,
            ends_at_ms: self.token_expiry_ms,
            is_delegation_token: self.token_expiry_ms.is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn client_first_message_syntax_matches_apache_kafka() {
        for (text, expected) in [
            ("n,,n=sam,r=abc", Some(("sam", "", "n=sam,r=abc"))),
            ("n,a=sam,n=sam,r=abc", Some(("sam", "sam", "n=sam,r=abc"))),
            (
                "n,,n=a=2Cb=3D2C,r=abc,tokenauth=false",
                Some(("a,b=2C", "", "n=a=2Cb=3D2C,r=abc,tokenauth=false")),
            ),
            ("n,,m=x,n=sam,r=abc", Some(("sam", "", "n=sam,r=abc"))),
            ("y,,n=sam,r=abc", None),
            ("p=tls-unique,,n=sam,r=abc", None),
            ("n,,n=,r=abc", None),
            ("n,,n=a=b,r=abc", None),
            ("n,,n=s\u{e4}m,r=abc", None),
            ("n,,n=sam,r=", None),
            ("n,,n=sam,r=abc\n", None),
            ("hello", None),
        ] {
            let found = ClientFirstMessage::read(text.as_bytes());
            let found = found.as_ref().map(|one| (&*one.user, &*one.authorization_id, &*one.bare));
            assert_eq!(found, expected, "{text}");
        }
    }

    use ScramMechanism::{Sha256, Sha512};

    /// Returns a stored credential.
    fn stored_credential(mechanism: ScramMechanism) -> ScramCredential {
        ScramCredential::of_salted(mechanism, b"salt", b"salted", 4096)
    }

    /// Authenticates with a salted password, applying `change` to the client-final message.
    fn authenticate(
        salted: &[u8],
        change: impl Fn(String) -> String,
    ) -> Result<Authenticated, AuthenticationError> {
        let first = ClientFirstMessage::read(b"n,,n=sam,r=abc").expect("well formed");
        let (step, challenged) = first.challenge(Sha256, Some(stored_credential(Sha256)))?;
        let SaslStep::Challenge(challenge) = step else { panic!("{step:?}") };
        let challenge = String::from_utf8(challenge).expect("ASCII");
        let nonce = challenge[2..].split(',').next().expect("the challenge has a nonce");
        let last = format!("c=biws,r={nonce}");
        let signed = format!("n=sam,r=abc,{challenge},{last}");
        let key = Sha256.hmac(salted, b"Client Key");
        let mask = Sha256.hmac(&Sha256.hash(&key), signed.as_bytes());
        let proof: Vec<u8> = mask.iter().zip(key).map(|(mask, key)| mask ^ key).collect();
        let text = change(format!("{last},p={}", LENIENT.encode(proof)));
        challenged.check(text.as_bytes())
    }

    #[test]
    fn only_a_valid_proof_is_authenticated() {
        let same = |text: String| text;
        let authenticated = authenticate(b"salted", same).expect("the password is correct");
        assert_eq!(authenticated.user, "sam");
        assert!(authenticated.answer.starts_with(b"v="));
        assert_eq!(authenticate(b"other", same), Err(AuthenticationError::Hidden));
        let other_nonce = |text: String| text.replace("r=abc", "r=abd");
        assert_eq!(authenticate(b"salted", other_nonce), Err(AuthenticationError::Hidden));
        let repeated_nonce = |text: String| text.replace("r=abc", "r=abcabc");
        assert_eq!(authenticate(b"salted", repeated_nonce), Err(AuthenticationError::Hidden));
        let short = |text: String| {
            format!("{}p=AAAA", text.split_once("p=").expect("the message has a proof").0)
        };
        assert_eq!(authenticate(b"salted", short), Err(AuthenticationError::Disconnect));
        assert_eq!(
            authenticate(b"salted", |_| "hello".to_owned()),
            Err(AuthenticationError::Hidden)
        );
    }

    #[test]
    fn unknown_user_and_weak_credential_get_a_generic_error() {
        let first = || ClientFirstMessage::read(b"n,,n=sam,r=abc").expect("well formed");
        let weak = ScramCredential { iterations: 4095, ..stored_credential(Sha512) };
        for credential in [None, Some(weak)] {
            let error = first().challenge(Sha512, credential).expect_err("refused");
            assert_eq!(error, AuthenticationError::Hidden);
        }
    }

    proptest! {
        #[test]
        fn arbitrary_message_does_not_panic(text: String, begin in "(n,,(n=[a-z=,]*)?)?") {
            ClientFirstMessage::read(format!("{begin}{text}").as_bytes());
            CLIENT_FINAL.captures(&text);
        }
    }
}
