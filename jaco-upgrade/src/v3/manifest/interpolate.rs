use std::collections::BTreeMap;

pub(crate) type OverriddenDefaults = BTreeMap<String, bool>;
