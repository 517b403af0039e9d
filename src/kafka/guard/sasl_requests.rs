//! The layouts of the requests for authentication, SCRAM users and delegation tokens.

use super::requests::{BYTE, INT32};
use super::schema::Kind::{Blob, Fixed, Structs, Text};
use super::schema::{Field, always, since};

/// SaslHandshake (17).
pub(crate) static SASL_HANDSHAKE: &[Field] = &[
    always(Text),                       // mechanism
];

/// SaslAuthenticate (36).
pub(crate) static SASL_AUTHENTICATE: &[Field] = &[
    always(Blob),                       // auth_bytes
];

/// DescribeUserScramCredentials (50).
pub(crate) static DESCRIBE_USER_SCRAM_CREDENTIALS: &[Field] = &[
    always(Structs(&[                   // users
        always(Text),                   // name
    ])),
];

/// AlterUserScramCredentials (51).
pub(crate) static ALTER_USER_SCRAM_CREDENTIALS: &[Field] = &[
    always(Structs(&[                   // deletions
        always(Text),                   // name
        always(BYTE),                   // mechanism
    ])),
    always(Structs(&[                   // upsertions
        always(Text),                   // name
        always(BYTE),                   // mechanism
        always(INT32),                  // iterations
        always(Blob),                   // salt
        always(Blob),                   // salted_password
    ])),
];

static PRINCIPAL: &[Field] = &[
    always(Text),                       // principal_type
    always(Text),                       // principal_name
];

/// CreateDelegationToken (38).
pub(crate) static CREATE_DELEGATION_TOKEN: &[Field] = &[
    since(3, Text),                     // owner_principal_type
    since(3, Text),                     // owner_principal_name
    always(Structs(PRINCIPAL)),         // renewers
    always(Fixed(8)),                   // max_lifetime_ms
];

/// RenewDelegationToken (39) and ExpireDelegationToken (40).
pub(crate) static CHANGE_DELEGATION_TOKEN: &[Field] = &[
    always(Blob),                       // hmac
    always(Fixed(8)),                   // renew_period_ms or expiry_time_period_ms
];

/// DescribeDelegationToken (41).
pub(crate) static DESCRIBE_DELEGATION_TOKEN: &[Field] = &[
    always(Structs(PRINCIPAL)),         // owners
];
