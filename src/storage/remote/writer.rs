//! Uploads an object of any size with bounded memory: one part is filled while one is sent.

use std::sync::Arc;

use highwater_env::BytePermit;
use highwater_observe::StoreOperation;

use super::objects::{StoreError, Upload};
use super::store::{Pending, Store};

/// Above S3's minimum of 5 MiB. All parts but the last have this size, as some stores require.
pub(super) const PART_BYTES: usize = 8 << 20;
/// The most memory of one writer.
pub(super) const MEMORY_BYTES: usize = 2 * PART_BYTES;

/// An upload in progress. Its methods block. Dropping it aborts the upload.
#[derive(Debug)]
pub struct ObjectWriter {
    store: Arc<Store>,
    name: String,
    buffer: Vec<u8>,
    pub(super) len: u64,
    /// `None` while the object fits in one request.
    upload: Option<Box<dyn Upload>>,
    in_flight: Option<Pending<()>>,
    memory: BytePermit,
}

impl ObjectWriter {
    pub fn new(store: Arc<Store>, name: String, memory: BytePermit) -> Self {
        Self { store, name, buffer: Vec::new(), len: 0, upload: None, in_flight: None, memory }
    }

    pub fn write(&mut self, mut bytes: &[u8]) -> Result<(), StoreError> {
        self.len += bytes.len() as u64;
        self.memory.resize(self.len.min(MEMORY_BYTES as u64) as usize);
        while !bytes.is_empty() {
            if self.buffer.len() == PART_BYTES {
                self.send_part()?;
            }
            // Pages that are never written take no memory.
            self.buffer.reserve_exact(PART_BYTES - self.buffer.len());
            let (fitting, rest) = bytes.split_at(bytes.len().min(PART_BYTES - self.buffer.len()));
            self.buffer.extend_from_slice(fitting);
            bytes = rest;
        }
        Ok(())
    }

    /// Makes the object visible. After an error it may or may not exist, and may appear later.
    pub fn finish(mut self) -> Result<(), StoreError> {
        if self.upload.is_some() {
            self.send_part()?;
            self.wait_for_part()?;
        }
        match self.upload.take() {
            Some(upload) => self.store.start(StoreOperation::Put, upload.complete()).wait()?,
            None => self.store.put(&self.name, std::mem::take(&mut self.buffer).into())?,
        }
        self.store.metrics.uploaded_bytes.add(self.len);
        Ok(())
    }

    fn send_part(&mut self) -> Result<(), StoreError> {
        self.wait_for_part()?;
        let upload = match &mut self.upload {
            Some(upload) => upload,
            none => {
                let request = self.store.objects.begin_upload(&self.name);
                none.insert(self.store.start(StoreOperation::Put, request).wait()?)
            }
        };
        let part = upload.put_part(std::mem::take(&mut self.buffer).into());
        self.in_flight = Some(self.store.start(StoreOperation::Put, part));
        Ok(())
    }

    fn wait_for_part(&mut self) -> Result<(), StoreError> {
        self.in_flight.take().map_or(Ok(()), Pending::wait)
    }
}

impl Drop for ObjectWriter {
    fn drop(&mut self) {
        if let Some(upload) = self.upload.take() {
            // If this fails, the bucket's lifecycle rule removes the parts.
            drop(self.store.runtime.spawn(upload.abort()));
        }
    }
}
