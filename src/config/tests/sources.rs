//! Precedence of the sources, forms of variables, encodings and paths.

use std::path::PathBuf;

use proptest::prelude::*;

use super::{from_file, load_error};
use crate::{LoadError, Loaded, PropertiesFile, Sources, load};

/// What `docker/Dockerfile` sets.
fn image_variables() -> Vec<(&'static str, &'static str)> {
    let words = include_str!("../../../docker/Dockerfile").split_whitespace();
    let words = words.skip_while(|word| *word != "ENV").take_while(|word| *word != "#");
    words.filter_map(|word| word.split_once('=')).collect()
}

pub(super) fn from(file: Option<&[u8]>, variables: &[(&str, &str)]) -> Result<Loaded, LoadError> {
    load(Sources {
        file: file.map(|bytes| PropertiesFile { path: "f".into(), bytes: bytes.to_vec() }),
        variables: variables.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
        host_name: "the-host".to_owned(),
        ..Sources::default()
    })
}

fn in_image(file: Option<&str>, variables: &[(&str, &str)]) -> Result<Loaded, LoadError> {
    from(file.map(str::as_bytes), &[&image_variables()[..], variables].concat())
}

fn directories(loaded: Result<Loaded, LoadError>) -> Vec<PathBuf> {
    loaded.unwrap().settings.log_dirs
}

fn addresses(loaded: Result<Loaded, LoadError>) -> Vec<String> {
    let listeners = loaded.unwrap().settings.listeners.into_iter();
    listeners
        .map(|l| format!("{} {}:{} as {}", l.name, l.host, l.port, l.advertised_host))
        .collect()
}

#[test]
fn log_dir_applies_unless_log_dirs_is_set() {
    let volume = [PathBuf::from("volume")];
    assert_eq!(directories(from(None, &[("KAFKA_LOG_DIR", "volume")])), volume);
    assert_eq!(directories(in_image(None, &[("KAFKA_LOG_DIR", "volume")])), volume);
    assert_eq!(directories(in_image(Some("log.dir=volume"), &[])), volume);
    let both = from(Some(b"log.dirs=volume"), &[("KAFKA_LOG_DIR", "other")]);
    assert_eq!(
        both.as_ref().unwrap().all_warnings(),
        [
            "environment variable KAFKA_LOG_DIR: log.dir has no effect because log.dirs is set (f line 1)"
        ]
    );
    assert_eq!(directories(both), volume);
}

#[test]
fn file_overrides_the_image_defaults() {
    assert_eq!(directories(in_image(None, &[])), [PathBuf::from("/data")]);
    assert_eq!(addresses(in_image(None, &[])), ["PLAINTEXT :9092 as localhost"]);
    let file = Some("log.dirs=/mnt\nlisteners=A://:1\nlistener.security.protocol.map=A:PLAINTEXT");
    assert_eq!(directories(in_image(file, &[])), [PathBuf::from("/mnt")]);
    assert_eq!(addresses(in_image(file, &[])), ["A :1 as the-host"]);
    assert_eq!(in_image(file, &[]).unwrap().all_warnings(), [""; 0]);
    let secure = in_image(Some("listeners=SECURE://:1"), &[]).unwrap_err().to_string();
    assert!(secure.contains("listener SECURE"), "{secure}");
}

#[test]
fn a_variable_that_overrides_the_file_is_warned_about() {
    let warnings =
        |value| from(Some(b"log.dirs=/a"), &[("KAFKA_LOG_DIRS", value)]).unwrap().all_warnings();
    assert_eq!(
        warnings("/b"),
        ["environment variable KAFKA_LOG_DIRS: log.dirs overrides the value from f line 1"]
    );
    assert_eq!(warnings("/a"), [""; 0]);
}

#[test]
fn listeners_follow_advertised_listeners_in_the_environment() {
    let map = ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT");
    let both = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:29092,HOST://localhost:9094,");
    let expected = ["PLAINTEXT 0.0.0.0:29092 as kafka", "HOST 0.0.0.0:9094 as localhost"];
    assert_eq!(addresses(from(None, &[map, both])), expected);
    assert_eq!(addresses(in_image(None, &[map, both])), expected);
    let local = [("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://localhost:9094")];
    assert_eq!(addresses(from(None, &local)), ["PLAINTEXT localhost:9094 as localhost"]);
    assert_eq!(addresses(in_image(None, &local)), ["PLAINTEXT 0.0.0.0:9094 as localhost"]);
    let one = ("KAFKA_CFG_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:29092");
    let listeners = Some("listeners=PLAINTEXT://:7");
    assert_eq!(addresses(in_image(listeners, &[one])), ["PLAINTEXT :7 as kafka"]);
    // Kafka itself derives nothing from a file.
    let file = from_file("advertised.listeners=PLAINTEXT://kafka:29092");
    assert_eq!(addresses(file), ["PLAINTEXT :9092 as kafka"]);
    assert!(from(None, &[("KAFKA_ADVERTISED_LISTENERS", "SECURE://kafka:9093")]).is_err());
}

#[test]
fn bitnami_and_log4j_variables_apply_and_client_variables_are_ignored() {
    let variables = [
        ("KAFKA_CFG_NUM_PARTITIONS", "6"),
        ("KAFKA_LOG4J_ROOT_LOGLEVEL", "WARN"),
        ("HIGHWATER_BROKER", "localhost:1"),
        ("HIGHWATER_CONTROL_URL", "http://localhost:1"),
        ("HIGHWATER_GATEWAY_URL", "http://localhost:1"),
    ];
    let loaded = from(None, &variables).unwrap();
    assert_eq!((loaded.settings.num_partitions, &*loaded.settings.log_level), (6, "warn"));
    assert_eq!(loaded.all_warnings(), [""; 0]);
    let both = from(None, &[variables[0], ("KAFKA_NUM_PARTITIONS", "2")]).unwrap();
    assert_eq!((both.settings.num_partitions, both.all_warnings().len()), (6, 1));
}

