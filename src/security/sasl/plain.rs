//! PLAIN (RFC 4616): one token, `[authorization id] NUL user NUL password`.

use std::collections::HashMap;

use ring::digest::{SHA256, digest};

use super::step::{Rejection, RejectionCause, Step};
use crate::{Principal, Secret};

/// The users of one listener. Passwords are kept as digests, so that the time of a comparison does
/// not reveal their length.
#[derive(Debug, Default)]
pub struct PlainUsers(HashMap<String, Secret>);

impl PlainUsers {
    /// Does nothing if `user` exists: in Kafka the first JAAS entry that names a user applies.
    pub(super) fn add(&mut self, user: &str, password: &Secret) {
        self.0.entry(user.to_owned()).or_insert_with(|| digest_of(password.expose()));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn authenticate(&self, token: &[u8]) -> Result<Step, Rejection> {
        let token = str::from_utf8(token).map_err(|_| RejectionCause::Malformed("not UTF-8"))?;
        let fields: Vec<&str> = token.splitn(4, '\0').collect();
        let [authorization_id, user, password] = fields[..] else {
            return Err(RejectionCause::FieldCount(fields.len()).into());
        };
        if user.is_empty() {
            return Err(RejectionCause::NoUser.into());
        }
        if password.is_empty() {
            return Err(RejectionCause::NoPassword.of(user));
        }
        let given = digest_of(password.as_bytes());
        let expected = self.0.get(user).ok_or_else(|| RejectionCause::UnknownUser.of(user))?;
        if given != *expected {
            return Err(RejectionCause::WrongPassword.of(user));
        }
        if !authorization_id.is_empty() && authorization_id != user {
            return Err(RejectionCause::AuthorizationId.of(user));
        }
        Ok(Step::Authenticated {
            token: Vec::new(),
            principal: Principal::user(user.to_owned()),
            valid_for: None,
        })
    }
}

fn digest_of(password: &[u8]) -> Secret {
    digest(&SHA256, password).as_ref().to_vec().into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn users() -> PlainUsers {
        let mut users = PlainUsers::default();
        for (user, password) in [("tim", "tanstaaftanstaaf"), ("Kurt", "xipj3plmq"), ("tim", "x")] {
            users.add(user, &password.to_owned().into());
        }
        users
    }

    #[test]
    fn the_examples_of_rfc_4616_have_its_results() {
        let principal = Principal::user("tim".to_owned());
        let accepted = users().authenticate(b"\0tim\0tanstaaftanstaaf");
        assert_eq!(
            accepted,
            Ok(Step::Authenticated { token: Vec::new(), principal, valid_for: None })
        );
        let rejected = users().authenticate(b"Ursel\0Kurt\0xipj3plmq");
        assert_eq!(rejected, Err(RejectionCause::AuthorizationId.of("Kurt")));
    }

    proptest! {
        #[test]
        fn only_a_users_own_password_is_accepted(
            token in "(|tim|Kurt|\\PC)\0{0,2}(|tim|Kurt)\0{0,2}(|x|tanstaaf|tanstaaftanstaaf)(|\0|\\PC)",
        ) {
            let valid = ["\0tim\0tanstaaftanstaaf", "tim\0tim\0tanstaaftanstaaf"];
            prop_assert_eq!(users().authenticate(token.as_bytes()).is_ok(), valid.contains(&&*token));
        }
    }
}
