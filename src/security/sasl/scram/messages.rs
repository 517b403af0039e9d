//! Parses the client's two messages (RFC 5802, section 7).
//!
//! ```text
//! first   n,[a=NAME],n=NAME,r=NONCE[,KEY=VALUE...]
//! final   c=BASE64,r=NONCE[,KEY=VALUE...],p=BASE64
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::sasl::step::RejectionCause::{self, Malformed};

/// The first message is kept until the login ends, so its size is limited.
const MESSAGE_BYTES_MAX: usize = 8 * 1024;

#[derive(Debug)]
pub(super) struct ClientFirst<'a> {
    /// The GS2 header, with both commas.
    pub(super) header: &'a str,
    /// The rest, which is signed.
    pub(super) bare: &'a str,
    pub(super) authorization_id: Option<String>,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    /// The user is the id of a delegation token.
    pub(super) is_token: bool,
}

pub(super) struct ClientFinal<'a> {
    pub(super) without_proof: &'a str,
    /// The client's copy of its GS2 header.
    pub(super) channel_binding: Vec<u8>,
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn parse(token: &'a [u8]) -> Result<Self, RejectionCause> {
        let message = text(token)?;
        let rest = message.strip_prefix("n,").ok_or(Malformed("expected the header n,"))?;
        let (authorization, bare) = rest.split_once(',').ok_or(Malformed("incomplete header"))?;
        let authorization_id = match authorization {
            "" => None,
            field => Some(name(value(Some(field), "a=", "expected an authorization id")?)?),
        };
        let mut fields = bare.split(',');
        let user = name(value(fields.next(), "n=", "expected a user name")?)?;
        let nonce = value(fields.next(), "r=", "expected a nonce")?;
        if !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Malformed("the nonce is not printable"));
        }
        if !fields.clone().all(|extension| extension.contains('=')) {
            return Err(Malformed("expected an extension"));
        }
        let is_token = fields.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true"));
        let header = &message[..message.len() - bare.len()];
        Ok(Self { header, bare, authorization_id, user, nonce, is_token })
    }
}

impl<'a> ClientFinal<'a> {
    pub(super) fn parse(token: &'a [u8]) -> Result<Self, RejectionCause> {
        let (without_proof, proof) = text(token)?.rsplit_once(',').unwrap_or_default();
        let mut fields = without_proof.split(',');
        let decode = |text| STANDARD.decode(text).map_err(|_| Malformed("invalid Base64"));
        Ok(Self {
            without_proof,
            channel_binding: decode(value(fields.next(), "c=", "expected a channel binding")?)?,
            nonce: value(fields.next(), "r=", "expected a nonce")?,
            proof: decode(value(Some(proof), "p=", "expected a proof")?)?,
        })
    }
}

fn text(token: &[u8]) -> Result<&str, RejectionCause> {
    if token.len() > MESSAGE_BYTES_MAX {
        return Err(Malformed("too long"));
    }
    str::from_utf8(token).map_err(|_| Malformed("not UTF-8"))
}

/// Returns the non-empty value of a field that starts with `key`.
fn value<'a>(
    field: Option<&'a str>,
    key: &str,
    otherwise: &'static str,
) -> Result<&'a str, RejectionCause> {
    let value = field.and_then(|field| field.strip_prefix(key));
    value.filter(|value| !value.is_empty()).ok_or(Malformed(otherwise))
}

/// Decodes a name, in which `=2C` is a comma and `=3D` an equals sign.
fn name(escaped: &str) -> Result<String, RejectionCause> {
    let mut parts = escaped.split('=');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_at_checked(2) {
            Some(("2C", rest)) => name.extend([",", rest]),
            Some(("3D", rest)) => name.extend(["=", rest]),
            _ => return Err(Malformed("a name has an unescaped equals sign")),
        }
    }
    Ok(name)
}
