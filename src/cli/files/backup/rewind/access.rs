//! Lists the ACLs, users and delegation tokens that a rewind reverts. It can bring back access that
//! was revoked on purpose.

use std::collections::BTreeSet;

use highwater_metadata::{Image, OpaqueKey};

/// Returns a message for each difference between the `latest` metadata and the `rewound` one.
pub(super) fn reverted(latest: &Image, rewound: &Image) -> Vec<String> {
    let keys = latest.opaque.keys().chain(rewound.opaque.keys());
    let message = |key: &OpaqueKey| {
        let (change, image) = match (latest.opaque.get(key), rewound.opaque.get(key)) {
            (latest, rewound) if latest == rewound => return None,
            (None, _) => ("restored the deleted", rewound),
            (_, None) => ("removed the later", latest),
            _ => ("reverted the changed", rewound),
        };
        Some(format!("{change} {}", describe(image, key)?))
    };
    let messages: BTreeSet<String> = keys.filter_map(message).collect();
    messages.into_iter().collect()
}

fn describe(image: &Image, key: &OpaqueKey) -> Option<String> {
    match key {
        OpaqueKey::Acl(id) => {
            Some(image.acl(*id).map_or_else(|| format!("ACL {id}"), |acl| format!("ACL: {acl}")))
        }
        OpaqueKey::Scram(user, _) => Some(format!("password of user {user}")),
        OpaqueKey::Token(id) => Some(format!("delegation token {id}")),
        OpaqueKey::Controller(_) | OpaqueKey::Quota(..) => None,
    }
}
