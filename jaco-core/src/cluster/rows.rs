//! Compares two states row by row, and applies the differences to another copy of the first.
//!
//! A row is addressed by a path of field names and keys. Each stored struct lists its fields with
//! `rows!`, and does not compile while one is missing:
//!
//! | list | the field is | a change replaces |
//! |---|---|---|
//! | `values` | anything | the field |
//! | `tables` | an `OrdMap` | one entry |
//! | `nested` | a struct with rows, or an `OrdMap` of such | one of its rows |
//!
//! A replica that starts to run is thus one small change, with the path
//! `["deployments", "shop", "replicas", "shop-web-1", "observed"]`.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Error, Value, json};

/// The change of one row.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RowChange {
    Put(Vec<Value>, Box<RawValue>),
    Delete(Vec<Value>),
}

/// The changes found so far, and the path of the row that is being compared.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) found: Vec<RowChange>,
    path: Vec<Value>,
}

/// A value that consists of rows.
pub(crate) trait Rows {
    /// Adds the changes that turn `old` into this value.
    fn diff(&self, old: &Self, changes: &mut Changes);

    /// Replaces the row at a path below this value, or deletes it if `json` is `None`.
    fn set(&mut self, path: &[Value], json: Option<&str>) -> Result<(), Error>;
}

/// A value that is stored as JSON.
pub(crate) trait Row: Clone + PartialEq + Serialize + DeserializeOwned {}

impl<T: Clone + PartialEq + Serialize + DeserializeOwned> Row for T {}

macro_rules! rows {
    ($type:ident {
        $(values: [$($value:ident),*] $(,)?)?
        $(tables: [$($table:ident),*] $(,)?)?
        $(nested: [$($nested:ident),*] $(,)?)?
    }) => {
        const _: () = {
            use $crate::cluster::rows::*;

            impl Rows for $type {
                fn diff(&self, old: &Self, changes: &mut Changes) {
                    let Self { $($($value,)*)? $($($table,)*)? $($($nested,)*)? } = self;

                    $($(if *$value != old.$value {
                        changes.put(stringify!($value), $value);
                    })*)?
                    $($(if !$table.ptr_eq(&old.$table) {
                        changes.below(stringify!($table), |changes| {
                            changes.of_table($table, &old.$table, |changes, key, new, _| {
                                changes.put(key, new);
                            });
                        });
                    })*)?
                    $($(changes.below(stringify!($nested), |changes| {
                        Rows::diff($nested, &old.$nested, changes);
                    });)*)?
                }

                fn set(
                    &mut self,
                    path: &[serde_json::Value],
                    json: Option<&str>,
                ) -> Result<(), serde_json::Error> {
                    let (field, rest) = path.split_first().ok_or_else(unknown_row)?;

                    match (field.as_str(), rest, json) {
                        $($((Some(stringify!($value)), [], Some(json)) => {
                            serde_json::from_str(json).map(|value| self.$value = value)
                        })*)?
                        $($((Some(stringify!($table)), [key], _) => {
                            set_entry(&mut self.$table, key, json)
                        })*)?
                        $($((Some(stringify!($nested)), ..) => self.$nested.set(rest, json),)*)?
                        _ => Err(unknown_row()),
                    }
                }
            }
        };
    };
}

pub(crate) use rows;

impl Changes {
    pub(crate) fn put(&mut self, name: impl Serialize, value: &impl Serialize) {
        let json = to_raw_value(value).expect("the state is plain data with text keys");
        self.found.push(RowChange::Put(self.path_of(name), json));
    }

    pub(crate) fn below(&mut self, name: impl Serialize, compare: impl FnOnce(&mut Self)) {
        self.path.push(json!(name));
        compare(self);
        self.path.pop();
    }

    /// Adds the new and the deleted entries of a table, and passes the changed ones to `update`.
    pub(crate) fn of_table<K: Row + Ord, V: Row>(
        &mut self,
        new: &OrdMap<K, V>,
        old: &OrdMap<K, V>,
        update: impl Fn(&mut Self, &K, &V, &V),
    ) {
        for item in old.diff(new) {
            match item {
                DiffItem::Add(key, value) => self.put(key, value),
                DiffItem::Update { old, new } => update(self, new.0, new.1, old.1),
                DiffItem::Remove(key, _) => self.found.push(RowChange::Delete(self.path_of(key))),
            }
        }
    }

    fn path_of(&self, name: impl Serialize) -> Vec<Value> {
        self.path.iter().cloned().chain([json!(name)]).collect()
    }
}

impl<K: Row + Ord, V: Row + Rows> Rows for OrdMap<K, Arc<V>> {
    fn diff(&self, old: &Self, changes: &mut Changes) {
        changes.of_table(self, old, |changes, key, new, old| {
            changes.below(key, |changes| new.diff(old, changes));
        });
    }

    fn set(&mut self, path: &[Value], json: Option<&str>) -> Result<(), Error> {
        match path.split_first().ok_or_else(unknown_row)? {
            (key, []) => set_entry(self, key, json),
            (key, rest) => {
                let entry = self
                    .get_mut(&K::deserialize(key)?)
                    .ok_or_else(unknown_row)?;
                Arc::make_mut(entry).set(rest, json)
            }
        }
    }
}

pub(crate) fn set_entry<K: Row + Ord, V: Row>(
    table: &mut OrdMap<K, V>,
    key: &Value,
    json: Option<&str>,
) -> Result<(), Error> {
    let key = K::deserialize(key)?;

    match json {
        Some(json) => table.insert(key, serde_json::from_str(json)?),
        None => table.remove(&key),
    };
    Ok(())
}

pub(crate) fn unknown_row() -> Error {
    Error::custom("the state has no such row")
}
