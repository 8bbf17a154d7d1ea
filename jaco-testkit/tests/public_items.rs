//! Compares the public items of each library, hidden ones included, and the protobuf definitions
//! with the lists in `tests/public`.
//!
//! `JACO_WRITE_DOCS=1` adds new items to a list with a mark, so that growth shows in a diff. A line
//! without the mark is released, and must stay.
//!
//! This test reads names from the source, and does not expand macros. `make test-compat` also
//! checks signatures, fields, variants and generated items.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::workspace_rules::{files, root};

/// The folders of the library crates.
pub(crate) const LIBRARIES: [&str; 9] = [
    "benches",
    "jaco-adapters",
    "jaco-bin",
    "jaco-cli",
    "jaco-client",
    "jaco-core",
    "jaco-daemon",
    "jaco-restic",
    "jaco-testkit",
];

/// Private modules whose items are re-exported with `*`. They are listed as if they were public.
const EXPORTED_BY_GLOB: [&str; 2] = ["manifest/container_spec", "system/linux"];

const UNRELEASED: &str = " (unreleased)";
const KEYWORDS: [&str; 8] = [
    "fn", "struct", "enum", "trait", "type", "mod", "const", "static",
];

#[test]
fn public_items_are_listed_and_released_ones_stay() {
    let problems = LIBRARIES.map(|library| {
        let folder = root().join(library).join("src");
        let mut items = BTreeSet::new();
        read_module(
            tokens_of(&folder.join("lib.rs")),
            &folder,
            Some(""),
            &mut items,
        );

        check_list(library, &items)
    });

    let problems = problems.concat();
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// A new field or call is compatible on the wire, but breaks programs that use the generated
/// structs and traits. Each definition is therefore one item: add a new message or service instead.
#[test]
fn released_messages_and_services_are_frozen() {
    let mut definitions = BTreeSet::new();

    for (path, source) in files(".proto") {
        let file = path.rsplit('/').next().unwrap();
        let lines = source.lines().filter_map(|line| line.split("//").next());
        let mut text = format!("{file}:");

        for word in lines.flat_map(str::split_whitespace) {
            text = format!("{text} {word}");
            let is_top_level = text.matches('{').count() == text.matches('}').count();
            if is_top_level && word.ends_with([';', '}']) {
                definitions.insert(text);
                text = format!("{file}:");
            }
        }
    }

    let problems = check_list("protobuf", &definitions);
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn public_items_are_recognized() {
    let source = "
        #[doc(hidden)] pub mod open { pub const fn make() {} pub(crate) fn local() {} }
        mod closed {
            pub struct Moved<T>(T);
            impl<T: Into<u8>> Moved<T> { pub async fn run() {} fn help() {} }
            impl Clone for Moved<u8> { fn clone(&self) -> Self { Self(0) } }
        }
        pub use closed::{Moved, Moved as Former, inner::{self}};
        pub trait Port { fn call(&self); }
        pub const HOOK: fn() = open::make;
    ";
    let mut items = BTreeSet::new();
    read_module(source.parse().unwrap(), &root(), Some(""), &mut items);

    assert_eq!(
        Vec::from_iter(items).join(" "),
        "Former HOOK Moved Moved::run Port Port::call inner open open::make"
    );
}

/// Returns the differences between `items` and their list.
fn check_list(name: &str, items: &BTreeSet<String>) -> Vec<String> {
    let path = root().join(format!("jaco-testkit/tests/public/{name}.txt"));
    let listed = fs::read_to_string(&path).unwrap();
    let released: BTreeSet<String> = listed
        .lines()
        .filter(|line| !line.ends_with(UNRELEASED))
        .map(str::to_owned)
        .collect();

    let mut problems: Vec<String> = released
        .difference(items)
        .map(|item| format!("{name}: restore the released `{item}`"))
        .collect();

    let mut expected = String::new();
    for item in released.union(items) {
        let mark = if released.contains(item) {
            ""
        } else {
            UNRELEASED
        };
        expected += &format!("{item}{mark}\n");
    }

    if std::env::var_os("JACO_WRITE_DOCS").is_some() {
        fs::write(path, expected).unwrap();
    } else if listed != expected {
        problems.push(format!(
            "{name}.txt is out of date: regenerate it with JACO_WRITE_DOCS=1"
        ));
    }
    problems
}

/// Collects the items of a module, whose submodules are in `folder`.
///
/// `prefix` is `None` for a private module, whose items are listed where they are re-exported. A
/// method is listed as `Type::method`. Moving code between files thus changes no line.
fn read_module(
    source: TokenStream,
    folder: &Path,
    prefix: Option<&str>,
    found: &mut BTreeSet<String>,
) {
    for item in Item::split(source) {
        if let Some(prefix) = prefix.filter(|_| item.is_public()) {
            found.extend(item.names().iter().map(|name| format!("{prefix}{name}")));
        }

        if let Some(name) = item.word_after("mod") {
            let folder = folder.join(&name);
            let files = [folder.with_extension("rs"), folder.join("mod.rs")];
            let file = files.iter().find(|file| file.exists());
            let source = item.body().or_else(|| Some(tokens_of(file?)));

            let is_exported =
                item.is_public() || EXPORTED_BY_GLOB.iter().any(|end| folder.ends_with(end));
            let prefix = prefix
                .filter(|_| is_exported)
                .map(|prefix| format!("{prefix}{name}::"));
            read_module(
                source.unwrap_or_default(),
                &folder,
                prefix.as_deref(),
                found,
            );
        } else {
            found.extend(item.members());
        }
    }
}

fn tokens_of(file: &Path) -> TokenStream {
    fs::read_to_string(file).unwrap().parse().unwrap()
}

/// The tokens of one item, without its attributes.
struct Item(Vec<TokenTree>);

impl Item {
    fn split(source: TokenStream) -> Vec<Self> {
        let tokens = Vec::from_iter(source);
        let is_attribute = |token: &&TokenTree| !matches!(token, TokenTree::Ident(_));

        tokens
            .split_inclusive(|token| is_word(token, ";") || braced(token).is_some())
            .map(|item| Self(item.iter().skip_while(is_attribute).cloned().collect()))
            .collect()
    }

    fn is_public(&self) -> bool {
        matches!(&self.0[..], [first, TokenTree::Ident(_), ..] if is_word(first, "pub"))
    }

    fn word_after(&self, keyword: &str) -> Option<String> {
        self.0.windows(2).find_map(|pair| match pair {
            [first, TokenTree::Ident(name)] if is_word(first, keyword) => Some(name.to_string()),
            _ => None,
        })
    }

    fn body(&self) -> Option<TokenStream> {
        braced(self.0.last()?)
    }

    /// Returns the names that the item defines or imports.
    fn names(&self) -> Vec<String> {
        if self.0.get(1).is_some_and(|token| is_word(token, "use")) {
            return imported_names(&self.0, "");
        }

        Vec::from_iter(KEYWORDS.iter().find_map(|keyword| self.word_after(keyword)))
    }

    /// Returns the members of a public trait, or the public ones of an `impl`.
    fn members(&self) -> Vec<String> {
        let public_trait = self.word_after("trait").filter(|_| self.is_public());
        let Some(owner) = public_trait.clone().or_else(|| self.implemented_type()) else {
            return Vec::new();
        };

        Self::split(self.body().unwrap_or_default())
            .iter()
            .filter(|member| public_trait.is_some() || member.is_public())
            .flat_map(Self::names)
            .map(|name| format!("{owner}::{name}"))
            .collect()
    }

    /// Returns the last name outside of angle brackets in the head of an `impl`.
    fn implemented_type(&self) -> Option<String> {
        self.0.first().filter(|first| is_word(first, "impl"))?;

        let mut depth = 0_usize;
        let mut name = None;
        for token in self.0.iter().take_while(|token| !is_word(token, "where")) {
            match token {
                TokenTree::Ident(word) if depth == 0 => name = Some(word.to_string()),
                _ if is_word(token, "<") => depth += 1,
                _ if is_word(token, ">") => depth = depth.saturating_sub(1),
                _ => {}
            }
        }
        name
    }
}

/// Returns the names that a tree such as `a::{self, b as c}` imports.
fn imported_names(tree: &[TokenTree], parent: &str) -> Vec<String> {
    let mut name = parent.to_owned();

    for token in tree {
        if let Some(branches) = braced(token) {
            return Vec::from_iter(branches)
                .split(|token| is_word(token, ","))
                .filter(|branch| !branch.is_empty())
                .flat_map(|branch| imported_names(branch, &name))
                .collect();
        }
        if ![":", ";", "self"].iter().any(|word| is_word(token, word)) {
            name = token.to_string();
        }
    }
    vec![name]
}

fn braced(token: &TokenTree) -> Option<TokenStream> {
    match token {
        TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => Some(group.stream()),
        _ => None,
    }
}

pub(crate) fn is_word(token: &TokenTree, word: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == word
}
