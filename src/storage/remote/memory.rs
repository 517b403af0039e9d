//! The object store of a test cluster, in the memory of its process. What exceeds its limit goes to
//! temporary files: a broker whose store is full can neither delete anything nor stay a member.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use highwater_config::StoreUrl;
use highwater_env::{self as env, Clock, Disk, FileSystem, OpenMode, Shutdown};
use parking_lot::Mutex;

use super::objects::{Listing, Objects, Patience, Request, StoreError, Upload};
use super::store::Store;

/// Objects share a file up to this size, because removing many small files can take minutes.
const FILE_BYTES_MAX: u64 = 8 << 20;

/// Its clones share the objects.
#[derive(Clone, Debug)]
pub struct MemoryStore(Arc<Mutex<Contents>>);

#[derive(Debug)]
struct Contents {
    objects: BTreeMap<String, Object>,
    /// The size of the objects in memory.
    bytes: usize,
    bytes_max: usize,
    directory: PathBuf,
    files_created: u64,
    /// The file for the next object, and the position in it.
    tail: (Weak<OverflowFile>, u64),
}

#[derive(Clone, Debug)]
enum Object {
    Memory(Bytes),
    File(FileRange),
}

#[derive(Clone, Debug)]
struct FileRange {
    file: Arc<OverflowFile>,
    position: u64,
    len: u64,
}

/// Dropping it removes the file, and so blocks.
#[derive(Debug)]
struct OverflowFile {
    path: PathBuf,
}

/// One broker's connection.
#[derive(Clone, Debug)]
struct Link {
    store: MemoryStore,
    cut: Shutdown,
}

#[derive(Debug)]
struct Multipart {
    link: Link,
    name: String,
    parts: Vec<Bytes>,
}

impl MemoryStore {
    /// Keeps up to `bytes_max` in memory. `directory` is created for the rest.
    pub fn new(bytes_max: usize, directory: PathBuf) -> Self {
        let contents = Contents {
            objects: BTreeMap::new(),
            bytes: 0,
            bytes_max,
            directory,
            files_created: 0,
            tail: Default::default(),
        };
        Self(Arc::new(Mutex::new(contents)))
    }

    /// No request gets a response once `cut` is requested.
    pub fn open(&self, cut: Shutdown, clock: Arc<dyn Clock>) -> Result<Arc<Store>, StoreError> {
        let link = Link { store: self.clone(), cut };
        Store::new(&StoreUrl::Memory, Box::new(link), Patience::new(clock))
    }
}

impl Link {
    fn request<T: Send + 'static>(
        &self,
        serve: impl FnOnce(&mut Contents) -> Result<T, StoreError> + Send + 'static,
    ) -> Request<T> {
        let Self { store, cut } = self.clone();
        Box::pin(async move {
            if cut.is_requested() {
                std::future::pending::<()>().await;
            }
            serve(&mut store.0.lock())
        })
    }

    /// Copies the parts, because their buffers may be much larger.
    fn put_parts(&self, name: String, parts: Vec<Bytes>) -> Request<()> {
        let link = self.clone();
        Box::pin(async move {
            let bytes = Bytes::from(parts.concat());
            let range = link.store.0.lock().overflow_range(bytes.len());
            let object = match range {
                None => Object::Memory(bytes),
                Some(range) => blocking(move || range.write(&bytes)).await?,
            };
            let replaced = link.request(|contents| Ok(contents.insert(name, object))).await?;
            discard(Vec::from_iter(replaced)).await
        })
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, StoreError> {
    let result = env::spawn_blocking(work).await.map_err(|_| StoreError::Closed)?;
    result.map_err(|error| StoreError::Unavailable(format!("a temporary file failed: {error}")))
}

async fn discard(mut objects: Vec<Object>) -> Result<(), StoreError> {
    objects.retain(|object| matches!(object, Object::File(_)));
    if objects.is_empty() {
        return Ok(());
    }
    env::spawn_blocking(move || drop(objects)).await.map_err(|_| StoreError::Closed)
}

impl Objects for Link {
    fn put(&self, name: &str, bytes: Bytes) -> Request<()> {
        self.put_parts(name.to_owned(), vec![bytes])
    }

    fn begin_upload(&self, name: &str) -> Request<Box<dyn Upload>> {
        let upload = Multipart { link: self.clone(), name: name.to_owned(), parts: Vec::new() };
        self.request(|_| Ok(Box::new(upload) as Box<dyn Upload>))
    }

    fn get(&self, name: &str, range: Range<u64>) -> Request<Bytes> {
        let name = name.to_owned();
        let found = self.request(move |contents| {
            let missing = || StoreError::NotFound(format!("{name} does not exist"));
            contents.objects.get(&name).cloned().ok_or_else(missing)
        });
        Box::pin(async move {
            let object = found.await?;
            let [start, end] = [range.start, range.end].map(|at| at.min(object.len()) as usize);
            match object {
                Object::Memory(bytes) => Ok(bytes.slice(start..end)),
                Object::File(file) => blocking(move || file.read(start..end)).await,
            }
        })
    }

    fn list(&self, folder: &str) -> Request<Listing> {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        self.request(move |contents| Ok(contents.list(&prefix)))
    }

    fn delete(&self, names: &[String]) -> Request<()> {
        let names = names.to_vec();
        let removed = self.request(move |contents| {
            Ok(names.iter().filter_map(|name| contents.remove(name)).collect())
        });
        Box::pin(async move { discard(removed.await?).await })
    }

    fn remove_unfinished(&self, _: &str) -> Request<()> {
        Box::pin(async { Ok(()) })
    }
}

impl Upload for Multipart {
    fn put_part(&mut self, bytes: Bytes) -> Request<()> {
        self.parts.push(bytes);
        self.link.request(|_| Ok(()))
    }

    fn complete(self: Box<Self>) -> Request<()> {
        self.link.put_parts(self.name, self.parts)
    }

    fn abort(self: Box<Self>) -> Request<()> {
        Box::pin(async { Ok(()) })
    }
}

impl Object {
    fn len(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::File(file) => file.len,
        }
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::File(_) => 0,
        }
    }
}

