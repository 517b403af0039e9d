//! S3, Google Cloud Storage, Azure Blob Storage and directories, through the `object_store` crate.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use highwater_config::{Provider, StoreUrl};
use highwater_env::{self as env, Disk, FileSystem};
use highwater_security::tls::ClientTls;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    BackoffConfig, ClientConfigKey, GetOptions, MultipartUpload, ObjectStore, ObjectStoreExt,
    RetryConfig,
};

use super::connector::Connector;
use super::credentials::WithFallback;
use super::directory::{in_directory, list_directory, remove_staged_files};
use super::objects::{Listing, Objects, Patience, Request, StoreError, Upload};

/// The crate's own retries resume downloads, and serve the first request. They end before those of
/// `retry` do, so that the two do not multiply.
const RETRIES_MAX: usize = 4;
const RETRY_TIMEOUT: Duration = Patience::SHORT;
/// Limits what an error quotes of a response.
const MESSAGE_CHARS_MAX: usize = 600;

#[derive(Debug)]
pub(super) struct Client {
    store: Arc<dyn ObjectStore>,
    /// The root of a `file://` store.
    directory: Option<PathBuf>,
}

impl Client {
    /// Takes the credentials and the default endpoint from the environment. Sends no request.
    /// Blocks.
    pub(super) fn new(
        url: &StoreUrl,
        s3_endpoint: Option<&str>,
        patience: &Patience,
    ) -> Result<Self, StoreError> {
        match url {
            StoreUrl::Directory(path) => Self::in_directory(path),
            StoreUrl::Memory => {
                let text = "only `highwater dev --brokers` and `TestCluster` have such a store";
                Err(StoreError::Rejected(text.to_owned()))
            }
            StoreUrl::Bucket { provider, bucket, prefix } => {
                let store = connect(*provider, bucket, s3_endpoint, patience)?;
                let store = PrefixStore::new(store, prefix.as_str());
                Ok(Self { store: Arc::new(store), directory: None })
            }
        }
    }

    /// The directory is not created, because it may be a volume that is not mounted.
    fn in_directory(path: &str) -> Result<Self, StoreError> {
        Disk.list(path.as_ref()).map_err(|error| {
            StoreError::Rejected(format!("{error}; create or mount the directory {path}"))
        })?;
        let store = LocalFileSystem::new_with_prefix(path)?;
        let store = store.with_fsync(true).with_automatic_cleanup(true);
        Ok(Self { store: Arc::new(store), directory: Some(path.into()) })
    }

    /// `LocalFileSystem` creates everything with the modes that the umask allows, so the top folder
    /// of an object must keep other users out. The root is the operator's.
    fn restrict_top_folder(&self, name: &str) -> Request<()> {
        let (Some(root), Some((folder, _))) = (&self.directory, name.split_once('/')) else {
            return Box::pin(std::future::ready(Ok(())));
        };
        Box::pin(in_directory(root.join(folder), env::restrict_directory))
    }

    fn locate(&self, name: &str) -> (Arc<dyn ObjectStore>, Path) {
        (Arc::clone(&self.store), Path::from(name))
    }
}

/// A client that verifies no certificates uses the default provider of the process. An embedder's
/// choice is kept.
fn install_crypto_provider() {
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange; see docs/security/tls.md"
    )]
    let _ = rustls::crypto::ring::default_provider().install_default();
}

