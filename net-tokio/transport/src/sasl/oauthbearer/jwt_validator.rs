//! Validates signed tokens, like Apache Kafka's `BrokerJwtValidator`.

use serde_json::Value;

use super::jwks_source::JwksSource;
use super::jwt::Jwt;
use super::{TokenClaims, TokenError};
use crate::config_error::InvalidConfig;
use crate::properties::PropertyScope;

/// The validator for signed tokens.
#[derive(Debug)]
pub struct JwtValidator {
    /// The expected audiences, of which a token must name one. If empty, any audience is accepted.
    audiences: Vec<String>,
    issuer: Option<String>,
    user_claim: String,
    scope_claim: String,
    skew_ms: i64,
    keys: JwksSource,
}

impl JwtValidator {
    /// Creates the validator from a listener's `sasl.oauthbearer.` properties. `options` are the
    /// options of its JAAS module.
    pub(crate) fn read(
        scope: &PropertyScope<'_>,
        options: &PropertyScope<'_>,
    ) -> Result<Self, InvalidConfig> {
        let audience = "sasl.oauthbearer.expected.audience";
        let issuer = "sasl.oauthbearer.expected.issuer";
        for (expected, unverified, what) in [
            (
                audience,
                "sasl.oauthbearer.allow.unverified.audience",
                "the audience that tokens must have",
            ),
            (
                issuer,
                "sasl.oauthbearer.allow.unverified.issuer",
                "the issuer that tokens must have",
            ),
        ] {
            if scope.get(expected).is_none() && !scope.is_true(unverified)? {
                let reason = format!("is not set; set it to {what}, or set {unverified}=true");
                return Err(scope.invalid(expected, reason));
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
            keys: JwksSource::read(scope, options)?,
        })
    }

    /// Returns the source of the keys.
    pub(crate) fn keys(&self) -> &JwksSource {
        &self.keys
    }

    pub(super) fn check(&self, token: &str, now_ms: i64) -> Result<TokenClaims, TokenError> {
        let token = Jwt::read(token)?;
        // RFC 7515, 4.1.11: `crit` lists extensions that the recipient must implement.
        if token.header.contains_key("crit") {
            return Err(
                "the token requires a header extension (crit), and none is supported".into()
            );
        }
        if !self.keys.verify(&token) {
            return Err("the token's signature does not match any known key".into());
        }
        self.validate_claims(&token, now_ms)
    }

    /// Validates the claims of a token whose signature has been verified.
    fn validate_claims(&self, token: &Jwt<'_>, now_ms: i64) -> Result<TokenClaims, TokenError> {
        let expires_at_ms = token.time_ms("exp")?.ok_or("the token has no exp claim")?;
        let issued_at_ms = token.time_ms("iat")?.ok_or("the token has no iat claim")?;
        if now_ms.saturating_sub(self.skew_ms) >= expires_at_ms {
            return Err("the token has expired".into());
        }
        let not_before_ms = token.time_ms("nbf")?;
        if not_before_ms.is_some_and(|not_before| not_before > now_ms.saturating_add(self.skew_ms))
        {
            return Err("the token is not valid yet (nbf claim)".into());
        }
        if expires_at_ms < 0 || issued_at_ms < 0 {
            return Err("the exp or iat claim is negative".into());
        }
        let matches_issuer = |issuer: &String| token.text("iss") == Some(issuer);
        if !self.issuer.as_ref().is_none_or(matches_issuer) {
            return Err("the iss claim does not match sasl.oauthbearer.expected.issuer".into());
        }
        let matches_audience = |audience: &String| match token.claims.get("aud") {
            Some(Value::String(one)) => one == audience,
            Some(Value::Array(all)) => all.iter().any(|one| one.as_str() == Some(audience)),
            _ => false,
        };
        if !self.audiences.is_empty() && !self.audiences.iter().any(matches_audience) {
            return Err("the aud claim does not match sasl.oauthbearer.expected.audience".into());
        }
        if !is_valid_scope_claim(token.claims.get(&self.scope_claim)) {
            return Err("the scope claim contains an empty, duplicate or non-string value".into());
        }
        let user = token.text(&self.user_claim).filter(|user| !user.trim().is_empty());
        Ok(TokenClaims {
            user: user.ok_or("the subject claim is missing or empty")?.trim().to_owned(),
            expires_at_ms,
        })
    }
}

/// Returns whether the scope claim is absent or consists of distinct, non-empty strings.
fn is_valid_scope_claim(claim: Option<&Value>) -> bool {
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
