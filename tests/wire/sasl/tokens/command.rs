//! The `highwater token` command, and logging in with a token from a command.

use highwater_env::Clock;
use serde_json::{Value, json};

use super::*;
use crate::operator::fields;
use crate::support::commands::run_line_async;

/// `login` has the options that name the user and the mechanism.
async fn run(address: SocketAddr, login: (&str, &str), words: &str) -> Result<String, String> {
    let password = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&password, login.1).unwrap();
    let file = password.path().display();
    let line = format!("{words} -b {address} {} --sasl-password-file {file}", login.0);
    run_line_async(line).await.map_err(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_created_listed_used_renewed_and_expired() {
    let settings = [KEY, AUTHORIZER, ("super.users", "User:testuser")];
    let (broker, clock) = start_on_manual_clock(&settings).await;
    let address = sasl_address(&broker);
    let now = clock.wall().get();
    let admin = ("--sasl-mechanism PLAIN --sasl-user testuser", "testpass");
    let other = ("--sasl-mechanism PLAIN --sasl-user other", "otherpass");
    let ok = async |words: &str| run(address, other, words).await.unwrap();
    let json = async |words: &str| {
        serde_json::from_str::<Value>(&ok(&format!("{words} -o json")).await).unwrap()
    };

    let create = "token create --owner User:job --renewer User:other --max-lifetime 5h";
    assert!(run(address, other, create).await.unwrap_err().contains("needs CreateTokens"));
    let grant = "acl create --principal User:other --operation create-tokens";
    run(address, admin, &format!("{grant} --user-principal User:job")).await.unwrap();
    let created = json(create).await;
    let [id, hmac] = ["tokenId", "hmac"].map(|field| created[field].as_str().unwrap());
    let expected = json!({
        "tokenId": id, "hmac": hmac, "owner": "User:job", "requester": "User:other",
        "renewers": ["User:other"], "issueTimestamp": now, "expiryTimestamp": now + 5 * HOUR,
        "maxTimestamp": now + 5 * HOUR,
    });
    assert_eq!(created, expected);
    assert_eq!(json("token list --show-hmac").await, json!([expected]));
    assert_eq!(json("token list --principal User:nobody").await, json!([]));
    let listed = ok("token list").await;
    assert_eq!(fields(&listed)[1][..4], [id, "User:job", "User:other", "User:other"]);
    assert!(!listed.contains(hmac));

    let options = format!("--sasl-delegation-token --sasl-user {id}");
    let job = (&*options, hmac);
    run(address, job, "topic list").await.unwrap();
    assert!(run(address, job, "token create").await.unwrap_err().contains("not with a token"));
    for (words, hours) in
        [("renew ID --period 2h", 2), ("renew ID", 5), ("expire ID --after 1h", 1)]
    {
        let changed = json(&format!("token {}", words.replace("ID", id))).await;
        assert_eq!(changed, json!({ "tokenId": id, "expiryTimestamp": now + hours * HOUR }));
    }
    let shortened = run(address, admin, &format!("token expire {id} --after 1h")).await;
    assert!(shortened.unwrap_err().contains("owner or a renewer"));
    let removed = run(address, admin, &format!("token expire {id}")).await;
    assert_eq!(removed.unwrap(), format!("removed token {id}\n"));
    assert!(run(address, job, "topic list").await.unwrap_err().contains("cannot log in"));
    for (words, error) in [
        (&*format!("token renew {id}"), "no delegation token has this id"),
        ("token create --renewer alice", "User:alice"),
        ("token create --max-lifetime 0s", "above zero"),
    ] {
        assert!(run(address, other, words).await.unwrap_err().contains(error), "{words}");
    }
    broker.stop().await;
}