fn connect(
    provider: Provider,
    bucket: &str,
    s3_endpoint: Option<&str>,
    patience: &Patience,
) -> Result<Arc<dyn ObjectStore>, StoreError> {
    install_crypto_provider();
    let backoff = BackoffConfig::default();
    let retry = RetryConfig { backoff, max_retries: RETRIES_MAX, retry_timeout: RETRY_TIMEOUT };
    let rejected = |error: object_store::Error| StoreError::Rejected(describe(&error));
    let clock = Arc::clone(&patience.clock);
    // Only a built client has the provider of credentials that the environment selects.
    Ok(match provider {
        Provider::S3 => {
            let builder = match s3_endpoint {
                Some(endpoint) => s3_builder_at(endpoint, patience),
                None => s3_builder(patience)?,
            };
            let builder = builder.with_bucket_name(bucket).with_retry(retry);
            let plain = builder.clone().build().map_err(rejected)?;
            let builder = builder.with_credentials(WithFallback::new(plain.credentials(), clock));
            Arc::new(builder.build().map_err(rejected)?)
        }
        Provider::Google => {
            let builder = google_builder(&env::variables()).with_bucket_name(bucket);
            let builder = builder.with_http_connector(Connector::new(patience)).with_retry(retry);
            let plain = builder.clone().build().map_err(rejected)?;
            let builder = builder.with_credentials(WithFallback::new(plain.credentials(), clock));
            Arc::new(builder.build().map_err(rejected)?)
        }
        Provider::Azure => {
            let builder = MicrosoftAzureBuilder::from_env().with_container_name(bucket);
            let builder = builder.with_http_connector(Connector::new(patience)).with_retry(retry);
            let plain = builder.clone().build().map_err(rejected)?;
            let builder = builder.with_credentials(WithFallback::new(plain.credentials(), clock));
            Arc::new(builder.build().map_err(rejected)?)
        }
    })
}

/// As the crate's `from_env`, which takes any `SERVICE_ACCOUNT` for the path of a key. Other
/// programs use that variable for a name.
fn google_builder(variables: &[(String, String)]) -> GoogleCloudStorageBuilder {
    let is_key_path = |(name, path): &&(String, String)| {
        name == "SERVICE_ACCOUNT" && matches!(Disk.stat(path.as_ref()), Ok(Some(_)))
    };
    let own = variables.iter().filter(|(name, _)| name.starts_with("GOOGLE_"));
    let mut builder = GoogleCloudStorageBuilder::new();
    for (name, value) in variables.iter().filter(is_key_path).chain(own) {
        if let Ok(key) = name.to_ascii_lowercase().parse() {
            builder = builder.with_config(key, value);
        }
    }
    builder
}

fn s3_builder(patience: &Patience) -> Result<AmazonS3Builder, StoreError> {
    use AmazonS3ConfigKey as Key;
    let builder = AmazonS3Builder::from_env().with_http_connector(Connector::for_s3(patience)?);
    check_s3_variables(&builder)?;
    let has = |key| builder.get_config_value(&key).is_some();
    // Without any of these, the client would query the instance metadata service.
    let has_credentials = has(Key::AccessKeyId)
        || has(Key::SecretAccessKey)
        || (has(Key::WebIdentityTokenFile) && has(Key::RoleArn))
        || has(Key::ContainerCredentialsRelativeUri)
        || (has(Key::ContainerCredentialsFullUri) && has(Key::ContainerAuthorizationTokenFile));
    let disables_metadata = |(name, value): &(String, String)| {
        name == "AWS_EC2_METADATA_DISABLED" && value.trim().eq_ignore_ascii_case("true")
    };
    if !has_credentials && env::variables().iter().any(disables_metadata) {
        return Err(StoreError::Rejected(
            "there are no credentials, and AWS_EC2_METADATA_DISABLED is true; set \
             AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
                .to_owned(),
        ));
    }
    let endpoint =
        [Key::S3Endpoint, Key::Endpoint].iter().find_map(|key| builder.get_config_value(key));
    let is_plain = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
    Ok(if is_plain { builder.with_allow_http(true) } else { builder })
}

/// For a server without TLS that accepts any credentials.
fn s3_builder_at(endpoint: &str, patience: &Patience) -> AmazonS3Builder {
    AmazonS3Builder::new()
        .with_http_connector(Connector::new(patience))
        .with_endpoint(endpoint)
        .with_allow_http(true)
        .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::NoSystemCertificates), "true")
        .with_access_key_id("any")
        .with_secret_access_key("any")
}

