//! The layouts of the requests for client quotas.

use super::requests::BYTE;
use super::schema::Kind::{Fixed, Structs, Text};
use super::schema::{Field, always};

/// DescribeClientQuotas (48).
pub(crate) static DESCRIBE_CLIENT_QUOTAS: &[Field] = &[
    always(Structs(&[                   // components
        always(Text),                   // entity_type
        always(BYTE),                   // match_type
        always(Text),                   // match
    ])),
    always(BYTE),                       // strict
];

/// AlterClientQuotas (49).
pub(crate) static ALTER_CLIENT_QUOTAS: &[Field] = &[
    always(Structs(&[                   // entries
        always(Structs(&[               // entity
            always(Text),               // entity_type
            always(Text),               // entity_name
        ])),
        always(Structs(&[               // ops
            always(Text),               // key
            always(Fixed(8)),           // value
            always(BYTE),               // remove
        ])),
    ])),
    always(BYTE),                       // validate_only
];
