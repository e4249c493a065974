//! Encrypts the values that are written to a storage engine, and decrypts them when loading.

use super::{DiskUse, Durability, Engine, KvError, Op, Tree, Visit, batches};
use crate::keys::{KeyError, Keys};

/// An engine whose values are encrypted, if encryption keys are configured.
pub(crate) struct Sealed<E> {
    engine: E,
    keys: Keys,
    /// Whether a loaded value was not encrypted with the first (newest) encryption key.
    pub(super) is_outdated: bool,
}

impl From<KeyError> for KvError {
    fn from(error: KeyError) -> Self {
        match error {
            KeyError::Changed => Self::damaged(error.to_string()),
            other => Self::Key(other),
        }
    }
}

impl<E: Engine> Sealed<E> {
    pub(crate) const fn new(engine: E, keys: Keys) -> Self {
        Self {
            engine,
            keys,
            is_outdated: false,
        }
    }

    /// Re-encrypts all values that do not use the first (newest) encryption key, so that older
    /// encryption keys can be removed. The log tree and the state tree must both have been loaded.
    /// Returns whether there were any.
    pub(crate) fn reencrypt(&mut self) -> Result<bool, KvError> {
        if !std::mem::take(&mut self.is_outdated) {
            return Ok(false);
        }
        for tree in [Tree::Log, Tree::State] {
            let (mut old, keys) = (Vec::new(), &self.keys);
            self.engine.load(tree, &mut |key, bytes| {
                if !keys.is_current(bytes) {
                    let value = keys.open(key, bytes)?.into_owned();
                    let key = key.to_vec();
                    old.push((Op::Put { tree, key, value }, bytes.len()));
                }
                Ok(())
            })?;
            for batch in batches(old) {
                self.write(batch, Durability::Synced)?;
            }
        }
        Ok(true)
    }
}

impl<E: Engine> Engine for Sealed<E> {
    fn load(&mut self, tree: Tree, visit: &mut Visit<'_>) -> Result<(), KvError> {
        let (keys, is_outdated) = (&self.keys, &mut self.is_outdated);
        self.engine.load(tree, &mut |key, bytes| {
            *is_outdated |= !keys.is_current(bytes);
            visit(key, &keys.open(key, bytes)?)
        })
    }

    fn write(&mut self, ops: Vec<Op>, durability: Durability) -> Result<(), KvError> {
        let seal = |op| {
            Ok(match op {
                Op::Put { tree, key, value } => {
                    let value = self.keys.seal(&key, value)?;
                    Op::Put { tree, key, value }
                }
                remove @ Op::Remove { .. } => remove,
            })
        };
        let ops = ops.into_iter().map(seal).collect::<Result<_, KvError>>()?;
        self.engine.write(ops, durability)
    }

    fn maintain(&mut self, live_bytes: u64) -> Result<bool, KvError> {
        self.engine.maintain(live_bytes)
    }

    fn disk_use(&self) -> DiskUse {
        self.engine.disk_use()
    }
}
