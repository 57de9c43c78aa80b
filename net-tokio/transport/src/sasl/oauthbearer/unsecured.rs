//! Validates unsigned tokens, like Apache Kafka's default
//! `OAuthBearerUnsecuredValidatorCallbackHandler`. A client can claim any identity with such a
//! token.

use serde_json::Value;

use super::jwt::Jwt;
use super::{TokenClaims, TokenError};
use crate::jaas::{JaasError, JaasModule};

/// The validator for unsigned tokens.
#[derive(Debug, PartialEq, Eq)]
pub struct UnsecuredValidator {
    user_claim: String,
    scope_claim: String,
    required_scope: Vec<String>,
    skew_ms: i64,
}

impl UnsecuredValidator {
    /// Creates the validator from the options of a JAAS module.
    pub(crate) fn of(module: &JaasModule) -> Result<Self, JaasError> {
        let option = |name: &str| {
            let value = module.options.get(&format!("unsecuredValidator{name}"));
            value.map(|value| value.trim()).filter(|value| !value.is_empty())
        };
        let skew = option("AllowableClockSkewMs").unwrap_or("0");
        let skew_ms = skew.parse().ok().filter(|ms| (0..=i64::from(i32::MAX)).contains(ms));
        Ok(Self {
            user_claim: option("PrincipalClaimName").unwrap_or("sub").to_owned(),
            scope_claim: option("ScopeClaimName").unwrap_or("scope").to_owned(),
            required_scope: words(option("RequiredScope").unwrap_or_default()),
            skew_ms: skew_ms.ok_or_else(|| JaasError::InvalidClockSkew(skew.to_owned()))?,
        })
    }

    pub(super) fn check(&self, token: &str, now_ms: i64) -> Result<TokenClaims, TokenError> {
        let token = Jwt::read(token)?;
        if token.header.get("alg").and_then(Value::as_str) != Some("none") {
            return Err(
                "the token's alg is not `none`, but the listener accepts only unsigned tokens"
                    .into(),
            );
        }
        if !token.signature.is_empty() {
            return Err("the token has a signature although its alg is `none`".into());
        }
        let user = token.text(&self.user_claim).filter(|user| !user.trim().is_empty());
        let user = user.ok_or("the subject claim is missing or empty")?.to_owned();
        let expires_at_ms = token.time_ms("exp")?.ok_or("the token has no exp claim")?;
        let issued_at_ms = token.time_ms("iat")?;
        if now_ms.saturating_sub(self.skew_ms) >= expires_at_ms {
            return Err("the token has expired".into());
        }
        if issued_at_ms.is_some_and(|issued| issued > now_ms.saturating_add(self.skew_ms)) {
            return Err("the token was issued in the future".into());
        }
        if issued_at_ms.is_some_and(|issued| issued >= expires_at_ms) {
            return Err("the token's iat claim is not before its exp claim".into());
        }
        let scope = match token.claims.get(&self.scope_claim) {
            Some(Value::String(scope)) => words(scope),
            Some(Value::Array(scopes)) => {
                scopes.iter().filter_map(Value::as_str).map(str::to_owned).collect()
            }
            _ => Vec::new(),
        };
        if !self.required_scope.iter().all(|required| scope.contains(required)) {
            return Err(TokenError::Scope(format!("[{}]", self.required_scope.join(", "))));
        }
        Ok(TokenClaims { user, expires_at_ms })
    }
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use base64::Engine;

    use super::*;
    use crate::base64_engines::LENIENT_URL_SAFE;

    const NOW_MS: i64 = 1_000_000;

    fn outcome(options: &str, header: &str, claims: &str) -> String {
        let module = crate::jaas::read(&format!("a required {options};"));
        let unsigned = UnsecuredValidator::of(&module.expect("readable")).expect("options");
        let token =
            format!("{}.{}.", LENIENT_URL_SAFE.encode(header), LENIENT_URL_SAFE.encode(claims));
        match unsigned.check(&token, NOW_MS) {
            Ok(claims) => claims.user,
            Err(TokenError::Token(reason) | TokenError::Scope(reason)) => reason,
        }
    }

    #[test]
    fn unsigned_token_is_accepted_only_with_valid_claims() {
        let none = r#"{"alg":"none"}"#;
        let narrow = "unsecuredValidatorRequiredScope='a b' unsecuredValidatorPrincipalClaimName=n";
        for (options, header, claims, expected) in [
            ("", none, r#"{"sub":"olga","exp":1001}"#, "olga"),
            ("", none, r#"{"sub":"olga","exp":1000}"#, "the token has expired"),
            (
                "unsecuredValidatorAllowableClockSkewMs=1",
                none,
                r#"{"sub":"olga","exp":1000}"#,
                "olga",
            ),
            (
                "",
                none,
                r#"{"sub":"olga","exp":1001,"iat":1000.5}"#,
                "the token was issued in the future",
            ),
            ("", none, r#"{"sub":"olga"}"#, "the token has no exp claim"),
            ("", none, r#"{"sub":" ","exp":1001}"#, "the subject claim is missing or empty"),
            ("", none, r#"{"sub":"olga","exp":"later"}"#, "the exp claim is not a number"),
            (
                "",
                r#"{"alg":"RS256"}"#,
                r#"{"sub":"olga","exp":1001}"#,
                "the token's alg is not `none`, but the listener accepts only unsigned tokens",
            ),
            (narrow, none, r#"{"n":"olga","exp":1001,"scope":"b a c"}"#, "olga"),
            (narrow, none, r#"{"n":"olga","exp":1001,"scope":["a"]}"#, "[a, b]"),
            (narrow, none, r#"{"n":"olga","exp":1001}"#, "[a, b]"),
        ] {
            assert_eq!(outcome(options, header, claims), expected, "{claims}");
        }
    }
}