#[test]
fn empty_bitnami_variables_and_log4j_appenders_are_accepted() {
    let variables = [
        ("KAFKA_CFG_NUM_PARTITIONS", ""),
        ("KAFKA_LOG4J_ROOT_LOGLEVEL", "WARNING, stdout"),
        ("KAFKA_KRAFT_CLUSTER_ID", "MkU3OEVBNTcwNTJENDM2Qk"),
    ];
    let loaded = from(None, &variables).unwrap();
    assert_eq!((loaded.settings.num_partitions, &*loaded.settings.log_level), (1, "warn"));
    let warnings = loaded.all_warnings();
    assert!(
        matches!(&warnings[..], [one] if one.contains("num.partitions is empty")),
        "{warnings:?}"
    );
}

fn utf_16(text: &str) -> [Vec<u8>; 2] {
    let marked = format!("\u{feff}{text}");
    [u16::to_le_bytes, u16::to_be_bytes]
        .map(|order| marked.encode_utf16().flat_map(order).collect())
}

#[test]
fn all_file_encodings_give_the_same_settings() {
    let clean = "log.dirs=/größe,\\\n  /b\n# größe\nnum.partitions=3\n";
    let texts = [
        clean.to_owned(),
        format!("\u{feff}{clean}"),
        format!("{clean}\u{1a}"),
        clean.replace('\n', "\r\n"),
        clean.replace('\n', "\r"),
        clean.replace('=', "\u{a0}=\u{202f}").replace("  ", "\u{a0}\u{a0}"),
        clean.replace("num", "\u{feff}num").replace('3', "3\u{200b}"),
    ];
    let mut files: Vec<Vec<u8>> = texts.iter().map(|text| text.clone().into_bytes()).collect();
    files.extend(texts.iter().flat_map(|text| utf_16(text)));
    files.push([&b"\xef\xbb\xbf"[..], clean.as_bytes(), b"# gr\xf6\xdfe"].concat());
    for file in files {
        let loaded = from(Some(&file), &[]).unwrap();
        assert_eq!(loaded.all_warnings(), [""; 0], "{file:?}");
        assert_eq!(loaded.settings.num_partitions, 3, "{file:?}");
        assert_eq!(loaded.settings.log_dirs, ["/größe", "/b"].map(PathBuf::from), "{file:?}");
    }
}

#[test]
fn a_file_that_mixes_encodings_is_refused_with_the_cause() {
    let [marked, ..] = utf_16("num.partitions=3\r\n");
    let even = &b"log.dirs=/ab\r\n"[..];
    let odd = &b"log.dirs=/ab\n"[..];
    let mixed = [[&marked[..], even], [&marked, odd], [even, &marked[2..]], [odd, &marked[2..]]];
    for file in mixed.map(|parts| parts.concat()) {
        let refused = from(Some(&file), &[]).unwrap_err().to_string();
        assert!(refused.starts_with("f line ") && refused.contains("as UTF-8"), "{refused}");
    }
    assert!(load_error("log.dirs=/a,\\ \n/b").contains("white space follows the last backslash"));
}

#[test]
fn garbled_paths_are_rejected() {
    let windows = [r"C:\kafka\temp", r"C:\\kafka", "d:/kafka", r"..\data", r"\kafka\data"];
    let others = [r"C:\users\me", r"/data\temp", "${DATA}/kafka", "/gr\u{fffd}e"];
    for key in ["log.dirs", "log.dir", "metadata.log.dir"] {
        for path in windows.iter().chain(&others) {
            let refused = load_error(&format!("{key}={path}\r\n"));
            assert!(
                refused.starts_with(&format!("server.properties line 1: {key}: ")),
                "{refused}"
            );
            assert_eq!(refused.contains("Windows"), windows.contains(path), "{refused}");
        }
    }
    let overridden = from(Some(br"log.dirs=C:\kafka"), &[("KAFKA_LOG_DIRS", "/a")]);
    assert_eq!(directories(overridden), [PathBuf::from("/a")]);
    assert!(from(None, &[("KAFKA_LOG_DIRS", r"/a,D:\b")]).is_err());
    for path in ["\"/data\"", "~/data", "$HOME/data", "/data # here", "/a;/b", "[/a]", "/a\\\nb=c"]
    {
        let warnings = from_file(&format!("log.dirs={path}")).unwrap().all_warnings();
        assert!(warnings.concat().contains("log.dirs"), "{path}");
    }
}

const PIECES: &[&[u8]] = &[
    b"\xff\xfe",
    b"\xfe\xff",
    b"\0",
    b"\xef\xbb\xbf",
    b"\xd8",
    b"\\",
    b"\r",
    b"\n",
    b"log.dirs=",
    b"${",
    b":",
    b"}",
    b"\xc2\xa0",
    b"u",
    b" ",
];

proptest! {
    #[test]
    fn arbitrary_bytes_give_settings_or_an_error(
        pieces in prop::collection::vec(prop::sample::select(PIECES), 0..24),
    ) {
        match from(Some(&pieces.concat()), &[]) {
            Ok(loaded) => prop_assert!(!loaded.all_warnings().concat().contains(char::is_control)),
            Err(error) => prop_assert!(!error.problems.is_empty()),
        }
    }
}
