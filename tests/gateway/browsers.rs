//! Requests that a web page can make a browser send.

use axum::body::Body;
use serde_json::json;

use crate::client::Client;
use crate::start;

const APP: &str = "https://app.example.com";

#[test]
fn foreign_pages_are_refused_and_the_own_page_is_not() {
    let (_broker, client) = start(&[]);
    let own = format!("http://{}", client.address);
    for (name, value, status) in [
        ("host", "rebound.example.com", 403),
        ("host", "localhost.example.com:80", 403),
        ("host", "localhost:1", 200),
        ("host", "[::1]:1", 200),
        ("origin", APP, 403),
        ("origin", "null", 403),
        ("origin", "http://127.0.0.1:1", 403),
        ("origin", &own, 200),
        ("sec-fetch-site", "cross-site", 403),
        ("sec-fetch-site", "same-site", 403),
        ("sec-fetch-site", "same-origin", 200),
        ("sec-fetch-site", "none", 200),
        ("referer", &format!("{APP}/page"), 403),
        ("referer", &format!("{own}/page"), 200),
    ] {
        for path in ["/", "/healthz"] {
            let reply = client.with(name, value).get(path);
            assert_eq!(reply.status, status, "{name}: {value}");
            assert_eq!(reply.header("access-control-allow-origin"), "");
            assert_eq!(reply.header("x-content-type-options"), "nosniff");
            assert!(reply.header("content-security-policy").starts_with("default-src 'none'"));
        }
    }
    assert_eq!(client.with("origin", APP).produce("t", json!([{}])).error(), (403, 403));
    assert_eq!(client.read("t", "timeout=0").ok(), json!([]));
}

#[test]
fn a_link_on_another_site_opens_the_console_and_nothing_else() {
    let (_broker, client) = start(&[]);
    for (name, value) in [("sec-fetch-site", "cross-site"), ("referer", APP)] {
        let link = client.with("accept", "text/html,*/*;q=0.8").with(name, value);
        let page = link.get("/");
        assert_eq!((page.status, page.header("cross-origin-opener-policy")), (200, "same-origin"));
        assert_eq!(link.with("sec-fetch-dest", "document").get("/").status, 200);
        for refused in [
            link.with("sec-fetch-dest", "iframe").get("/"),
            link.with("origin", APP).get("/"),
            link.with("host", "rebound.example.com").get("/"),
            link.get("/topics"),
            link.get("/consumers/group/instances/name/records"),
        ] {
            assert_eq!(refused.status, 403, "{name}");
        }
    }
}

#[test]
fn configured_origins_and_hosts_are_allowed() {
    let (_broker, client) = start(&[
        ("highwater.gateway.allowed.origins", APP),
        ("highwater.gateway.allowed.hosts", "kafka.example.com"),
    ]);
    client.with("host", "Kafka.example.com:443").get("/").ok();
    let page = client.with("origin", APP).with("sec-fetch-site", "cross-site");
    let preflight = page.send("OPTIONS", "/topics/t", Body::empty()).unwrap();
    assert_eq!((preflight.status, preflight.header("access-control-allow-origin")), (204, APP));
    let produced = page.produce("t", json!([{}]));
    assert_eq!((produced.status, produced.header("access-control-allow-origin")), (200, APP));
    assert_eq!(client.with("origin", &format!("{APP}.example.org")).get("/").status, 403);
}

#[test]
fn a_browser_that_hides_its_page_cannot_poll_a_consumer() {
    let (_broker, client) = start(&[]);
    let poll = "/consumers/group/instances/name/records";
    let agent = client.with("user-agent", "Mozilla/5.0");
    let browser = agent.with("accept-language", "en");
    assert_eq!([browser.get(poll).status, agent.get(poll).status], [403, 404]);
    assert_eq!(browser.get("/").status, 200);
}

#[test]
fn the_metrics_port_refuses_a_foreign_host_only_to_browsers() {
    let (broker, _) = start(&[
        ("highwater.http.listen", "127.0.0.1:0"),
        ("highwater.gateway.allowed.hosts", "kafka.example.com"),
    ]);
    let scraper = Client::new(broker.http_address().unwrap());
    let browser = scraper.with("accept-language", "en");
    for path in ["/metrics", "/readyz"] {
        assert_eq!(browser.with("host", "rebound.example.com").get(path).status, 403);
        assert_eq!(browser.with("host", "kafka.example.com:9644").get(path).status, 200);
        assert_eq!(browser.get(path).status, 200);
        assert_eq!(scraper.with("host", "rebound.example.com").get(path).status, 200);
    }
}
