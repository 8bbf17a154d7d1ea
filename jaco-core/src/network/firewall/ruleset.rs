//! An nftables table as data, in the JSON form that `nft -j list` prints.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};

pub use super::expression::TABLE;
use super::expression::{object, sorted};

/// The contents of the table: sets and chains by name, and the rules of each chain in order. Clones
/// share these objects, and so are quick to make and to compare.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ruleset {
    sets: BTreeMap<String, Arc<Value>>,
    pub(super) chains: BTreeMap<String, Arc<Value>>,
    pub(super) rules: BTreeMap<String, Vec<Arc<Value>>>,
}

impl Ruleset {
    pub(super) fn interval_set(&mut self, name: &str, elements: &[Value]) {
        self.set(
            name,
            json!("ipv4_addr"),
            Some(json!(["interval"])),
            elements,
        );
    }

    pub(super) fn set(
        &mut self,
        name: &str,
        kind: Value,
        flags: Option<Value>,
        elements: &[Value],
    ) {
        let mut set = object("name", name);
        set.insert("type".to_owned(), kind);
        if let Some(flags) = flags {
            set.insert("flags".to_owned(), flags);
        }
        if !elements.is_empty() {
            set.insert("elem".to_owned(), sorted(elements.to_vec()));
        }
        self.sets
            .insert(name.to_owned(), Arc::new(Value::Object(set)));
    }

    pub(super) fn chain(&mut self, name: &str, kind: &str, hook: &str, priority: i32) {
        let mut chain = object("name", name);
        chain.insert("type".to_owned(), json!(kind));
        chain.insert("hook".to_owned(), json!(hook));
        chain.insert("prio".to_owned(), json!(priority));
        chain.insert("policy".to_owned(), json!("accept"));
        self.chains
            .insert(name.to_owned(), Arc::new(Value::Object(chain)));
    }

    pub(super) fn rule(
        &mut self,
        chain: &str,
        comment: &str,
        mut matches: Vec<Value>,
        verdict: &str,
    ) {
        matches.push(json!({verdict: null}));
        self.statements(chain, comment, matches);
    }

    /// Appends a rule whose last statement is its action.
    pub(super) fn statements(&mut self, chain: &str, comment: &str, statements: Vec<Value>) {
        let mut rule = object("chain", chain);
        rule.insert("comment".to_owned(), json!(comment));
        rule.insert("expr".to_owned(), Value::Array(statements));
        self.rules
            .entry(chain.to_owned())
            .or_default()
            .push(Arc::new(Value::Object(rule)));
    }

    /// Returns the input for `nft -j -f -` that replaces the entire table in one transaction.
    pub fn replacement(&self) -> Value {
        let (family, name) = TABLE;
        let table = json!({"table": {"family": family, "name": name}});
        let add = |kind: &str, object: &Value| json!({"add": {kind: object}});
        let mut commands = vec![
            json!({"add": table}),
            json!({"delete": table}),
            json!({"add": table}),
        ];
        commands.extend(self.sets.values().map(|set| add("set", set)));
        commands.extend(self.chains.values().map(|chain| add("chain", chain)));
        commands.extend(self.rules.values().flatten().map(|rule| add("rule", rule)));
        json!({"nftables": commands})
    }

    /// Parses the output of `nft -j list table`. Unknown objects are kept, so they show up as
    /// differences.
    pub fn of_listing(listing: &Value) -> Self {
        let mut ruleset = Self::default();
        for entry in listing["nftables"].as_array().into_iter().flatten() {
            let Some((kind, body)) = entry.as_object().and_then(|entry| entry.iter().next()) else {
                continue;
            };
            let mut body = body.as_object().cloned().unwrap_or_default();
            body.remove("handle");
            if let Some(Value::Array(elements)) = body.remove("elem") {
                body.insert("elem".to_owned(), sorted(elements));
            }
            let text = |key: &str| {
                body.get(key)
                    .and_then(Value::as_str)
                    .unwrap_or("")
                    .to_owned()
            };
            let (name, chain) = (text("name"), text("chain"));
            match kind.as_str() {
                "metainfo" | "table" => {}
                "rule" => ruleset
                    .rules
                    .entry(chain)
                    .or_default()
                    .push(Arc::new(Value::Object(body))),
                "chain" => {
                    ruleset.chains.insert(name, Arc::new(Value::Object(body)));
                }
                _ => {
                    ruleset.sets.insert(name, Arc::new(Value::Object(body)));
                }
            }
        }
        ruleset
    }

    /// Describes how `found` differs from this table, one line per object. Missing objects (`-`)
    /// are listed by name, and unexpected ones (`+`) in full.
    pub fn differences(&self, found: &Self) -> Vec<String> {
        if self == found {
            return Vec::new();
        }

        let (ours, theirs) = (self.objects(), found.objects());
        let missing = ours.iter().filter(|object| !theirs.contains(object));
        let extra = theirs.iter().filter(|object| !ours.contains(object));
        let mut differences: Vec<String> = missing.map(|(name, _)| format!("- {name}")).collect();
        differences.extend(extra.map(|(name, body)| format!("+ {name}: {body}")));
        if differences.is_empty() {
            differences.push("~ rules are in a different order".to_owned());
        }
        differences
    }

    /// Returns every object with a human-readable name.
    fn objects(&self) -> Vec<(String, &Arc<Value>)> {
        let sets = self.sets.iter();
        let sets = sets.map(|(name, set)| (format!("set {name}"), set));
        let chains = self.chains.iter();
        let chains = chains.map(|(name, chain)| (format!("chain {name}"), chain));
        let rules = self.rules.iter().flat_map(|(chain, rules)| {
            rules.iter().map(move |rule| {
                let comment = rule["comment"].as_str().unwrap_or("without a comment");
                (format!("rule {chain}/{comment}"), rule)
            })
        });
        sets.chain(chains).chain(rules).collect()
    }
}
