//! The keepers beside the archivers, and in some runs objects that are deleted or damaged.

use std::collections::BTreeMap;

use archive::{Archive, Archiver, Error, Findings, Keeper, LABELS, MemoryBucket};
use fastrand::Rng;

use crate::world::World;

/// Few enough for the objects of a short run.
const MERGED_COUNT: u64 = 16;
/// How many objects a keeper reads in a tick.
const READS_COUNT: usize = 16;

pub(super) struct Keeping {
    rng: Rng,
    /// By the archiver's process, with the findings that are on their way to it.
    keepers: BTreeMap<u64, (Keeper, Option<Findings>)>,
    may_lose: bool,
    pub(super) has_lost: bool,
}

impl Keeping {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed ^ 0x6ee_9e12);
        Self { may_lose: rng.u8(..3) == 0, rng, keepers: BTreeMap::new(), has_lost: false }
    }

    pub(super) fn start(&mut self, process: u64, archive: Archive, archiver: &Archiver) {
        let keeper = Keeper::new(archive, archiver.catalog(), MERGED_COUNT);
        self.keepers.insert(process, (keeper, None));
    }

    /// Lets the keeper of an archiver take some steps.
    pub(super) fn tick(&mut self, process: u64, archiver: &mut Archiver) -> Result<(), Error> {
        let (keeper, findings) = self.keepers.get_mut(&process).expect("it was started");
        if self.rng.u8(..5) == 0 {
            if let Some(findings) = findings.take() {
                return archiver.on_findings(findings);
            }
            if self.has_lost {
                keeper.read_again();
            }
            *findings = Some(keeper.inspect(&archiver.stored_catalog())?);
        }
        (0..READS_COUNT).try_for_each(|_| keeper.read_next().map(drop))?;
        keeper.merge_next().map(drop)
    }

    /// Perhaps deletes or damages an object that restores read.
    pub(super) fn disturb(&mut self, world: &mut World<'_>, bucket: &MemoryBucket) {
        if !self.may_lose || self.rng.u8(..30) > 0 {
            return;
        }
        let mut objects = bucket.objects();
        let has_labels = LABELS.iter().all(|name| objects.get(*name) == objects.get(LABELS[0]));
        let prefixes = ["archive", "base/", "base/", "log/", "log/", "log-merged/"];
        let prefix = prefixes[self.rng.usize(usize::from(!has_labels)..prefixes.len())];
        let mut names: Vec<&String> = objects.keys().filter(|it| it.starts_with(prefix)).collect();
        // Without its last object a log is only shorter, and nothing shows that.
        names.pop_if(|_| prefix == "log/");
        let Some(name) = self.rng.choice(names).cloned() else { return };
        world.trace.log(world.now, "archiver", || format!("loses {name}"));
        self.has_lost = true;
        let mut bytes = objects.remove(&name).expect("it is listed");
        if self.rng.bool() {
            let at = self.rng.usize(..bytes.len());
            bytes[at] = bytes[at].wrapping_add(1);
            objects.insert(name, bytes);
        }
    }
}
