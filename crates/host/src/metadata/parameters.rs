//! The parameters of `CONFIG SET` that hold for the whole cluster. They override the node's file.

use std::cell::OnceCell;
use std::rc::Rc;

use redis::{ClientHub, is_cluster_parameter, is_tuning_parameter};

use super::local_copy::Pairs;
use super::record::{Record, Settings, Versioned};

pub(crate) struct Parameters {
    record: Record,
    hub: OnceCell<Rc<ClientHub>>,
}

impl Parameters {
    pub(super) const fn new(record: Record) -> Self {
        Self { record, hub: OnceCell::new() }
    }

    /// Sets the parameters in a hub, now and whenever they change.
    pub(crate) fn follow_in(&self, hub: &Rc<ClientHub>) {
        self.hub.get_or_init(|| Rc::clone(hub));
        self.apply_record();
    }

    pub(crate) fn pairs(&self) -> Pairs {
        self.record.copy.pairs()
    }

    /// Sets a parameter of the node's file, by its own name. The error says why it has no effect.
    pub(crate) fn configure(&self, name: &str, value: &str) -> Result<(), String> {
        if let Some((_, set)) = self.record.copy.pairs().iter().find(|(other, _)| other == name) {
            return Err(format!("`CONFIG SET` has set it to `{set}` for the cluster"));
        }
        let hub = self.hub.get().expect("a host follows its hub from the start");
        hub.set(name, value)?;
        let allowed = hub.clients_max();
        if name == "maxclients" && value.parse() != Ok(allowed) {
            Err(format!("`clients_count_max` and the limit of open files allow only {allowed}"))
        } else if is_tuning_parameter(name) {
            Err("it tunes a part of Redis that Starling does not have".into())
        } else {
            Ok(())
        }
    }

    pub(super) async fn reload(&self) -> Result<(), String> {
        if self.record.reload().await? {
            self.apply_record();
        }
        Ok(())
    }

    /// Sets parameters here, and stores those that hold for the cluster. Returns what peers must be
    /// told of the latter, which may be a concurrent value that has won.
    pub(crate) async fn set(&self, pairs: &[(String, String)]) -> Result<Vec<Versioned>, String> {
        let (shared, own): (Pairs, Pairs) =
            pairs.iter().cloned().partition(|(name, _)| is_cluster_parameter(name));
        self.record.set(shared.clone()).await?;
        self.apply(&own);
        self.reload().await?;
        Ok(self.record.announcement_of(&shared))
    }

    /// Sets parameters here. Invalid ones are skipped, since a later release may have written them.
    fn apply(&self, pairs: &[(String, String)]) {
        for (name, value) in pairs {
            self.hub.get().inspect(|hub| drop(hub.set(name, value)));
        }
    }
}

impl Settings for Parameters {
    fn record(&self) -> &Record {
        &self.record
    }

    fn apply_record(&self) {
        self.apply(&self.pairs());
    }
}
