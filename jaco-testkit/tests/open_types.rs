//! Checks that new public types of every library can grow without breaking their users.
//!
//! A type is open if it is `#[non_exhaustive]` or has a private field. Opening a released type is
//! itself a breaking change, so the types in `released_types.txt` are exempt.

use std::collections::BTreeSet;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use crate::public_items::{LIBRARIES, is_word};
use crate::workspace_rules::{root, walk};

const RELEASED_TYPES: &str = include_str!("released_types.txt");

/// Returns the names of the public structs and enums in `source` that are not open.
fn closed_types(source: TokenStream) -> Vec<String> {
    let tokens: Vec<TokenTree> = source.into_iter().collect();
    let mut closed = Vec::new();

    for (position, token) in tokens.iter().enumerate() {
        if let TokenTree::Group(group) = token {
            closed.extend(closed_types(group.stream()));
        }

        let (before, item) = tokens.split_at(position);
        let [visibility, kind, TokenTree::Ident(name), definition @ ..] = item else {
            continue;
        };
        if !is_word(visibility, "pub") || is_non_exhaustive(before) {
            continue;
        }

        let is_closed_struct = is_word(kind, "struct") && !has_private_field(definition);
        if is_closed_struct || is_word(kind, "enum") {
            closed.push(name.to_string());
        }
    }

    closed
}

/// Checks the attributes at the end of `tokens`.
fn is_non_exhaustive(tokens: &[TokenTree]) -> bool {
    let mut attributes = tokens.rchunks(2).map_while(|pair| match pair {
        [hash, TokenTree::Group(attribute)] if is_word(hash, "#") => Some(attribute.stream()),
        _ => None,
    });

    attributes.any(|attribute| attribute.to_string() == "non_exhaustive")
}

/// Checks the tokens that follow the name of a struct.
fn has_private_field(definition: &[TokenTree]) -> bool {
    let mut item = definition.iter().take_while(|token| !is_word(token, ";"));
    let body = item.find_map(|token| match token {
        TokenTree::Group(group) if group.delimiter() != Delimiter::Bracket => Some(group.stream()),
        _ => None,
    });
    let body: Vec<TokenTree> = body.into_iter().flatten().collect();

    // A comma between angle brackets belongs to the type of a field.
    let mut depth = 0_usize;
    let mut fields = body.split(|token| {
        if is_word(token, "<") {
            depth += 1;
        } else if is_word(token, ">") {
            depth = depth.saturating_sub(1);
        }
        depth == 0 && is_word(token, ",")
    });

    fields.any(|field| !field.is_empty() && !is_public(field))
}

fn is_public(field: &[TokenTree]) -> bool {
    let Some(visibility) = field.iter().position(|token| is_word(token, "pub")) else {
        return false;
    };
    let next = field[visibility + 1].to_string();

    !["(crate)", "(super)", "(in "]
        .iter()
        .any(|restriction| next.starts_with(restriction))
}

#[test]
fn new_public_types_are_open() {
    let released: BTreeSet<&str> = RELEASED_TYPES.lines().collect();
    let mut violations = Vec::new();

    for library in LIBRARIES {
        let mut sources = Vec::new();
        walk(&root().join(library).join("src"), ".rs", &mut sources);
        assert!(!sources.is_empty());

        for (path, source) in &sources {
            for name in closed_types(source.parse().unwrap()) {
                if !released.contains(format!("{library} {name}").as_str()) {
                    violations.push(format!("{path}: {name}"));
                }
            }
        }
    }

    assert!(
        violations.is_empty(),
        "add #[non_exhaustive] or a private field to: {violations:#?}"
    );
}

#[test]
fn closed_types_are_recognized() {
    let source = "
        pub struct Fields { #[serde(default)] pub map: BTreeMap<u8, u8>, pub pair: (u8, u8) }
        pub struct Tuple<T>(pub T, pub (u8, u8));
        pub struct Unit;
        struct Internal { count: u8 }
        pub mod inner { #[derive(Debug)] pub enum Variants { One } }
        #[doc(hidden)] pub struct Hidden { pub count: u8 }

        #[non_exhaustive] #[derive(Debug)] pub enum Marked { One }
        pub struct Private { pub count: u8, sum: u8 }
        pub struct Restricted(pub(crate) u8);
        pub(crate) enum Local { One }
    ";

    assert_eq!(
        closed_types(source.parse().unwrap()),
        ["Fields", "Tuple", "Unit", "Variants", "Hidden"]
    );
}
