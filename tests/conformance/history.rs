//! Records a store's write history and checks the recovery invariant: a recovered store reflects a prefix of the
//! writes, and that prefix includes every durable write.

use std::collections::BTreeMap;

use kvsim::disk::Disk;
use kvsim::storage::ReadError;

use crate::driver::Store;

pub type Model = BTreeMap<String, String>;

#[derive(Clone, Debug, Default)]
pub struct History {
    /// All writes that were not rejected, in order. The last write may have failed partway through.
    pub writes: Vec<(String, Option<String>)>,
    /// The number of writes that the engine has reported as durable.
    pub durable: usize,
}

impl History {
    /// Attempts a write. Returns false if the write poisoned the engine. Rejected writes change nothing and are not
    /// recorded.
    pub fn put<D: Disk>(&mut self, store: &mut Store<D>, key: &str, value: Option<String>) -> bool {
        use kvsim::storage::WriteError::{Full, Overloaded, Poisoned, TooLarge};
        let put = store.engine.put(key.as_bytes(), value.as_deref().map(str::as_bytes), &mut store.disk);
        match put {
            Err(Full | Overloaded | TooLarge) => return true,
            Err(Poisoned) => {}
            Ok(position) => assert_eq!(position.0 as usize, self.writes.len() + 1),
        }
        self.writes.push((key.to_string(), value));
        put.is_ok()
    }

    /// Records how many writes the engine reports as durable.
    pub fn observe<D: Disk>(&mut self, store: &Store<D>) {
        let durable = store.engine.durable().0 as usize;
        assert!(
            self.durable <= durable && durable <= self.writes.len(),
            "the durable position is out of range"
        );
        self.durable = durable;
    }

    pub fn after(&self, writes: usize) -> Model {
        let mut model = Model::new();
        for (key, value) in &self.writes[..writes] {
            match value {
                Some(value) => drop(model.insert(key.clone(), value.clone())),
                None => drop(model.remove(key)),
            }
        }
        model
    }

    /// Checks a newly opened store and removes any unrecovered writes from the history.
    pub fn recovered<D: Disk>(&mut self, store: &mut Store<D>) {
        let recovered = store.engine.appended().0 as usize;
        assert!(
            self.durable <= recovered,
            "{} writes were synced, but only {recovered} were recovered",
            self.durable
        );
        assert!(
            recovered <= self.writes.len(),
            "{recovered} writes were recovered, but only {} were issued",
            self.writes.len()
        );
        self.writes.truncate(recovered);
        self.durable = recovered;
        self.check(store);
    }

    /// Checks that every key has the expected value.
    pub fn check<D: Disk>(&self, store: &mut Store<D>) {
        let model = self.after(self.writes.len());
        for (key, _) in &self.writes {
            assert_eq!(store.get(key).as_ref(), model.get(key), "{key}");
        }
        assert_eq!(store.all(), model.into_iter().collect::<Vec<_>>());
    }

    /// Checks that every read either fails or returns the expected value. Returns the number of failed reads.
    pub fn check_damaged<D: Disk>(&self, store: &mut Store<D>) -> usize {
        let model = self.after(self.writes.len());
        let mut failed = 0;
        for (key, _) in &self.writes {
            match store.engine.get(key.as_bytes(), &mut store.disk) {
                Ok(value) => {
                    assert_eq!(value.as_deref(), model.get(key).map(std::string::String::as_bytes), "{key}");
                }
                Err(ReadError { .. }) => failed += 1,
            }
        }
        if store.engine.scan(b"", b"\xff", usize::MAX, &mut store.disk).is_ok() {
            assert_eq!(store.all(), model.into_iter().collect::<Vec<_>>());
        } else {
            failed += 1;
        }
        failed
    }
}
