//! The etcd and the store of the simulation and of a test cluster behave as the real servers do, as
//! far as a broker depends on them.

use std::io::{BufRead, BufReader};
use std::pin::pin;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use highwater_config::{EtcdSettings, StoreUrl};
use highwater_env::{SeededRandom, Shutdown, SystemClock};
use highwater_metadata::etcd::{Etcd, EtcdError, MemoryEtcd};
use highwater_storage::remote::{MemoryStore, Store, check};
use highwater_testing::ReservedPorts;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::support::fake_etcd::FakeEtcd;
use crate::support::fake_s3::FakeS3;
use crate::support::http_server::Server;
use crate::tiering::node::HANG_TIMEOUT;

/// `compat/run tiering` runs the same check on MinIO.
#[test]
fn the_fake_store_passes_the_check_of_stores() {
    let s3 = Arc::new(FakeS3::default());
    let served = Arc::clone(&s3);
    let server = Server::http(move |request| Some(served.respond(request)));
    let url: StoreUrl = "s3://bucket/prefix".parse().unwrap();
    let store = Store::open_at(&url, Some(&server.url()), Arc::new(SystemClock::default()));
    check::run(&store.unwrap(), &SeededRandom::new(1), |_, _| ()).unwrap();
    assert_eq!(s3.keys(""), [""; 0]);
}

#[test]
fn the_store_of_a_test_cluster_passes_the_check_of_stores() {
    for bytes_max in [usize::MAX, 0] {
        // The request that the check interrupts may still be writing its file afterwards.
        let directory = tempfile::tempdir().unwrap();
        let store = open_memory_store(bytes_max, directory.path());
        check::run(&store, &SeededRandom::new(1), |_, _| ()).unwrap();
    }
}

#[test]
fn the_store_of_a_test_cluster_puts_what_exceeds_its_memory_into_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let store = open_memory_store(3, directory.path());
    for (name, files) in [("a", 0), ("b", 1), ("b", 1), ("c", 1)] {
        store.put(name, "12".into()).unwrap();
        assert_eq!(std::fs::read_dir(&directory).unwrap().count(), files, "after {name}");
    }
}

fn open_memory_store(bytes_max: usize, directory: &std::path::Path) -> Arc<Store> {
    let memory = MemoryStore::new(bytes_max, directory.to_owned());
    memory.open(Shutdown::default(), Arc::new(SystemClock::default())).unwrap()
}

/// With `ETCD_BIN`, as in `.ci/run`, this tests that program too.
#[test]
fn etcd_swaps_reads_watches_and_ends_leases() {
    let settings = |url: String, prefix: &str| EtcdSettings {
        endpoints: vec![url],
        prefix: prefix.to_owned(),
        login: None,
        ca_file: None,
        certificate_file: None,
        lease: Duration::from_secs(600),
    };
    let clock = || Arc::new(SystemClock::default());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let link = MemoryEtcd::default().link(Shutdown::default());
    let in_memory = Etcd::in_memory(link, settings(String::new(), "/p"), clock()).unwrap();
    runtime.block_on(check_etcd(&in_memory));

    let fake = FakeEtcd::start();
    let real = std::env::var("ETCD_BIN").ok().map(|program| RealEtcd::start(&program));
    for url in [fake.url()].into_iter().chain(real.as_ref().map(|real| real.url.clone())) {
        let neighbor = Etcd::new(settings(url.clone(), "/p0"), clock()).unwrap();
        runtime.block_on(swap(&neighbor, "a", None, Some("outside"), 0)).unwrap();
        runtime.block_on(check_etcd(&Etcd::new(settings(url, "/p"), clock()).unwrap()));
    }
}

async fn check_etcd(etcd: &Etcd) {
    let value = |text: &str| Some(text.as_bytes().to_vec());
    assert_eq!(swap(etcd, "a", None, Some("1"), 0).await, Ok(value("1")));
    assert_eq!(swap(etcd, "a", None, Some("2"), 0).await, Ok(value("1")));
    assert_eq!(swap(etcd, "a", Some("2"), Some("3"), 0).await, Ok(value("1")));
    assert_eq!(swap(etcd, "b", Some("1"), Some("3"), 0).await, Ok(None));
    assert_eq!(swap(etcd, "a", Some("1"), Some("2"), 0).await, Ok(value("2")));
    assert_eq!(etcd.get("a").await.unwrap().value, value("2"));

    assert!(matches!(swap(etcd, "b", None, Some("held"), 7).await, Err(EtcdError::Lease(_))));
    assert_eq!([etcd.renew(7).await, etcd.renew(7).await], [Ok(false), Ok(true)]);
    assert_eq!(swap(etcd, "b", None, Some("held"), 7).await, Ok(value("held")));
    assert_eq!(etcd.get_each(["b", "c", "a"]).await, Ok([value("held"), None, value("2")]));
    let (pairs, revision) = etcd.get_all().await.unwrap();
    assert_eq!(pairs, [("a".into(), "2".into()), ("b".into(), "held".into())]);

    // A watch that fails ends sooner than this.
    let mut watch = pin!(etcd.watch(revision));
    timeout(Duration::from_millis(300), &mut watch).await.unwrap_err();
    etcd.revoke(7).await;
    timeout(HANG_TIMEOUT, watch).await.unwrap();
    timeout(HANG_TIMEOUT, etcd.watch(revision)).await.unwrap();
    let found = etcd.get("b").await.unwrap();
    assert_eq!((found.value, found.revision > revision), (None, true));
    assert_eq!(etcd.renew(7).await, Ok(false));
    assert_eq!(swap(etcd, "a", Some("2"), None, 0).await, Ok(None));
    assert_eq!(etcd.get_all().await.unwrap().0, []);
}

async fn swap(
    etcd: &Etcd,
    key: &str,
    old: Option<&str>,
    new: Option<&str>,
    lease: i64,
) -> Result<Option<Vec<u8>>, EtcdError> {
    etcd.compare_and_swap(key, old.map(str::as_bytes), new.map(str::as_bytes), lease).await
}

struct RealEtcd {
    url: String,
    process: Child,
    _data: TempDir,
}

impl RealEtcd {
    fn start(program: &str) -> Self {
        let mut ports = ReservedPorts::default();
        let [client, peer] = [(); 2].map(|()| ports.choose().unwrap());
        let data = TempDir::new().unwrap();
        let process = Command::new(program)
            .args(["--name=one", "--log-outputs=stdout", "--logger=zap"])
            .arg(format!("--data-dir={}", data.path().display()))
            .arg(format!("--initial-cluster=one=http://{peer}"))
            .args(
                ["listen", "advertise"].map(|flag| format!("--{flag}-client-urls=http://{client}")),
            )
            .args(
                ["listen", "initial-advertise"]
                    .map(|flag| format!("--{flag}-peer-urls=http://{peer}")),
            )
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut etcd = Self { url: format!("http://{client}"), process, _data: data };
        let log = BufReader::new(etcd.process.stdout.take().unwrap());
        let (ready, is_ready) = mpsc::channel();
        thread::spawn(move || {
            // A failed test shows why etcd has exited.
            let lines = log.lines().map_while(Result::ok).inspect(|line| println!("{line}"));
            lines
                .filter(|line| line.contains("serving client traffic"))
                .try_for_each(|_| ready.send(()))
        });
        is_ready.recv_timeout(HANG_TIMEOUT).expect("etcd starts");
        etcd
    }
}

impl Drop for RealEtcd {
    fn drop(&mut self) {
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}
