//! Builds a tree from parser events, handling aliases, merge keys, duplicate keys and size limits.

use std::collections::{BTreeMap, BTreeSet};

use granit_parser::{Event, Marker, Parser, ScalarStyle, Tag};

use super::{At, Mapping, MergeTag, Scalar, Value, YamlEntry, YamlNode, no_break_space};
use crate::bounds::{MAX_EXPANDED, MAX_VALUE};
use crate::findings::Findings;
use crate::position::FileId;
use crate::size::Size;
use crate::values::error::Span;
use crate::values::notice::Notice;

/// Maximum nesting depth of a document, with aliases expanded.
const MAX_DEPTH: usize = 64;
/// Maximum number of entries in one list or mapping.
const MAX_ENTRIES: usize = 100_000;
/// Mappings up to this size are searched for duplicates by comparing pairs.
const SMALL: usize = 12;

/// Builds the tree of the single document in `text`. Returns `None` after a fatal violation.
/// Others, such as duplicate keys, are recorded and still yield a tree.
pub(crate) fn parse(text: &str, file: FileId, findings: &Findings) -> Option<YamlNode> {
    if text.len() > MAX_EXPANDED {
        let message = format!(
            "the document has {} bytes; at most {MAX_EXPANDED} are allowed",
            text.len()
        );
        findings.invalid_file(file, message);
        return None;
    }
    let mut builder = TreeBuilder {
        text,
        file,
        findings,
        open: Vec::new(),
        anchors: BTreeMap::new(),
        root: None,
    };
    let options = granit_parser::options! {
        emit_comments: false,
        emit_unresolved_aliases: true,
        simple_key_max_lookahead: 64 * 1024,
        flow_nesting_limit: MAX_DEPTH + 1,
        block_nesting_limit: MAX_DEPTH + 1,
    };
    for event in Parser::new_from_str_with_options(text, options) {
        let step = match event {
            Ok((event, span)) => builder.accept(event, &span),
            Err(error) => {
                if let Some(span) = no_break_space::cause_of_error(text, error.marker().line()) {
                    findings.invalid(At { file, span }, "", no_break_space::ADVICE);
                } else {
                    let at = builder.at(error.marker(), error.marker());
                    findings.invalid(at, "", format!("not valid YAML: {}", error.info()));
                }
                None
            }
        };
        step?;
    }
    let start = At {
        file,
        span: Span {
            line: 1,
            column: 1,
            start: 0,
            end: 0,
        },
    };
    Some(builder.root.unwrap_or_else(|| YamlNode::null(start)))
}

/// A collection that has been started but not finished.
struct Open {
    kind: OpenKind,
    at: At,
    merge: MergeTag,
    anchor: usize,
    /// The greatest depth of the nodes inside it so far.
    height: usize,
}

enum OpenKind {
    Sequence(Vec<YamlNode>),
    Mapping {
        entries: Vec<YamlEntry>,
        key: Option<PendingKey>,
        merges: Vec<YamlNode>,
    },
}

struct PendingKey {
    text: String,
    at: At,
    /// True for an unquoted `<<`, whose value is merged into the mapping.
    is_merge: bool,
}

/// A finished anchored node.
struct Anchored {
    node: YamlNode,
    size: Size,
    height: usize,
}

struct TreeBuilder<'a> {
    text: &'a str,
    file: FileId,
    findings: &'a Findings,
    open: Vec<Open>,
    anchors: BTreeMap<usize, Anchored>,
    root: Option<YamlNode>,
}

