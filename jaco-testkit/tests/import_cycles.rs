//! Checks that there are no import cycles between files, and that the core keeps its layers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// The source folders, each the root of a crate.
const CRATES: [&str; 10] = [
    "jaco-manifest/src",
    "jaco-daemon/src",
    "jaco-client/src",
    "jaco-cli/src",
    "jaco-core/src",
    "jaco-adapters/src",
    "jaco-bin/src",
    "jaco-testkit/src",
    "benches/src",
    "benches/src/bin/jaco-bench",
];

/// The folders of `jaco-core`, lowest first. A file imports only from its own line and those before
/// it, so no two features form a circle.
const LAYERS: [&str; 17] = [
    "backoff json random release secret trace typed_time",
    "cluster",
    "access",
    "placement",
    "images",
    "network",
    "ingress",
    "volumes",
    "node",
    "discovery",
    "scheduler",
    "status",
    "deployments",
    "members",
    "health",
    "log",
    "context embed forecast migration moving ports provision use_cases",
];

/// The path of a module that has its own file. It is empty for the crate root.
type Module = Vec<String>;

/// An imported path and its local name.
struct Import {
    path: Vec<String>,
    name: String,
}

/// The references of one file to other modules.
#[derive(Default)]
struct File {
    uses: Vec<Import>,
    /// All paths that the file uses, inside or outside `use` declarations.
    imports: Vec<Vec<String>>,
}

impl File {
    fn parse(text: &str) -> Self {
        let mut words = Vec::new();
        flatten(text.parse().unwrap(), &mut words);
        let mut file = Self::default();
        let mut reexports = Vec::new();
        let mut named = BTreeSet::new();
        let mut at = 0;
        while at < words.len() {
            let is_use = words[at] == "use" && words[at + 1] != "<";
            if is_use {
                let is_reexport = at > 0 && words[at - 1] == "pub";
                let mut found = Vec::new();
                at += 1;
                use_tree(&words, &mut at, &[], &mut found);
                for import in found {
                    if is_reexport {
                        reexports.push((import.name.clone(), import.path.clone()));
                    } else {
                        file.imports.push(import.path.clone());
                    }
                    file.uses.push(import);
                }
                continue;
            }
            // Neither a method call nor a `mod` line uses an imported name.
            let is_other_name = at > 0 && [".", "mod"].contains(&words[at - 1].as_str());
            let mut path = vec![words[at].clone()];
            while words.get(at + 1).is_some_and(|word| word == "::") && is_name(&words[at + 2]) {
                at += 2;
                path.push(words[at].clone());
            }
            at += 1;
            let names = path.iter().filter(|word| is_name(word) && !is_other_name);
            named.extend(names.cloned());
            if path.len() > 1 {
                file.imports.push(path);
            }
        }
        // A mere re-export does not count as a dependency.
        let used = reexports
            .into_iter()
            .filter(|(name, _)| named.contains(name));
        file.imports.extend(used.map(|(_, path)| path));
        file
    }
}

fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_alphabetic() || first == '_')
}

/// Collects the tokens of a file, without its tests and without `(in path)` visibilities.
fn flatten(tokens: TokenStream, words: &mut Vec<String>) {
    let mut is_test = false;
    for token in tokens {
        match token {
            TokenTree::Group(group) => {
                let text = group.stream().to_string();
                let is_brace = group.delimiter() == Delimiter::Brace;
                is_test |= text.replace(' ', "") == "cfg(test)";
                let is_visibility = words.last().is_some_and(|last| last == "pub") && !is_brace;
                let is_skipped = is_visibility || (is_brace && is_test);
                is_test &= !is_brace;
                if !is_skipped {
                    let is_module = words.iter().nth_back(1).is_some_and(|word| word == "mod");
                    let start = words.len();

                    words.push("{".to_owned());
                    flatten(group.stream(), words);
                    if is_module {
                        leave_inline_module(words, start);
                    }
                    words.push("}".to_owned());
                }
            }
            TokenTree::Punct(punct) => {
                match (punct.as_char(), words.last_mut()) {
                    (':', Some(last)) if last == ":" => *last = "::".to_owned(),
                    (other, _) => words.push(other.to_string()),
                }
                is_test &= punct.as_char() != ';';
            }
            other => words.push(other.to_string()),
        }
    }
}

