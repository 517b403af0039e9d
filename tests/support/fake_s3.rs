//! The part of S3's API that a broker uses, in memory, with path-style addresses and any
//! credentials. Every bucket exists, and a listing has one page.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Write as _;

use parking_lot::Mutex;

use super::http_server::{Request, Response};

const OBJECT_HEADERS: &str = "etag: \"0\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";

#[derive(Default)]
pub struct FakeS3(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    /// By `BUCKET/KEY`.
    objects: BTreeMap<String, Vec<u8>>,
    /// The parts by their number, for each upload id.
    uploads: HashMap<String, BTreeMap<u32, Vec<u8>>>,
    uploads_begun: usize,
}

impl FakeS3 {
    pub fn respond(&self, request: &Request) -> Response {
        let (path, query) =
            request.target[1..].split_once('?').unwrap_or((&request.target[1..], ""));
        let path = decoded(path);
        let parameter = |name: &str| {
            let mut pairs = query.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
            pairs.find(|(key, _)| *key == name).map(|(_, value)| decoded(value))
        };
        let mut contents = self.0.lock();
        match (request.method.as_str(), parameter("uploadId")) {
            ("GET", _) if parameter("list-type").is_some() => {
                contents.list(path.trim_end_matches('/'), &parameter("prefix").unwrap_or_default())
            }
            ("GET", _) => contents.get(&path, request.header("range").expect("a range")),
            ("PUT", None) => {
                contents.objects.insert(path, request.body.clone());
                stored("")
            }
            ("POST", None) if parameter("delete").is_some() => {
                contents.delete(path.trim_end_matches('/'), &String::from_utf8_lossy(&request.body))
            }
            ("POST", None) => contents.begin_upload(),
            (_, Some(id)) if !contents.uploads.contains_key(&id) => error(404, "NoSuchUpload"),
            ("PUT", Some(id)) => {
                let number = parameter("partNumber").and_then(|number| number.parse().ok());
                let parts = contents.uploads.get_mut(&id).expect("it exists");
                parts.insert(number.expect("a part number"), request.body.clone());
                stored("")
            }
            ("POST", Some(id)) => {
                let parts = contents.uploads.remove(&id).expect("it exists");
                contents.objects.insert(path, parts.into_values().flatten().collect());
                stored(
                    "<CompleteMultipartUploadResult><ETag>0</ETag></CompleteMultipartUploadResult>",
                )
            }
            ("DELETE", Some(id)) => {
                contents.uploads.remove(&id);
                Response::new(204, "")
            }
            (method, _) => panic!("the fake S3 has no request {method} {}", request.target),
        }
    }

    /// Gives access to all objects, by `BUCKET/KEY`.
    pub fn with_objects<T>(&self, change: impl FnOnce(&mut BTreeMap<String, Vec<u8>>) -> T) -> T {
        change(&mut self.0.lock().objects)
    }

    /// The keys that start with `BUCKET/PREFIX`, with their bucket.
    pub fn keys(&self, start: &str) -> Vec<String> {
        self.0.lock().objects.keys().filter(|key| key.starts_with(start)).cloned().collect()
    }
}

impl Contents {
    fn get(&self, path: &str, range: &str) -> Response {
        let Some(object) = self.objects.get(path) else { return error(404, "NoSuchKey") };
        let bounds = range.trim_start_matches("bytes=").split_once('-').expect("two bounds");
        let [first, last] =
            [bounds.0, bounds.1].map(|bound| bound.parse::<usize>().expect("a number"));
        let len = object.len();
        if first >= len {
            return error(416, "InvalidRange");
        }
        let last = last.min(len - 1);
        let headers = format!("{OBJECT_HEADERS}content-range: bytes {first}-{last}/{len}\r\n");
        Response { status: 206, headers, body: object[first..=last].to_vec() }
    }

    /// The delimiter is `/`.
    fn list(&self, bucket: &str, prefix: &str) -> Response {
        let start = format!("{bucket}/{prefix}");
        let mut xml = String::new();
        let mut folders = BTreeSet::new();
        for (path, object) in self.objects.range(start.clone()..) {
            let Some(rest) = path.strip_prefix(&start) else { break };
            if let Some((folder, _)) = rest.split_once('/') {
                folders.insert(folder);
                continue;
            }
            let size = object.len();
            let modified = "<LastModified>2026-01-01T00:00:00.000Z</LastModified>";
            write!(
                xml,
                "<Contents><Key>{prefix}{rest}</Key><Size>{size}</Size>{modified}</Contents>"
            )
            .expect("memory");
        }
        for folder in folders {
            write!(xml, "<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
                .expect("memory");
        }
        Response::new(200, format!("<ListBucketResult>{xml}</ListBucketResult>"))
    }

    fn delete(&mut self, bucket: &str, request: &str) -> Response {
        let mut xml = String::new();
        for (key, _) in request.split("<Key>").filter_map(|rest| rest.split_once("</Key>")) {
            self.objects.remove(&format!("{bucket}/{key}"));
            write!(xml, "<Deleted><Key>{key}</Key></Deleted>").expect("memory");
        }
        Response::new(200, format!("<DeleteResult>{xml}</DeleteResult>"))
    }

    fn begin_upload(&mut self) -> Response {
        self.uploads_begun += 1;
        let id = self.uploads_begun.to_string();
        let result = "InitiateMultipartUploadResult";
        let xml = format!("<{result}><UploadId>{id}</UploadId></{result}>");
        self.uploads.insert(id, BTreeMap::new());
        Response::new(200, xml)
    }
}

pub fn error(status: u16, code: &str) -> Response {
    Response::new(status, format!("<Error><Code>{code}</Code></Error>"))
}

fn stored(body: &str) -> Response {
    Response { headers: OBJECT_HEADERS.to_owned(), ..Response::new(200, body) }
}

/// Decodes the percent-escapes of ASCII text.
fn decoded(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        plain.push(u8::from_str_radix(&piece[..2], 16).expect("two digits").into());
        plain.push_str(&piece[2..]);
    }
    plain
}
