//! Logs in as a client does: PLAIN, or SCRAM (RFC 5802) with a check that the broker knows the
//! password, too.

use base64::Engine;
use verdict_core::access::{ScramCredential, ScramMechanism};
use verdict_transport::base64_engines::LENIENT;
use verdict_transport::config_error::Refusal;
use verdict_transport::entropy::entropy;
use verdict_transport::properties::Scope;
use verdict_transport::sasl::jaas;

const MECHANISM: &str = "sasl.mechanism";
const JAAS: &str = "sasl.jaas.config";

/// Who logs in, and how.
#[derive(Clone)]
pub struct Login {
    kind: Kind,
    user: String,
    password: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Plain,
    Scram(ScramMechanism),
}

/// A login under way: what the broker's next token is to be answered with.
pub(crate) enum Exchange {
    /// Whatever comes is the end.
    End,
    /// The challenge comes next.
    Challenge { mechanism: ScramMechanism, password: String, bare: String, nonce: String },
    /// The broker's own proof comes last.
    Proof(Vec<u8>),
}

impl Login {
    /// What a client's properties say.
    pub(super) fn read(scope: &Scope<'_>) -> Result<Self, Refusal> {
        Self::by((MECHANISM, scope.get(MECHANISM).unwrap_or("GSSAPI")), scope)
    }

    /// A login by a mechanism, which a property names.
    pub fn by((property, mechanism): (&str, &str), scope: &Scope<'_>) -> Result<Self, Refusal> {
        let scram = ScramMechanism::ALL.into_iter().find(|one| one.name() == mechanism);
        let kind = match (mechanism, scram) {
            ("PLAIN", _) => Kind::Plain,
            (_, Some(scram)) => Kind::Scram(scram),
            _ => {
                let reason =
                    format!("`{mechanism}` is none of PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512");
                return Err(scope.refuse(property, reason));
            }
        };
        let text = scope.get(JAAS).ok_or_else(|| scope.refuse(JAAS, "is not set"))?;
        let mut module = jaas::read(text).map_err(|reason| scope.refuse(JAAS, reason))?;
        let mut option = |name: &str| {
            let value = module.options.remove(name);
            value.ok_or_else(|| scope.refuse(JAAS, format!("has no `{name}`")))
        };
        Ok(Self { kind, user: option("username")?, password: option("password")? })
    }

    pub(crate) const fn mechanism(&self) -> &'static str {
        match self.kind {
            Kind::Plain => "PLAIN",
            Kind::Scram(mechanism) => mechanism.name(),
        }
    }

    /// The first token.
    pub(crate) fn begin(&self) -> std::io::Result<(Vec<u8>, Exchange)> {
        let Self { kind, user, password } = self;
        Ok(match kind {
            Kind::Plain => (format!("\0{user}\0{password}").into_bytes(), Exchange::End),
            Kind::Scram(mechanism) => {
                let nonce = format!("{:032x}", entropy()?);
                let user = user.replace('=', "=3D").replace(',', "=2C");
                let bare = format!("n={user},r={nonce}");
                let (mechanism, password) = (*mechanism, password.clone());
                let first = format!("n,,{bare}").into_bytes();
                (first, Exchange::Challenge { mechanism, password, bare, nonce })
            }
        })
    }
}

impl Exchange {
    /// The answer to the broker's token; `None` when all is said.
    pub(crate) fn answer(self, token: &[u8]) -> Result<Option<(Vec<u8>, Self)>, String> {
        let text = String::from_utf8_lossy(token);
        let part = |key: &str| text.split(',').find_map(|part| part.strip_prefix(key));
        match self {
            Self::End => Ok(None),
            Self::Challenge { mechanism, password, bare, nonce } => {
                let unreadable = || format!("the broker's challenge cannot be read: {text}");
                let theirs = part("r=").filter(|theirs| theirs.starts_with(&nonce));
                let salt = part("s=").and_then(|salt| LENIENT.decode(salt).ok());
                let iterations = part("i=").and_then(|count| count.parse::<i32>().ok());
                let (Some(theirs), Some(salt), Some(iterations)) = (theirs, salt, iterations)
                else {
                    return Err(unreadable());
                };
                if !(ScramMechanism::ITERATIONS_MIN..=ITERATIONS_MAX).contains(&iterations) {
                    return Err(unreadable());
                }
                let salted = salted(mechanism, &password, &salt, iterations);
                let credential = ScramCredential::of_salted(mechanism, &salt, &salted, iterations);
                let signed = format!("{bare},{text},c=biws,r={theirs}");
                let mask = mechanism.hmac(&credential.stored_key, signed.as_bytes());
                let key = mechanism.hmac(&salted, b"Client Key");
                let proof: Vec<u8> =
                    key.iter().zip(&mask).map(|(one, other)| one ^ other).collect();
                let last = format!("c=biws,r={theirs},p={}", LENIENT.encode(proof));
                let theirs = mechanism.hmac(&credential.server_key, signed.as_bytes());
                Ok(Some((last.into_bytes(), Self::Proof(theirs))))
            }
            Self::Proof(expected) => {
                let proof = part("v=").and_then(|proof| LENIENT.decode(proof).ok());
                if proof.as_ref() == Some(&expected) {
                    Ok(None)
                } else {
                    Err("the broker does not know the password: it is another one".to_owned())
                }
            }
        }
    }
}

/// More would be a broker that keeps its clients busy; fewer, one that wants to guess their passwords.
const ITERATIONS_MAX: i32 = 1_000_000;

/// `Hi` of RFC 5802.
fn salted(mechanism: ScramMechanism, password: &str, salt: &[u8], iterations: i32) -> Vec<u8> {
    let mut last = mechanism.hmac(password.as_bytes(), &[salt, &[0, 0, 0, 1]].concat());
    let mut all = last.clone();
    for _ in 1..iterations {
        last = mechanism.hmac(password.as_bytes(), &last);
        all.iter_mut().zip(&last).for_each(|(one, other)| *one ^= other);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677.
    #[test]
    fn a_challenge_is_answered_as_the_standard_says() {
        let exchange = Exchange::Challenge {
            mechanism: ScramMechanism::Sha256,
            password: "pencil".to_owned(),
            bare: "n=user,r=rOprNGfwEbeRWgbNEkqO".to_owned(),
            nonce: "rOprNGfwEbeRWgbNEkqO".to_owned(),
        };
        let challenge = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let (last, exchange) = exchange.answer(challenge).expect("readable").expect("not the end");
        let expected = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(String::from_utf8_lossy(&last), expected);
        let proof = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert!(matches!(exchange.answer(proof), Ok(None)));
    }

    #[test]
    fn a_broker_that_cannot_prove_itself_is_refused() {
        assert!(Exchange::Proof(vec![1]).answer(b"v=AAAA").is_err());
        let exchange = || Exchange::Challenge {
            mechanism: ScramMechanism::Sha512,
            password: String::new(),
            bare: String::new(),
            nonce: "a".to_owned(),
        };
        for challenge in ["", "r=b,s=AAAA,i=4096", "r=a,s=AAAA,i=1", "r=a,s=AAAA,i=2000000", "e=no"]
        {
            assert!(exchange().answer(challenge.as_bytes()).is_err(), "{challenge}");
        }
    }
}