/// Makes the paths from `start` on relative to the file. In `mod inner { … }`, the first `super` of
/// a path is the file itself.
fn leave_inline_module(words: &mut Vec<String>, start: usize) {
    let body = words.split_off(start);
    let mut rest = &body[..];

    while let [word, following @ ..] = rest {
        let starts_with_super = word == "super" && words.last().is_some_and(|last| last != "::");
        rest = following;

        if !starts_with_super {
            words.push(word.clone());
        } else if following.get(1).is_some_and(|next| next == "super") {
            words.push(word.clone());
            rest = &following[2..];
        } else {
            words.push("self".to_owned());
        }
    }
}

/// Reads `a::{b, c as d}` up to the comma, brace or semicolon after it.
fn use_tree(words: &[String], at: &mut usize, prefix: &[String], found: &mut Vec<Import>) {
    let mut path = prefix.to_vec();
    let mut name = None;
    loop {
        match words[*at].as_str() {
            "{" => {
                *at += 1;
                while words[*at] != "}" {
                    use_tree(words, at, &path, found);
                    *at += usize::from(words[*at] == ",");
                }
                *at += 1;
                return;
            }
            "," | "}" | ";" => break,
            "as" => {
                name = Some(words[*at + 1].clone());
                *at += 1;
            }
            "::" | "self" if !path.is_empty() => {}
            "::" => {}
            word => path.push(word.to_owned()),
        }
        *at += 1;
    }
    let name = name.or_else(|| path.last().cloned()).unwrap_or_default();
    found.push(Import { path, name });
}

/// The files of one crate.
struct Crate(BTreeMap<Module, File>);

impl Crate {
    /// Returns the file that defines `path` as seen from a module, or `None` if it is in another
    /// crate.
    fn definer(&self, from: &Module, path: &[String], depth: usize) -> Option<Module> {
        let (first, mut rest) = path.split_first()?;
        let mut module = from.clone();
        match first.as_str() {
            _ if depth > 12 => return None,
            "crate" => module.clear(),
            "self" => {}
            "super" => {
                module.pop();
                while rest.first().is_some_and(|next| next == "super") {
                    module.pop();
                    rest = &rest[1..];
                }
            }
            _ if self.child(from, first).is_some() => rest = path,
            _ => {
                let uses = &self.0.get(from)?.uses;
                let import = uses
                    .iter()
                    .find(|it| it.name == *first && it.path[0] != *first)?;
                let whole = [&import.path, rest].concat();
                return self.definer(from, &whole, depth + 1);
            }
        }
        while let Some(child) = rest.first().and_then(|next| self.child(&module, next)) {
            module = child;
            rest = &rest[1..];
        }
        let Some(item) = rest.first().filter(|item| *item != "*") else {
            return Some(module);
        };
        let uses = &self.0.get(&module)?.uses;
        let handed_on = uses
            .iter()
            .filter(|import| import.name == *item && import.path != path)
            .find_map(|it| self.definer(&module, &[&it.path, &rest[1..]].concat(), depth + 1));
        Some(handed_on.unwrap_or(module))
    }

    fn child(&self, module: &Module, name: &str) -> Option<Module> {
        let mut child = module.clone();
        child.push(name.to_owned());
        self.0.contains_key(&child).then_some(child)
    }

    /// Returns the imports of each file.
    fn edges(&self) -> BTreeMap<&Module, BTreeSet<Module>> {
        let imported = |(module, file): (&_, &File)| {
            let all = file.imports.iter();
            let definers = all.filter_map(|path| self.definer(module, path, 0));
            definers.filter(|other| other != module).collect()
        };
        let files = self.0.iter();
        files.map(|it| (it.0, imported(it))).collect()
    }

    /// Returns the files that a file names in its paths, even if they only re-export the item. Its
    /// ancestors do not count, because a `mod.rs` passes items between its own files.
    fn named_files(&self, module: &Module) -> Vec<Module> {
        let paths = self.0[module].imports.iter();

        paths
            .filter(|path| {
                let definer = self.definer(module, path, 0);
                definer.is_some_and(|definer| definer.last() != path.last())
            })
            .filter_map(|path| self.definer(module, path.split_last()?.1, 0))
            .filter(|named| !module.starts_with(named))
            .collect()
    }

