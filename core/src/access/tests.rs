//! Tests of ACL evaluation: individual rules, and property tests against a naive reference
//! implementation.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use proptest::prelude::*;

use super::{
    AccessImage, AccessRecord, Acl, AclFilter, AclResource, Authorizer, Operation, PatternFilter,
    PatternType, Permission, Principal, RequestPrincipal, ResourceType, ScramCredential,
    ScramMechanism,
};

fn acl(permission: Permission, operation: Operation, pattern: PatternType, name: &str) -> Acl {
    Acl {
        resource: ResourceType::Topic,
        name: Arc::from(name),
        pattern,
        principal: Arc::from("User:dora"),
        host: Arc::from("*"),
        operation,
        permission,
    }
}

fn image_with(acls: &[Acl]) -> AccessImage {
    let mut access = AccessImage::new();
    for (id, acl) in acls.iter().enumerate() {
        access.replay(AccessRecord::Acl { id: id as u128, acl: acl.clone() });
    }
    access
}

fn dora() -> RequestPrincipal {
    RequestPrincipal { principal: Principal::user("dora"), host: Arc::from("127.0.0.1") }
}

#[test]
fn deny_overrides_allow_except_for_super_users() {
    use Operation::Read;
    use PatternType::{Literal, Prefixed};

    use self::Permission::{Allow, Deny};
    let access =
        image_with(&[acl(Allow, Read, Literal, "orders"), acl(Deny, Read, Prefixed, "ord")]);
    let plain = Authorizer::default();
    assert!(!plain.may(&access.acls, &dora(), Read, AclResource::topic("orders")));
    let mut with_super_user = Authorizer::default();
    with_super_user.super_users.insert(String::from("User:dora"));
    assert!(with_super_user.may(&access.acls, &dora(), Read, AclResource::topic("orders")));
}

#[test]
fn resource_without_acls_is_allowed_only_if_configured() {
    let access =
        image_with(&[acl(Permission::Deny, Operation::Read, PatternType::Literal, "orders")]);
    for allow_everyone in [false, true] {
        let rules =
            Authorizer { allow_everyone_if_no_acl_found: allow_everyone, ..Authorizer::default() };
        let may =
            |name| rules.may(&access.acls, &dora(), Operation::Write, AclResource::topic(name));
        assert_eq!((may("orders"), may("others")), (false, allow_everyone));
    }
}

#[test]
fn removed_acl_no_longer_grants_access() {
    let mut access =
        image_with(&[acl(Permission::Allow, Operation::All, PatternType::Literal, "*")]);
    let may = |access: &AccessImage| {
        Authorizer::default().may(&access.acls, &dora(), Operation::Read, AclResource::topic("x"))
    };
    assert!(may(&access));
    access.replay(AccessRecord::RemoveAcl { id: 0 });
    assert!(
        !may(&access) && access == AccessImage { acls: access.acls.clone(), ..AccessImage::new() }
    );
    assert!(access.acls.is_empty() && access.acls.iter().next().is_none());
}

#[test]
fn scram_server_signature_matches_rfc_7677_example() {
    // The RFC's example exchange, with user "user" and password "pencil".
    let salt = [
        0x5b, 0x6d, 0x99, 0x68, 0x9d, 0x12, 0x35, 0x8e, 0xec, 0xa0, 0x4b, 0x14, 0x12, 0x36, 0xfa,
        0x81,
    ];
    let (mechanism, iterations) = (ScramMechanism::Sha256, 4096);
    let mut first = salt.to_vec();
    first.extend([0, 0, 0, 1]);
    let mut round = mechanism.hmac(b"pencil", &first);
    let mut salted = round.clone();
    for _ in 1..iterations {
        round = mechanism.hmac(b"pencil", &round);
        salted.iter_mut().zip(&round).for_each(|(sum, byte)| *sum ^= byte);
    }
    let credential = ScramCredential::of_salted(mechanism, &salt, &salted, iterations);
    let auth = b"n=user,r=rOprNGfwEbeRWgbNEkqO,\
        r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096,\
        c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    // v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=
    let signature = mechanism.hmac(&credential.server_key, auth);
    assert_eq!(signature[..6], [0xea, 0xba, 0xe2, 0x4d, 0x10, 0x62]);
}

