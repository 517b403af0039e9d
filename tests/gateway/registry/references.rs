//! Schemas that refer to other schemas.

use std::io::ErrorKind;
use std::net::TcpListener;

use serde_json::{Value, json};

use super::{avro, id_of, post, register, remove, with};
use crate::start;

fn reference(name: &str, subject: &str) -> Value {
    json!([{ "name": name, "subject": subject, "version": 1 }])
}

/// Java's serializer sends the schema of a generated class, which has no references. Confluent's
/// `ParsedSchema.canLookup` compares it with the parsed versions of the subject.
#[test]
fn an_avro_schema_matches_with_its_references_inlined_and_its_properties_in_any_order() {
    let (_broker, client) = start(&[]);
    let money = |size| json!({ "type": "fixed", "name": "bank.Money", "size": size });
    let order = |money: Value| {
        let fields =
            json!([{ "name": "net", "type": money }, { "name": "tax", "type": "bank.Money" }]);
        avro(json!({ "type": "record", "name": "shop.Order", "fields": fields }))
    };
    id_of(&client, "money", &avro(money(8)));
    let referring =
        with(order(json!("bank.Money")), "references", reference("bank.Money", "money"));
    assert_eq!(id_of(&client, "o", &referring), 2);
    assert_eq!(post(&client, "/subjects/o", &order(money(8))).ok()["id"], 2);
    assert_eq!(id_of(&client, "o", &order(money(8))), 2);
    assert_eq!(post(&client, "/subjects/o", &order(money(9))).error(), (404, 40403));

    // A soft-deleted version is not revived, because what it refers to may be deleted too.
    remove(&client, "/subjects/o").ok();
    remove(&client, "/subjects/money").ok();
    assert_eq!(id_of(&client, "o", &order(money(8))), 3);

    let texts = [r#"{"type":"int","a":1,"b":2}"#, r#"{"type":"int","b":2,"a":1}"#];
    assert_eq!(texts.map(|text| id_of(&client, "p", &json!({ "schema": text }))), [4, 4]);
}

/// The files would make the schemas valid if they were read.
#[test]
fn no_file_or_url_that_a_schema_names_is_read() {
    let (_broker, client) = start(&[]);
    let directory = tempfile::tempdir().unwrap();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    std::fs::write(directory.path().join("a.json"), r#"{"type":"string"}"#).unwrap();
    std::fs::write(directory.path().join("a.proto"), "message A {}").unwrap();
    let of_type = |name, text: String| json!({ "schemaType": name, "schema": text });
    let json = |schema: Value| of_type("JSON", schema.to_string());
    id_of(&client, "integer", &json(json!({ "type": "integer" })));
    let path = directory.path().display();
    let address = server.local_addr().unwrap();
    let bases = [path.to_string(), format!("file://{path}"), format!("http://{address}")];
    for (index, base) in bases.iter().enumerate() {
        let url = format!("{base}/a.json");
        for schema in [
            json(json!({ "$ref": url })),
            json(json!({ "$dynamicRef": url })),
            json(json!({ "$id": format!("{base}/b.json"), "items": { "$ref": "a.json" } })),
            of_type(
                "PROTOBUF",
                format!("import '{base}/a.proto'; message B {{ optional A a = 1; }}"),
            ),
            avro(json!(url)),
        ] {
            assert_eq!(register(&client, "s", &schema).error(), (422, 42201), "{schema}");
        }
        // A URL is only the name of a reference, also when a record is validated.
        let schema = json(json!({ "$schema": url, "$ref": url }));
        let schema = with(schema, "references", reference(&url, "integer"));
        let id = id_of(&client, &format!("t{index}-value"), &schema);
        let statuses = [json!(1), json!("text")].map(|value| {
            let body = json!({ "value_schema_id": id, "records": [{ "value": value }] });
            client
                .post(
                    &format!("/topics/t{index}"),
                    "application/vnd.kafka.jsonschema.v2+json",
                    &body,
                )
                .status
        });
        assert_eq!(statuses, [200, 422]);
    }
    server.set_nonblocking(true).unwrap();
    assert_eq!(server.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}