/// The client panics on a value that it cannot put into a URL or a header.
fn check_s3_variables(builder: &AmazonS3Builder) -> Result<(), StoreError> {
    use AmazonS3ConfigKey as Key;
    let is_url = |text: &str| {
        let has_scheme = text.starts_with("http://") || text.starts_with("https://");
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~:/[]%".contains(c);
        has_scheme && text.chars().all(is_allowed) && reqwest::Url::parse(text).is_ok()
    };
    let is_word = |text: &str| text.chars().all(|c| c.is_ascii_graphic());
    let is_line = |text: &str| !text.contains(char::is_control);
    let check = |key, name: &str, is_valid: fn(&str) -> bool, expected: &str| {
        if builder.get_config_value(&key).is_some_and(|value| !is_valid(&value)) {
            return Err(StoreError::Rejected(format!("{name} must be {expected}")));
        }
        Ok(())
    };
    let url = "a URL that starts with http:// or https://";
    let line = "one line, without a newline";
    check(Key::S3Endpoint, "AWS_ENDPOINT_URL_S3", is_url, url)?;
    check(Key::Endpoint, "AWS_ENDPOINT_URL or AWS_ENDPOINT", is_url, url)?;
    check(Key::Region, "AWS_REGION", is_word, "one word, such as eu-central-1")?;
    check(Key::AccessKeyId, "AWS_ACCESS_KEY_ID", is_line, line)?;
    check(Key::SecretAccessKey, "AWS_SECRET_ACCESS_KEY", is_line, line)?;
    check(Key::Token, "AWS_SESSION_TOKEN", is_line, line)
}

impl Objects for Client {
    fn put(&self, name: &str, bytes: Bytes) -> Request<()> {
        let (store, path) = self.locate(name);
        let restricted = self.restrict_top_folder(name);
        Box::pin(async move {
            restricted.await?;
            Ok(store.put(&path, bytes.into()).await.map(drop)?)
        })
    }

    fn begin_upload(&self, name: &str) -> Request<Box<dyn Upload>> {
        let (store, path) = self.locate(name);
        let restricted = self.restrict_top_folder(name);
        Box::pin(async move {
            restricted.await?;
            Ok(Box::new(Multipart(store.put_multipart(&path).await?)) as _)
        })
    }

    fn get(&self, name: &str, range: Range<u64>) -> Request<Bytes> {
        let (store, path) = self.locate(name);
        let is_directory = self.directory.is_some();
        Box::pin(async move {
            let is_from_start = range.start == 0;
            let error = match store.get_range(&path, range).await {
                Ok(bytes) => return Ok(bytes),
                Err(error) => error,
            };
            // An empty object has no valid range.
            let may_be_empty = is_from_start
                && !matches!(error, object_store::Error::NotFound { .. })
                && (is_directory || has_code(&error, ["InvalidRange"]));
            match may_be_empty && store.head(&path).await.is_ok_and(|found| found.size == 0) {
                true => Ok(Bytes::new()),
                false if is_directory => Err(read_error_of_directory(error)),
                false => Err(read_error_of_bucket(error)),
            }
        })
    }

    fn get_into(&self, name: &str, range: Range<u64>, mut buffer: BytesMut) -> Request<Bytes> {
        // A file is read in one call, but streamed in small ones.
        if self.directory.is_some() {
            return self.get(name, range);
        }
        let (store, path) = self.locate(name);
        Box::pin(async move {
            buffer.reserve((range.end - range.start) as usize);
            let options = GetOptions::new().with_range(Some(range));
            let mut chunks =
                store.get_opts(&path, options).await.map_err(read_error_of_bucket)?.into_stream();
            while let Some(chunk) = chunks.next().await {
                buffer.extend_from_slice(&chunk?);
            }
            Ok(buffer.freeze())
        })
    }

    fn list(&self, folder: &str) -> Request<Listing> {
        if let Some(root) = &self.directory {
            let directory = root.join(folder);
            let folder = folder.to_owned();
            return Box::pin(in_directory(directory, move |path| list_directory(path, &folder)));
        }
        let (store, path) = self.locate(folder);
        Box::pin(async move {
            let found = store.list_with_delimiter(Some(&path)).await?;
            Ok(Listing {
                sizes: found.objects.iter().map(|object| object.size).collect(),
                objects: found.objects.into_iter().map(|object| object.location.into()).collect(),
                folders: found.common_prefixes.into_iter().map(String::from).collect(),
            })
        })
    }