fn name() -> impl Strategy<Value = String> {
    "[ab*é]{0,4}"
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let operation = prop::sample::select(Operation::ALL);
    let permission = prop::sample::select(Permission::ALL);
    let pattern = prop::sample::select(PatternType::ALL);
    let principal = prop::sample::select(&["User:dora", "User:*", "User:alice"][..]);
    let host = prop::sample::select(&["*", "127.0.0.1", "127.0.0.0/8", "10.0.0.1"][..]);
    (operation, permission, pattern, name(), principal, host).prop_map(
        |(operation, permission, pattern, name, principal, host)| Acl {
            principal: Arc::from(principal),
            host: Arc::from(host),
            ..acl(permission, operation, pattern, &name)
        },
    )
}

/// Reference implementation that scans every ACL.
fn authorize_by_scan(acls: &[Acl], operation: Operation, name: &str) -> bool {
    let on = |acl: &&Acl| match acl.pattern {
        PatternType::Literal => *acl.name == *name || &*acl.name == "*",
        PatternType::Prefixed => name.starts_with(&*acl.name),
    };
    let applicable = acls
        .iter()
        .filter(on)
        .filter(|acl| &*acl.principal != "User:alice" && &*acl.host != "10.0.0.1");
    let applicable: Vec<&Acl> = applicable.collect();
    let has_acl = |permission, operations: &[Operation]| {
        applicable
            .iter()
            .any(|acl| acl.permission == permission && operations.contains(&acl.operation))
    };
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    let implied: &[Operation] = match operation {
        Describe => &[All, Describe, Read, Write, Delete, Alter],
        DescribeConfigs => &[All, DescribeConfigs, AlterConfigs],
        ref other => &[All, *other],
    };
    !has_acl(Permission::Deny, &[All, operation]) && has_acl(Permission::Allow, implied)
}

proptest! {
    #[test]
    fn indexed_authorization_agrees_with_linear_scan(
        acls in prop::collection::vec(any_acl(), 0..12),
        operation in prop::sample::select(Operation::ALL),
        name in name(),
    ) {
        let access = image_with(&acls);
        let found = Authorizer::default().may(&access.acls, &dora(), operation, AclResource::topic(&name));
        prop_assert_eq!(found, authorize_by_scan(&acls, operation, &name));
    }

    #[test]
    fn match_filter_returns_acls_that_apply_to_the_resource(
        acls in prop::collection::vec(any_acl(), 0..12),
        name in name(),
    ) {
        let access = image_with(&acls);
        let filter = AclFilter {
            resource: Some(ResourceType::Topic),
            name: Some(Arc::from(&*name)),
            pattern: PatternFilter::Match,
            principal: None,
            host: None,
            operation: None,
            permission: None,
        };
        let mut found: Vec<&Acl> = access.acls.find(&filter).map(|(_, acl)| acl).collect();
        let mut on: Vec<&Acl> = access.acls.matching_topic(&name).collect();
        found.sort();
        on.sort();
        prop_assert_eq!(found, on);
    }

    #[test]
    fn access_records_round_trip(acl in any_acl(), id in any::<u128>(), bytes in any::<Vec<u8>>()) {
        let credential = ScramCredential {
            salt: bytes.clone(), stored_key: bytes.clone(), server_key: bytes, iterations: 4096,
        };
        let (user, mechanism) = (acl.name.clone(), ScramMechanism::Sha512);
        for record in [
            AccessRecord::Acl { id, acl },
            AccessRecord::RemoveAcl { id },
            AccessRecord::Scram { user: user.clone(), mechanism, credential },
            AccessRecord::RemoveScram { user, mechanism },
        ] {
            prop_assert_eq!(AccessRecord::decode(&record.encode()), Ok(record));
        }
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(
        kind in prop::sample::select(&[11_u8, 18, 19, 22][..]),
        rest in prop::collection::vec(any::<u8>(), 0..80),
    ) {
        let mut bytes = alloc::vec![1, kind, 0];
        bytes.extend(rest);
        let _unreadable = AccessRecord::decode(&bytes);
    }
}
