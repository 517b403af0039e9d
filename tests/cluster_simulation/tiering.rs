//! Uploads, retention and compaction, and the deletion of objects that nothing refers to.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::broker::Broker;
use crate::log::{Offset, Record, Segment};
use crate::metadata::{COMPACTED, Image, PLAIN, PartitionId};
use crate::mistakes::Mistake;
use crate::scheduler::{below, pick, sleep};
use crate::wal::Partition;

impl Broker {
    pub async fn tier(self: Rc<Self>) {
        loop {
            sleep(below(self.world.scenario.chore_interval / 3)).await;
            let open = Vec::from_iter(self.state.borrow().open.values().cloned());
            let Some(partition) = pick(&open) else { continue };
            self.upload_sealed(&partition).await;
            match partition.id.0 {
                COMPACTED => drop(self.compact(&partition).await),
                PLAIN.. if !partition.is_released.get() => self.apply_retention(&partition),
                _ => {}
            }
        }
    }

    async fn upload_sealed(&self, partition: &Partition) -> Option<()> {
        let records = partition.log.borrow().between(0, partition.confirmed.get().end).to_vec();
        let end = records.last()?.offset + 1;
        self.world.observe(self.wal, partition, &records);
        let segment = self.upload(partition, records, end).await?;
        partition.log.borrow_mut().add_segment(segment);
        Some(())
    }

    /// Returns `None` if the manifest may no longer change.
    async fn upload(
        &self,
        partition: &Partition,
        records: Vec<Record>,
        end: Offset,
    ) -> Option<Segment> {
        let (name, records) = ((partition.id, below(1 << 40)), Rc::<[Record]>::from(records));
        partition.uploading.set(Some(name.1));
        self.world.store(move |store| store.segments.insert(name, Rc::clone(&records))).await;
        partition.uploading.set(None);
        let may_change = !partition.is_released.get() || Mistake::CompactAfterRelease.is_planted();
        may_change.then_some(Segment { id: name.1, end })
    }

    fn apply_retention(&self, partition: &Rc<Partition>) {
        let start = self.raise_start(partition);
        let mut log = partition.log.borrow_mut();
        let expired = log.manifest.extract_if(.., |it| it.end <= start);
        self.state.borrow_mut().unused.extend(expired.map(|it| (partition.id, it.id)));
    }

    /// Cleans the tiered part in groups of two segments, and drops tombstones at once.
    async fn compact(&self, partition: &Partition) -> Option<()> {
        let (manifest, mut all) = (partition.log.borrow().manifest.clone(), Vec::new());
        for name in manifest.iter().map(|it| (partition.id, it.id)) {
            all.push(self.world.store(move |store| store.segments.get(&name).cloned()).await?);
        }
        let is_kept = |record: &&Record| {
            let newest = all.iter().flat_map(|it| it.iter()).rfind(|it| it.key() == record.key());
            newest == Some(record) && !record.is_tombstone()
        };
        let mut groups = Vec::from_iter(manifest.chunks(2).zip(all.chunks(2)));
        if Mistake::CompactNewestFirst.is_planted() {
            groups.reverse();
        }
        for (old, contents) in groups {
            let kept: Vec<_> = contents.concat().iter().filter(is_kept).copied().collect();
            if contents.len() == 1 && kept.len() == contents[0].len() {
                continue;
            }
            let cleaned = self.upload(partition, kept, old.last()?.end).await?;
            let manifest = &mut partition.log.borrow_mut().manifest;
            let at = manifest.iter().position(|it| *it == old[0])?;
            let replaced = manifest.splice(at..at + old.len(), [cleaned]);
            self.state.borrow_mut().unused.extend(replaced.map(|it| (partition.id, it.id)));
        }
        Some(())
    }

    pub async fn collect_garbage(self: Rc<Self>) {
        loop {
            let (open, old_image) = (self.state.borrow().open.clone(), self.image());
            sleep(below(self.world.scenario.chore_interval * 2)).await;
            self.sweep_segments(&open).await;
            if self.image().live.first() == Some(&self.node) {
                self.sweep_wals(old_image).await;
            }
        }
    }

    /// The listing comes first, so the manifests and the image know every object in it.
    /// The partitions may have been released since their sweep was queued.
    async fn sweep_segments(&self, queued: &BTreeMap<PartitionId, Rc<Partition>>) {
        let names = self.world.store(|store| Vec::from_iter(store.segments.keys().copied())).await;
        let is_orphan = |partition: &Rc<Partition>, id| {
            (!partition.is_released.get() || Mistake::SweepAfterRelease.is_planted())
                && (partition.uploading.get() != Some(id) || Mistake::SweepUploads.is_planted())
                && partition.log.borrow().manifest.iter().all(|it| it.id != id)
        };
        let orphans =
            names.iter().filter(|(it, id)| queued.get(it).is_some_and(|it| is_orphan(it, *id)));
        self.state.borrow_mut().unused.extend(orphans);
        if !Mistake::SweepTopicsWithOldImage.is_planted() {
            self.confirm().await;
        }
        let image = self.image();
        let deleted = names.iter().filter(|(partition, _)| image.partition(*partition).is_none());
        self.state.borrow_mut().unused.extend(deleted);
    }

    /// A key is created before its first object, and a WAL is registered before it acknowledges
    /// anything. So the order of the reads is: objects, keys, metadata.
    async fn sweep_wals(&self, old_image: Rc<Image>) {
        let list = self.world.store(|store| BTreeSet::from_iter(store.wals.keys().map(|it| it.0)));
        let mut wals = list.await;
        let keys = self.world.etcd(|etcd| etcd.wals.clone()).await;
        wals.extend(keys.keys());
        wals.retain(|wal| keys.get(wal).is_none_or(|key| key.is_closed));
        self.confirm().await;
        if !Mistake::SweepWalsWithoutEntry.is_planted()
            && wals.iter().any(|it| !self.image().needs(*it))
        {
            // A registration of one of them may be in flight. Any other entry makes it fail.
            self.change(|_| Some(())).await;
        }
        let image =
            if Mistake::SweepWalsWithOldImage.is_planted() { old_image } else { self.image() };
        wals.retain(|wal| !image.needs(*wal));
        for wal in wals {
            self.world.change_key(wal, |_| None).await;
            self.world.delete_from_wal(self.world.store(move |store| store.list(wal)).await).await;
        }
    }
}
