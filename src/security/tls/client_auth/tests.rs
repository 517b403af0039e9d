//! The verdicts are those of Java 17's trust manager.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::pem::PemObject;

use super::*;
use crate::test_fixtures::read;

type Change = fn(&mut CertificateParams);

fn parameters(name: &str, is_ca: IsCa, change: Change) -> CertificateParams {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name.push(DnType::CommonName, name);
    parameters.is_ca = is_ca;
    change(&mut parameters);
    parameters
}

/// Verifies a chain of three, after `damage` has changed the client's certificate.
fn verify(intermediate: Change, client: Change, damage: fn(&mut [u8])) -> Result<(), String> {
    let key = || KeyPair::generate().unwrap();
    let authority = || IsCa::Ca(BasicConstraints::Unconstrained);
    let root =
        CertifiedIssuer::self_signed(parameters("root", authority(), |_| ()), key()).unwrap();
    let intermediate = parameters("intermediate", authority(), intermediate);
    let intermediate = CertifiedIssuer::signed_by(intermediate, key(), &root).unwrap();
    let client = parameters("client", IsCa::ExplicitNoCa, client).signed_by(&key(), &intermediate);
    let mut client = client.unwrap().der().to_vec();
    damage(&mut client);
    verify_chain(root.der(), &[intermediate.der().clone()], &client.into())
}

fn verify_chain(
    root: &CertificateDer<'static>,
    chain: &[CertificateDer<'_>],
    client: &CertificateDer<'_>,
) -> Result<(), String> {
    let anchors = vec![webpki::anchor_from_trusted_cert(root).unwrap().to_owned()];
    #[expect(deprecated, reason = "ring has no post-quantum key exchange")]
    let provider = rustls::crypto::ring::default_provider();
    let verifier = ClientVerifier {
        mode: ClientAuth::Required,
        trust: Trust { certificates: vec![root.clone()], anchors },
        authorities: Vec::new(),
        algorithms: provider.signature_verification_algorithms,
    };
    let verified = verifier.verify_client_cert(client, chain, UnixTime::now());
    verified.map(drop).map_err(|error| format!("{error:?}"))
}

/// The policy 1.2.3.4.
const POLICIES: [u8; 9] = [0x30, 7, 0x30, 5, 0x06, 3, 0x2a, 3, 4];

fn add_critical(parameters: &mut CertificateParams, id: &[u64]) {
    let mut extension = CustomExtension::from_oid_content(id, POLICIES.to_vec());
    extension.set_criticality(true);
    parameters.custom_extensions.push(extension);
}

fn add_critical_policy(parameters: &mut CertificateParams) {
    add_critical(parameters, &[2, 5, 29, 32]);
}

#[test]
fn extensions_that_allow_any_use_are_accepted() {
    let any_usage: Change =
        |client| client.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any];
    assert_eq!(verify(|_| (), any_usage, |_| ()), Ok(()));
    assert_eq!(verify(|_| (), add_critical_policy, |_| ()), Ok(()));
    assert_eq!(verify(add_critical_policy, add_critical_policy, |_| ()), Ok(()));
}

#[test]
fn the_signature_covers_an_extension_that_is_ignored() {
    let change_policy = |encoded: &mut [u8]| {
        let at = encoded.windows(POLICIES.len()).position(|bytes| bytes == POLICIES).unwrap();
        encoded[at + POLICIES.len() - 1] += 1;
    };
    let error = verify(|_| (), add_critical_policy, change_policy).unwrap_err();
    assert!(error.contains("is not trusted"), "{error}");
}

#[test]
fn extensions_that_forbid_client_authentication_are_enforced() {
    let cases: [(Change, &str); 3] = [
        (|client| client.key_usages = vec![KeyUsagePurpose::KeyEncipherment], "digitalSignature"),
        (
            |client| {
                add_critical_policy(client);
                client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            },
            "clientAuth",
        ),
        (|client| add_critical(client, &[1, 2, 3, 5]), "UnsupportedCriticalExtension"),
    ];
    for (change, expected) in cases {
        let error = verify(|_| (), change, |_| ()).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    let signs: Change = |client| client.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    assert_eq!(verify(|_| (), signs, |_| ()), Ok(()));
}

#[test]
fn signatures_that_ring_lacks_are_verified() {
    for name in
        ["p256-sha512", "p384-sha512", "pss-2048-sha256", "pss-3072-sha384", "pss-4096-sha512"]
    {
        let file = read(&format!("signatures/{name}.pem"));
        let chain = Vec::from_iter(CertificateDer::pem_slice_iter(&file).map(Result::unwrap));
        assert_eq!(verify_chain(&chain[1], &[], &chain[0]), Ok(()), "{name}");
        let mut forged = chain[0].to_vec();
        let subject = forged.windows(6).position(|bytes| bytes == b"client").unwrap();
        forged[subject..subject + 6].copy_from_slice(b"admins");
        let error = verify_chain(&chain[1], &[], &forged.into()).unwrap_err();
        assert!(error.contains("is not trusted"), "{name}: {error}");
    }
}
