//! Verifies a peer's certificate against a trust store, accepting what Java accepts and rustls'
//! own verifiers do not: version 1 certificates, critical policies, `anyExtendedKeyUsage`, and
//! certificates that are themselves in the store.

use std::borrow::Cow;

use highwater_types::Timestamp;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    TrustAnchor, UnixTime,
};
use webpki::{EndEntityCert, Error, KeyUsage};

use super::signatures::further_algorithms;
use crate::InvalidSetting;
use crate::der::Malformed;
use crate::stores::Source;
use crate::x509::Certificate;

#[derive(Debug, Default)]
pub(super) struct Trust {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) anchors: Vec<TrustAnchor<'static>>,
}

/// What a peer presented, and what it must be valid for.
pub(super) struct Presented<'a> {
    pub(super) leaf: &'a CertificateDer<'a>,
    pub(super) intermediates: &'a [CertificateDer<'a>],
    pub(super) usage: KeyUsage,
    pub(super) now: UnixTime,
}

impl Trust {
    pub(super) fn load(source: &Source) -> Result<Self, InvalidSetting> {
        let certificates = source.trusted()?;
        let anchor = |(index, certificate)| {
            let anchor =
                webpki::anchor_from_trusted_cert(certificate).map(|anchor| anchor.to_owned());
            anchor.map_err(|_| source.invalid(format!("certificate {} is malformed", index + 1)))
        };
        let anchors = certificates.iter().enumerate().map(anchor).collect::<Result<_, _>>()?;
        Ok(Self { certificates, anchors })
    }

    /// Ignores a malformed certificate.
    pub(super) fn of(certificates: Vec<CertificateDer<'static>>) -> Self {
        let anchor =
            |certificate| Some(webpki::anchor_from_trusted_cert(certificate).ok()?.to_owned());
        let anchors = certificates.iter().filter_map(anchor).collect();
        Self { certificates, anchors }
    }

    pub(super) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates.iter().any(|trusted| trusted == certificate)
    }

    pub(super) fn verify(
        &self,
        presented: &Presented<'_>,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), Error> {
        let Presented { leaf, intermediates, usage, now } = *presented;
        let original = Certificate::parse(leaf).map_err(|Malformed| Error::BadDer)?;
        if self.contains(leaf) {
            let is_valid = original.validity_problem(timestamp(now)).is_none();
            return if is_valid { Ok(()) } else { Err(Error::InvalidCertValidity) };
        }
        let chain: Vec<_> = std::iter::once(leaf).chain(intermediates).collect();
        let converted: Vec<_> = chain.iter().map(|member| readable(member).into_owned()).collect();
        let rewrites: Vec<_> = chain.iter().zip(&converted).filter_map(Rewrite::between).collect();
        let algorithms = algorithms.iter().copied().chain(further_algorithms());
        let adapted: Vec<_> =
            algorithms.map(|inner| OriginalSignature { inner, rewrites: &rewrites }).collect();
        let algorithms: Vec<_> = adapted.iter().map(|algorithm| algorithm as _).collect();
        EndEntityCert::try_from(&converted[0])?
            .verify_for_usage(&algorithms, &self.anchors, &converted[1..], now, usage, None, None)
            .map(drop)
    }
}

/// Returns the certificate in a form that `webpki` accepts.
pub(super) fn readable<'a>(certificate: &'a CertificateDer<'a>) -> Cow<'a, CertificateDer<'a>> {
    let rewritten = Certificate::parse(certificate).ok().and_then(|parsed| parsed.for_webpki());
    rewritten.map_or(Cow::Borrowed(certificate), |encoded| Cow::Owned(encoded.into()))
}

pub(super) fn timestamp(time: UnixTime) -> Timestamp {
    Timestamp::new(i64::try_from(time.as_secs()).unwrap_or(i64::MAX).saturating_mul(1000))
}

/// The signed part of a certificate, before and after [`readable`].
#[derive(Debug)]
struct Rewrite<'a> {
    original: &'a [u8],
    rewritten: &'a [u8],
}

impl<'a> Rewrite<'a> {
    fn between(
        (original, rewritten): (&&'a CertificateDer<'a>, &'a CertificateDer<'a>),
    ) -> Option<Self> {
        let signed = |encoded: &'a [u8]| Some(Certificate::parse(encoded).ok()?.signed);
        Some(Self { original: signed(original)?, rewritten: signed(rewritten)? })
    }
}

/// Verifies the signature of a rewritten certificate over its original bytes, so that `webpki`
/// performs the whole path validation.
#[derive(Debug)]
struct OriginalSignature<'a> {
    inner: &'a dyn SignatureVerificationAlgorithm,
    rewrites: &'a [Rewrite<'a>],
}

impl SignatureVerificationAlgorithm for OriginalSignature<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let rewrite = self.rewrites.iter().find(|rewrite| rewrite.rewritten == message);
        let message = rewrite.map_or(message, |rewrite| rewrite.original);
        self.inner.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}