    fn delete(&self, names: &[String]) -> Request<()> {
        // MinIO responds to a repeated name with an entry that has no key, which fails the request.
        let names: BTreeSet<_> = names.iter().collect();
        let paths: Vec<_> = names.iter().map(|name| Ok(Path::from(name.as_str()))).collect();
        let store = Arc::clone(&self.store);
        Box::pin(async move {
            let mut results = store.delete_stream(stream::iter(paths).boxed());
            while let Some(result) = results.next().await {
                match result {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(())
        })
    }

    fn remove_unfinished(&self, folder: &str) -> Request<()> {
        let directory = self.directory.as_ref().map(|root| root.join(folder));
        Box::pin(async move {
            let Some(directory) = directory else { return Ok(()) };
            in_directory(directory, remove_staged_files).await
        })
    }
}

#[derive(Debug)]
struct Multipart(Box<dyn MultipartUpload>);

impl Upload for Multipart {
    fn put_part(&mut self, bytes: Bytes) -> Request<()> {
        let part = self.0.put_part(bytes.into());
        Box::pin(async move { Ok(part.await?) })
    }

    fn complete(mut self: Box<Self>) -> Request<()> {
        Box::pin(async move {
            let completed = self.0.complete().await;
            if completed.is_err() {
                // If this fails too, the bucket's lifecycle rule removes the parts.
                let _ = self.0.abort().await;
            }
            Ok(completed.map(drop)?)
        })
    }

    fn abort(mut self: Box<Self>) -> Request<()> {
        Box::pin(async move { Ok(self.0.abort().await?) })
    }
}

fn read_error_of_directory(error: object_store::Error) -> StoreError {
    match error {
        object_store::Error::NotFound { .. } => StoreError::NotFound(describe(&error)),
        other => other.into(),
    }
}

/// A missing bucket or upload gives 404 too, so only these codes prove the absence of an object.
fn read_error_of_bucket(error: object_store::Error) -> StoreError {
    match has_code(&error, ["NoSuchKey", "BlobNotFound"]) {
        true => read_error_of_directory(error),
        false => error.into(),
    }
}

/// `codes` has the code of S3 and Google Cloud Storage, and that of Azure if it differs.
fn has_code<const N: usize>(error: &object_store::Error, codes: [&str; N]) -> bool {
    let text = error.to_string();
    codes.iter().any(|code| text.contains(&format!("<Code>{code}</Code>")))
}

impl From<object_store::Error> for StoreError {
    fn from(error: object_store::Error) -> Self {
        use object_store::Error::{NotFound, PermissionDenied, Unauthenticated};
        match error {
            NotFound { .. } if has_code(&error, ["NoSuchBucket", "ContainerNotFound"]) => {
                Self::Rejected(format!("{}; check that the bucket exists", describe(&error)))
            }
            PermissionDenied { .. } | Unauthenticated { .. } => Self::Rejected(describe(&error)),
            _ => Self::Unavailable(describe(&error)),
        }
    }
}

/// One line with the error and its root cause, without the control characters of a response.
fn describe(error: &object_store::Error) -> String {
    let text = error.to_string();
    let cause = ClientTls::root_cause(error).filter(|cause| !text.contains(cause));
    let text = cause.map_or_else(|| text.clone(), |cause| format!("{text}: {cause}"));
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MESSAGE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn other_users_cannot_enter_the_folders_of_a_directory() {
        use std::os::unix::fs::PermissionsExt;

        let root = tempfile::tempdir().unwrap();
        env::create_public_directory(&root.path().join("old")).unwrap();
        let client = Client::in_directory(root.path().to_str().unwrap()).unwrap();
        client.put("old/object", "keys".into()).await.unwrap();
        client.put("new/folder/object", "keys".into()).await.unwrap();
        let _upload = client.begin_upload("parts/object").await.unwrap();
        for folder in ["old", "new", "parts"] {
            let mode = root.path().join(folder).metadata().unwrap().permissions().mode();
            assert_eq!(mode & 0o007, 0, "{folder}");
        }
    }

    #[tokio::test]
    async fn a_range_is_downloaded_into_the_given_buffer() {
        let store = Arc::new(object_store::memory::InMemory::new());
        let client = Client { store, directory: None };
        client.put("object", "0123456789".into()).await.unwrap();
        for (range, expected) in [(2..5, "234"), (8..20, "89")] {
            let buffer = BytesMut::with_capacity(100);
            let address = buffer.as_ptr();
            let bytes = client.get_into("object", range, buffer).await.unwrap();
            assert_eq!((&*bytes, bytes.as_ptr()), (expected.as_bytes(), address));
        }
    }

    /// The bodies are those of the error responses that S3 and Azure document.
    #[tokio::test]
    async fn only_the_code_of_the_store_proves_that_an_object_is_absent() {
        let xml = |code| format!("<?xml version=\"1.0\"?><Error><Code>{code}</Code></Error>");
        install_crypto_provider();
        for (body, expected) in [
            (xml("NoSuchKey"), "NotFound"),
            (xml("BlobNotFound"), "NotFound"),
            (xml("NoSuchBucket"), "Rejected"),
            ("404 page not found".to_owned(), "Unavailable"),
            (String::new(), "Unavailable"),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let endpoint = format!("http://{}", listener.local_addr().unwrap());
            let patience = Patience::new(Arc::new(env::SystemClock::default()));
            let store = s3_builder_at(&endpoint, &patience).with_bucket_name("bucket");
            let client = Client { store: Arc::new(store.build().unwrap()), directory: None };
            let respond = async {
                let (mut socket, _) = listener.accept().await.unwrap();
                assert!(socket.read(&mut [0; 4096]).await.unwrap() > 0);
                let head = format!("HTTP/1.1 404 Not Found\r\nContent-Length: {}", body.len());
                socket.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
                socket
            };
            let (result, _socket) = tokio::join!(client.get("NoSuchKey", 0..1), respond);
            let error = format!("{:?}", result.unwrap_err());
            assert!(error.starts_with(expected), "{body}: {error}");
        }
    }

    #[test]
    fn service_account_counts_only_if_it_names_a_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (value, counts) in [("builder@project", false), (file.path().to_str().unwrap(), true)] {
            let builder = google_builder(&[("SERVICE_ACCOUNT".to_owned(), value.to_owned())]);
            let path =
                builder.get_config_value(&object_store::gcp::GoogleConfigKey::ServiceAccount);
            assert_eq!(path.as_deref(), counts.then_some(value));
        }
    }

    #[test]
    fn a_variable_that_would_make_the_client_panic_is_named() {
        use AmazonS3ConfigKey as Key;
        let check =
            |key, value| check_s3_variables(&AmazonS3Builder::new().with_config(key, value));
        for (key, name, good, bad) in [
            (Key::Endpoint, "AWS_ENDPOINT", "http://[::1]:9000/s3", "127.0.0.1:9000"),
            (Key::Endpoint, "AWS_ENDPOINT", "https://s3.example.com", "https://s3.example.com\n"),
            (Key::S3Endpoint, "AWS_ENDPOINT_URL_S3", "http://minio:9000", "http://minio:port"),
            (Key::Region, "AWS_REGION", "eu-central-1", "eu-central-1 "),
            (Key::AccessKeyId, "AWS_ACCESS_KEY_ID", "key", "key\n"),
            (Key::SecretAccessKey, "AWS_SECRET_ACCESS_KEY", "a b+/=", "secret\r\n"),
            (Key::Token, "AWS_SESSION_TOKEN", "token", "to\nken"),
        ] {
            check(key, good).unwrap();
            assert!(check(key, bad).unwrap_err().to_string().contains(name), "{bad}");
        }
    }
}