    /// Returns the shortest cycle through each file that is part of one.
    fn cycles(&self) -> Vec<String> {
        let mut edges = self.edges();
        for (module, imported) in &mut edges {
            imported.extend(self.named_files(module));
        }

        let way_round = |start: &Module| {
            let mut seen = BTreeSet::new();
            let mut ways = VecDeque::from([vec![start.clone()]]);
            while let Some(way) = ways.pop_front() {
                for next in edges.get(way.last()?).into_iter().flatten() {
                    let further = [way.as_slice(), std::slice::from_ref(next)].concat();
                    if next == start {
                        let names = further.iter().map(|module| module.join("::"));
                        return Some(names.collect::<Vec<_>>().join(" -> "));
                    }
                    if seen.insert(next.clone()) {
                        ways.push_back(further);
                    }
                }
            }
            None
        };
        self.0.keys().filter_map(way_round).collect()
    }
}

/// Reads the files below a folder, except those of other crates.
fn read(root: &Path, dir: &Path, files: &mut BTreeMap<Module, File>) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("src/bin") {
            read(root, &path, files);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let name = path.strip_prefix(root).unwrap().with_extension("");
            let parts = name.iter().map(|part| part.to_string_lossy().into_owned());
            let mut module: Module = parts.collect();
            module.pop_if(|last| ["mod", "lib", "main"].contains(&last.as_str()));
            files.insert(module, File::parse(&fs::read_to_string(&path).unwrap()));
        }
    }
}

#[test]
fn files_have_no_import_cycles() {
    let workspace = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut cycles = Vec::new();

    for source in CRATES {
        let root = workspace.join(source);
        let mut files = BTreeMap::new();
        read(&root, &root, &mut files);
        assert!(files.len() > 3, "{source} was read");

        let found = Crate(files).cycles();
        cycles.extend(found.iter().map(|cycle| format!("{source}: {cycle}")));
    }

    assert!(cycles.is_empty(), "{}", cycles.join("\n"));
}

fn layer_of(module: &Module) -> usize {
    let layer = LAYERS
        .iter()
        .position(|line| line.split(' ').any(|name| name == module[0]));

    layer.unwrap_or_else(|| panic!("add {module:?} to LAYERS"))
}

#[test]
fn core_imports_only_from_lower_layers() {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../jaco-core/src");
    let mut files = BTreeMap::new();
    read(&root, &root, &mut files);

    let mut violations = Vec::new();
    for (module, imported) in Crate(files).edges() {
        for other in imported.iter().filter(|other| !other.is_empty()) {
            if !module.is_empty() && layer_of(other) > layer_of(module) {
                violations.push(format!(
                    "{} imports {}",
                    module.join("::"),
                    other.join("::")
                ));
            }
        }
    }

    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

fn parsed(files: &[(&str, &str)]) -> Crate {
    let module = |name: &str| name.split_terminator("::").map(str::to_owned).collect();
    let files = files
        .iter()
        .map(|(name, text)| (module(name), File::parse(text)));

    Crate(files.collect())
}

#[test]
fn cycle_through_a_reexport_is_found() {
    let files = parsed(&[
        ("", "mod keys; mod node;"),
        (
            "keys",
            "mod held; pub use held::Held; use super::node::Node;",
        ),
        ("keys::held", "pub struct Held;"),
        ("node", "use super::keys::Held; pub struct Node(Held);"),
    ]);

    assert_eq!(files.cycles()[0], "keys -> node -> keys");
}

#[test]
fn inline_module_hides_no_cycle() {
    let job = "use super::call::Call; pub struct Job; mod wire { use super::Job; }";
    let files = parsed(&[
        ("", "mod call; mod job;"),
        (
            "call",
            "pub struct Call; mod inner { use super::super::job::Job; }",
        ),
        ("job", job),
    ]);

    assert_eq!(files.cycles()[0], "call -> job -> call");
}

#[test]
fn injected_cycle_is_found() {
    let planted = [
        (
            "",
            "pub mod front; mod pool; mod visit; pub use visit::Visit;",
        ),
        ("front", "use crate::pool::Pool; pub struct Front(Pool);"),
        ("pool", "pub struct Pool { last: crate::Visit }"),
        (
            "visit",
            "use super::front::{self, Front as Door}; pub struct Visit(Door);",
        ),
    ];
    let cycles = parsed(&planted).cycles();
    assert_eq!(cycles.len(), 3, "{cycles:?}");
    assert_eq!(cycles[0], "front -> pool -> visit -> front");

    let mut mended = planted;
    mended[2].1 = "pub struct Pool; #[cfg(test)] mod tests { use crate::front::Front; }";
    assert_eq!(parsed(&mended).cycles(), Vec::<String>::new());
}