impl FileRange {
    fn write(self, bytes: &[u8]) -> io::Result<Object> {
        let path = &self.file.path;
        path.parent().map_or(Ok(()), |directory| Disk.create_dir_all(directory))?;
        Disk.open(path, OpenMode::CreateOrKeep)?.write_all_at(bytes, self.position)?;
        Ok(Object::File(self))
    }

    fn read(&self, range: Range<usize>) -> io::Result<Bytes> {
        let mut bytes = vec![0; range.len()];
        let file = Disk.open(&self.file.path, OpenMode::ReadOnly)?;
        let is_whole = file.read_at(&mut bytes, self.position + range.start as u64)? == range.len();
        is_whole.then(|| bytes.into()).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

impl Drop for OverflowFile {
    fn drop(&mut self) {
        // What remains is removed with the cluster's directory.
        let _ = Disk.remove_file(&self.path);
    }
}

impl Contents {
    /// Reserves a part of a file if `len` more bytes do not fit into memory.
    fn overflow_range(&mut self, len: usize) -> Option<FileRange> {
        if self.bytes + len <= self.bytes_max {
            return None;
        }
        let len = len as u64;
        let (tail, end) = &self.tail;
        let shared = (end + len <= FILE_BYTES_MAX).then(|| tail.upgrade()).flatten();
        let range = match shared {
            Some(file) => FileRange { file, position: *end, len },
            None => {
                self.files_created += 1;
                let path = self.directory.join(self.files_created.to_string());
                FileRange { file: Arc::new(OverflowFile { path }), position: 0, len }
            }
        };
        self.tail = (Arc::downgrade(&range.file), range.position + len);
        Some(range)
    }

    /// Returns the object that had this name.
    fn insert(&mut self, name: String, object: Object) -> Option<Object> {
        let replaced = self.remove(&name);
        self.bytes += object.memory_bytes();
        self.objects.insert(name, object);
        replaced
    }

    fn remove(&mut self, name: &str) -> Option<Object> {
        self.objects.remove(name).inspect(|object| self.bytes -= object.memory_bytes())
    }

    fn list(&self, prefix: &str) -> Listing {
        let mut listing = Listing::default();
        for (name, object) in self.objects.range(prefix.to_owned()..) {
            let Some(rest) = name.strip_prefix(prefix) else { break };
            if let Some((child, _)) = rest.split_once('/') {
                listing.folders.push(format!("{prefix}{child}"));
            } else {
                listing.objects.push(name.clone());
                listing.sizes.push(object.len());
            }
        }
        listing.folders.dedup();
        listing
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::SystemClock;
    use highwater_observe::StoreOperation;

    use super::*;

    #[test]
    fn small_objects_share_a_file_until_the_last_is_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let memory = MemoryStore::new(0, directory.path().to_owned());
        let store = memory.open(Shutdown::default(), Arc::new(SystemClock::default())).unwrap();
        let names = Vec::from_iter((0..100).map(|number| format!("object-{number}")));
        names.iter().for_each(|name| store.put(name, name.clone().into()).unwrap());
        let count_files = || Disk.list(directory.path()).unwrap().len();
        assert_eq!(count_files(), 1);
        store.delete(&names[1..99]).unwrap();
        for name in [&names[0], &names[99]] {
            let read = store.start(StoreOperation::Get, store.objects.get(name, 1..100)).wait();
            assert_eq!(read.unwrap(), name[1..]);
        }
        store.delete(&names).unwrap();
        assert_eq!(count_files(), 0);
    }
}
