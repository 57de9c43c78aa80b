//! Tokens that an issuer signed, checked as Apache Kafka's `BrokerJwtValidator` does.

use serde_json::Value;

use super::jwks_source::Keys;
use super::jwt::Token;
use super::{Claims, Invalid};
use crate::config_error::Refusal;
use crate::properties::Scope;

/// What is asked of them.
#[derive(Debug)]
pub struct Signed {
    /// Of which a token must name one; any will do if there are none.
    audiences: Vec<String>,
    issuer: Option<String>,
    user_claim: String,
    scope_claim: String,
    skew_ms: i64,
    keys: Keys,
}

impl Signed {
    /// By the `sasl.oauthbearer.` properties of a listener. `options` are those of its JAAS line.
    pub(crate) fn read(scope: &Scope<'_>, options: &Scope<'_>) -> Result<Self, Refusal> {
        let (audience, issuer) =
            ("sasl.oauthbearer.expected.audience", "sasl.oauthbearer.expected.issuer");
        for (expected, unverified, what) in [
            (audience, "sasl.oauthbearer.allow.unverified.audience", "for whom tokens are"),
            (issuer, "sasl.oauthbearer.allow.unverified.issuer", "whose tokens are taken"),
        ] {
            if scope.get(expected).is_none() && !scope.is_true(unverified)? {
                let reason = format!("is not set: say {what}, or set {unverified}=true");
                return Err(scope.refuse(expected, reason));
            }
        }
        let skew_s: i64 = scope.parsed("sasl.oauthbearer.clock.skew.seconds", 30)?;
        let claim = |name: &str, default: &str| {
            let name = format!("sasl.oauthbearer.{name}.claim.name");
            scope.get(&name).unwrap_or(default).to_owned()
        };
        Ok(Self {
            audiences: scope.list(audience).map(str::to_owned).collect(),
            issuer: scope.get(issuer).map(str::to_owned),
            user_claim: claim("sub", "sub"),
            scope_claim: claim("scope", "scope"),
            skew_ms: skew_s.saturating_mul(1000),
            keys: Keys::read(scope, options)?,
        })
    }

    /// Where the keys come from.
    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    pub(super) fn check(&self, token: &str, now_ms: i64) -> Result<Claims, Invalid> {
        let token = Token::read(token)?;
        if !self.keys.have_signed(&token) {
            return Err("none of the keys that are known has signed it".into());
        }
        self.judge(&token, now_ms)
    }

    /// Whether what a signed token says is fit.
    fn judge(&self, token: &Token<'_>, now_ms: i64) -> Result<Claims, Invalid> {
        let ends_at_ms = token.time_ms("exp")?.ok_or("it has no end")?;
        let issued_at_ms = token.time_ms("iat")?.ok_or("it does not say when it was issued")?;
        if now_ms.saturating_sub(self.skew_ms) >= ends_at_ms {
            return Err("it has ended".into());
        }
        let begins_at_ms = token.time_ms("nbf")?;
        if begins_at_ms.is_some_and(|begins| begins > now_ms.saturating_add(self.skew_ms)) {
            return Err("it is not valid yet".into());
        }
        if ends_at_ms < 0 || issued_at_ms < 0 {
            return Err("its times are before all".into());
        }
        let is_of_issuer = |issuer: &String| token.text("iss") == Some(issuer);
        if !self.issuer.as_ref().is_none_or(is_of_issuer) {
            return Err("another issuer is expected".into());
        }
        let is_for = |audience: &String| match token.claims.get("aud") {
            Some(Value::String(one)) => one == audience,
            Some(Value::Array(all)) => all.iter().any(|one| one.as_str() == Some(audience)),
            _ => false,
        };
        if !self.audiences.is_empty() && !self.audiences.iter().any(is_for) {
            return Err("it is for others".into());
        }
        if !has_scopes(token.claims.get(&self.scope_claim)) {
            return Err("its scopes are not well formed".into());
        }
        let user = token.text(&self.user_claim).filter(|user| !user.trim().is_empty());
        Ok(Claims { user: user.ok_or("it names nobody")?.trim().to_owned(), ends_at_ms })
    }
}

/// Whether scopes are none, or texts that differ and are not empty.
fn has_scopes(claim: Option<&Value>) -> bool {
    let is_text = |value: &Value| value.as_str().is_some_and(|text| !text.trim().is_empty());
    match claim {
        Some(Value::Array(all)) => {
            all.iter().all(is_text)
                && all.iter().enumerate().all(|(at, one)| !all[..at].contains(one))
        }
        Some(text @ Value::String(_)) => is_text(text),
        _ => true,
    }
}