impl TreeBuilder<'_> {
    /// Handles one parser event. Returns `None` to stop building.
    fn accept(&mut self, event: Event<'_>, span: &granit_parser::Span) -> Option<()> {
        let at = self.at(&span.start, &span.end);
        match event {
            Event::Scalar {
                value: text,
                style,
                anchor_id,
                tag,
                ..
            } => {
                let merge = self.merge_tag(tag.as_deref(), at);
                let is_text = tag.is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
                let quoted = !matches!(style, ScalarStyle::Plain { .. }) || is_text;
                if text.len() > MAX_VALUE {
                    let message = format!("the value is longer than {MAX_VALUE} bytes");
                    self.findings.stop(at, self.path(), message);
                }
                self.findings.charge_budget(Size::of_text(&text), at)?;
                let text = self.scalar_text(&text, style, at).to_owned();
                let mut node = YamlNode::new(Value::Scalar(Scalar { text, quoted }), at);
                node.merge = merge;
                self.close(node, anchor_id, 1)
            }
            Event::SequenceStart { anchor_id, tag, .. } => self.start(
                OpenKind::Sequence(Vec::new()),
                anchor_id,
                tag.as_deref(),
                at,
            ),
            Event::MappingStart { anchor_id, tag, .. } => {
                let kind = OpenKind::Mapping {
                    entries: Vec::new(),
                    key: None,
                    merges: Vec::new(),
                };
                self.start(kind, anchor_id, tag.as_deref(), at)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.finish(),
            Event::Alias { anchor_id, .. } => self.alias(anchor_id, at),
            // The name is left out, because it may be a password that starts with `*`.
            Event::UnresolvedAlias { .. } => {
                let message = "this alias has no anchor before it; quote it if it is text";
                self.findings.invalid(at, self.path(), message);
                self.findings.charge_budget(Size::items(1), at)?;
                self.close(YamlNode::new(Value::Unknown, at), 0, 1)
            }
            Event::DocumentStart { .. } if self.root.is_some() => {
                let message = "the file contains more than one YAML document; keep one";
                self.findings.invalid(at, "", message);
                None
            }
            _ => Some(()),
        }
    }

    /// Removes the line break that the parser adds to a block scalar at the very end of a file.
    fn scalar_text<'t>(&self, text: &'t str, style: ScalarStyle, at: At) -> &'t str {
        let is_block = matches!(
            style,
            ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. }
        );
        let has_no_break = is_block
            && usize::try_from(at.span.end) == Ok(self.text.len())
            && !self.text.trim_end_matches(' ').ends_with(['\n', '\r']);
        text.strip_suffix('\n')
            .filter(|_| has_no_break)
            .unwrap_or(text)
    }

    fn start(&mut self, kind: OpenKind, anchor: usize, tag: Option<&Tag>, at: At) -> Option<()> {
        if self.open.len() >= MAX_DEPTH {
            return self.too_deep(at);
        }
        self.findings.charge_budget(Size::items(1), at)?;
        let merge = self.merge_tag(tag, at);
        self.open.push(Open {
            kind,
            at,
            merge,
            anchor,
            height: 1,
        });
        Some(())
    }

    fn finish(&mut self) -> Option<()> {
        let open = self.open.pop()?;
        let value = match open.kind {
            OpenKind::Sequence(mut items) => {
                items.shrink_to_fit();
                Value::Sequence(items)
            }
            OpenKind::Mapping {
                entries, merges, ..
            } => Value::Mapping(self.mapping(entries, merges)),
        };
        let mut node = YamlNode::new(value, open.at);
        node.merge = open.merge;
        self.close(node, open.anchor, open.height)
    }

    /// Builds a mapping from its unique keys, then adds the keys from `<<` that it does not set
    /// itself.
    fn mapping(&self, entries: Vec<YamlEntry>, merges: Vec<YamlNode>) -> Mapping {
        let mut entries = self.without_duplicates(entries);
        if !merges.is_empty() {
            let mut present: BTreeSet<String> = entries.iter().map(|e| e.key.clone()).collect();
            for merged in merges {
                self.merge(&mut entries, &mut present, merged, true);
            }
        }
        entries.shrink_to_fit();
        Mapping { entries }
    }

    fn merge(
        &self,
        into: &mut Vec<YamlEntry>,
        present: &mut BTreeSet<String>,
        from: YamlNode,
        list: bool,
    ) {
        match from.value {
            Value::Mapping(source) => {
                let size = source.entries.iter().map(|it| Size::of_text(&it.key));
                if self.findings.charge_budget(size.sum(), from.at).is_none() {
                    return;
                }
                for entry in source.entries {
                    if present.insert(entry.key.clone()) {
                        into.push(entry);
                    }
                }
            }
            // Only absent keys are added, so earlier mappings in the list win, as YAML requires.
            Value::Sequence(items) if list => {
                for item in items {
                    self.merge(into, present, item, false);
                }
            }
            // This is an unresolved alias, which has already been reported.
            Value::Unknown => {}
            _ if self.findings.is_stopped() => {}
            _ => {
                let message = format!("`<<` needs a mapping, found {}", from.kind());
                self.findings.invalid(from.at, self.path_to("<<"), message);
            }
        }
    }

    fn without_duplicates(&self, mut entries: Vec<YamlEntry>) -> Vec<YamlEntry> {
        let mut duplicate = vec![false; entries.len()];
        if entries.len() <= SMALL {
            for (index, entry) in entries.iter().enumerate() {
                duplicate[index] = entries[..index].iter().any(|prior| prior.key == entry.key);
            }
        } else {
            let mut seen = BTreeSet::new();
            for (index, entry) in entries.iter().enumerate() {
                duplicate[index] = !seen.insert(entry.key.as_str());
            }
        }
        for (entry, _) in entries
            .iter()
            .zip(&duplicate)
            .filter(|(_, duplicate)| **duplicate && !self.findings.is_stopped())
        {
            let message = format!("key {:?} appears twice in one mapping", entry.key);
            let path = self.path_to(&entry.key);
            self.findings.invalid(entry.key_at, path, message);
        }
        let mut keep = duplicate.into_iter();
        entries.retain(|_| !keep.next().unwrap_or(false));
        entries
    }

    /// Completes a node: stores it if it is anchored, and adds it to its parent.
    fn close(&mut self, node: YamlNode, anchor: usize, height: usize) -> Option<()> {
        if anchor != 0 {
            let size = node.size();
            self.findings.charge_budget(size, node.at)?;
            let node = node.clone();
            self.anchors.insert(anchor, Anchored { node, size, height });
        }
        let Some(parent) = self.open.last_mut() else {
            self.root = Some(node);
            return Some(());
        };
        parent.height = parent.height.max(height + 1);
        let count = match &parent.kind {
            OpenKind::Sequence(items) => items.len(),
            OpenKind::Mapping { entries, .. } => entries.len(),
        };
        if count >= MAX_ENTRIES {
            let message = format!("the list or mapping has more than {MAX_ENTRIES} entries");
            self.findings.stop(parent.at, "", message);
            return None;
        }
        match &mut parent.kind {
            OpenKind::Sequence(items) => items.push(node),
            OpenKind::Mapping {
                entries,
                key,
                merges,
            } => match key.take() {
                None => *key = Some(pending_key(node, self.findings)),
                Some(pending) if pending.is_merge => merges.push(node),
                Some(pending) => entries.push(YamlEntry {
                    key: pending.text,
                    key_at: pending.at,
                    value: with_lower_case_boolean(node),
                }),
            },
        }
        Some(())
    }

    fn alias(&mut self, anchor: usize, at: At) -> Option<()> {
        let Some(anchored) = self.anchors.get(&anchor) else {
            let message = "alias refers to its own anchor";
            self.findings.invalid(at, self.path(), message);
            return None;
        };
        let (node, size, height) = (&anchored.node, anchored.size, anchored.height);
        self.findings.charge_budget(size, at)?;
        if self.open.len() + height > MAX_DEPTH {
            return self.too_deep(at);
        }
        let node = node.clone();
        self.close(node, 0, height)
    }

    fn too_deep(&self, at: At) -> Option<()> {
        let message = format!("the document nests deeper than {MAX_DEPTH} levels");
        self.findings.invalid(at, "", message);
        None
    }

    fn merge_tag(&self, tag: Option<&Tag>, at: At) -> MergeTag {
        match tag {
            None => MergeTag::None,
            Some(tag) if tag.is_yaml_core_schema() => MergeTag::None,
            Some(tag) => match (tag.original_handle(), tag.suffix()) {
                // yq writes `!!merge <<: *base`.
                ("!!", "merge") => MergeTag::None,
                ("!", "reset") => MergeTag::Reset,
                ("!", "override") => MergeTag::Override,
                // The non-specific tag `!` only marks the scalar as text.
                ("!", "") | ("", "!") => MergeTag::None,
                _ => {
                    let message =
                        "unknown tag; write !reset or !override, or quote it if it is text";
                    self.findings.invalid(at, self.path(), message);
                    MergeTag::None
                }
            },
        }
    }

    /// Returns the key path of the node being built.
    fn path(&self) -> String {
        let mut path = String::new();
        for open in &self.open {
            match &open.kind {
                OpenKind::Sequence(items) => path.push_str(&format!("[{}]", items.len())),
                OpenKind::Mapping { key: None, .. } => {}
                OpenKind::Mapping { key: Some(key), .. } => {
                    path.push_str(if path.is_empty() { "" } else { "." });
                    path.extend(key.text.chars().take(128));
                }
            }
        }
        path
    }

    fn path_to(&self, key: &str) -> String {
        match self.path() {
            root if root.is_empty() => key.to_owned(),
            parent => format!("{parent}.{key}"),
        }
    }

    fn at(&self, start: &Marker, end: &Marker) -> At {
        let offset = |marker: &Marker| {
            let bytes = marker.byte_offset().unwrap_or(marker.index());
            u32::try_from(bytes.min(self.text.len())).unwrap_or(u32::MAX)
        };
        let number = |value: usize| u32::try_from(value).unwrap_or(u32::MAX);
        At {
            file: self.file,
            span: Span {
                line: number(start.line()),
                column: number(start.col() + 1),
                start: offset(start),
                end: offset(end).max(offset(start)),
            },
        }
    }
}

/// Lower-cases booleans, because docker compose passes `DEBUG: True` on as `true`.
fn with_lower_case_boolean(mut node: YamlNode) -> YamlNode {
    if let Value::Scalar(scalar) = &mut node.value
        && !scalar.quoted
        && matches!(&*scalar.text, "True" | "TRUE" | "False" | "FALSE")
    {
        scalar.text.make_ascii_lowercase();
    }
    node
}

fn pending_key(node: YamlNode, findings: &Findings) -> PendingKey {
    let at = node.at;
    if node
        .as_text()
        .is_some_and(|key| key.starts_with(no_break_space::NO_BREAK_SPACE))
    {
        let message = Notice::NoBreakSpace;
        findings.notice(at, "", &message);
    }

    match node.value {
        Value::Scalar(scalar) => PendingKey {
            is_merge: !scalar.quoted && scalar.text == "<<",
            text: scalar.text,
            at,
        },
        _ => {
            findings.invalid(at, "", "a mapping key must be a scalar");
            PendingKey {
                text: String::new(),
                at,
                is_merge: false,
            }
        }
    }
}
