//! Binds that are stored in packs, and not as a list of files.

use std::collections::{BTreeMap, BTreeSet};

use jaco_core::manifest::bounds::{self, MAX_PACKED_FILES};
use jaco_core::manifest::bundle::take_bytes;
use jaco_core::manifest::packed_tree::{DamagedPack, UnpackedTree, Unpacker};
use jaco_core::manifest::parse;
use jaco_core::manifest::spec::{DeploymentSpec, FileTree, MountSource, PackedTree};

use crate::support::{JACO, Project, service};

fn settings() -> String {
    format!("{JACO}services: [{{name: web, binds: {{./site: config}}}}]\n")
}

fn compose() -> String {
    service("volumes: ['./site:/site:ro']")
}

fn site(files: usize) -> Project {
    (0..files).fold(Project::default(), |project, number| {
        project.file(
            &format!("site/{}/{number}", number % 7),
            &number.to_string(),
        )
    })
}

fn tree(spec: &DeploymentSpec) -> &FileTree {
    match &spec.services["web"].container.mounts[0].source {
        MountSource::Files(tree) => tree,
        other => panic!("{other:?}"),
    }
}

/// Returns the mode and the bytes of each file, as a node finds them.
fn unpacked(spec: &DeploymentSpec) -> BTreeMap<String, (u32, Vec<u8>)> {
    let packed = tree(spec).packed().unwrap();
    let packs = packed.packs.iter();
    let UnpackedTree { files, contents } = unpack(
        packed,
        packs.map(|hash| spec.contents[hash].bytes().unwrap()),
    )
    .unwrap();

    let bytes = |key: &String| contents[key].bytes().unwrap().to_vec();
    files
        .iter()
        .map(|file| (file.path.clone(), (file.mode, bytes(&file.content))))
        .collect()
}

fn unpack<'a>(
    tree: &PackedTree,
    packs: impl IntoIterator<Item = &'a [u8]>,
) -> Result<UnpackedTree, DamagedPack> {
    let mut unpacker = Unpacker::new(tree);
    for pack in packs {
        unpacker.add(pack)?;
    }
    unpacker.finish()
}

#[test]
fn folder_of_the_largest_size_is_one_entry() {
    let resolved = site(MAX_PACKED_FILES).resolve(&settings(), &compose());
    let (mut bundle, spec) = (resolved.bundle.unwrap(), resolved.spec.unwrap());

    assert_eq!(unpacked(&spec).len(), MAX_PACKED_FILES);
    assert!(!tree(&spec).is_file());
    bounds::check(&spec).unwrap();

    take_bytes(&mut bundle.contents);
    assert_eq!(parse(&bundle).unwrap(), spec);
    assert!(serde_json::to_vec(&bundle).unwrap().len() < 50_000);
}

#[test]
fn folder_beyond_the_limit_is_rejected() {
    let error = site(MAX_PACKED_FILES + 1).refused(&settings(), &compose());

    assert!(
        error.contains("50001 files, over the limit of 50000"),
        "{error}"
    );
}

#[test]
fn small_folder_keeps_its_list() {
    let spec = site(3_000).spec(&settings(), &compose());

    assert_eq!(
        (tree(&spec).files.len(), tree(&spec).packed()),
        (3_000, None)
    );
}

#[test]
fn edit_changes_only_the_packs_around_it() {
    let before = site(4_000).spec(&settings(), &compose());
    let edited = site(4_000).file("site/1/1", "edited").file_with_mode(
        "site/1/10 \n\"new\"",
        0o755,
        Vec::new(),
    );
    let after = edited.spec(&settings(), &compose());

    let new: BTreeSet<_> = &after.packs() - &before.packs();
    assert!(before.packs().len() > 8 && new.len() <= 2, "{}", new.len());
    assert_ne!(
        before.services["web"].spec_hash,
        after.services["web"].spec_hash
    );

    let files = unpacked(&after);
    assert_eq!(files["1/1"].1, b"edited");
    assert_eq!(files["1/10 \n\"new\""], (0o755, Vec::new()));
    assert_eq!(files["2/3999"].1, b"3999");
}

#[test]
fn large_file_is_copied_only_if_nothing_can_write_it() {
    let bytes = Vec::from_iter((0..17 << 20).map(|at: u32| (at % 251) as u8));
    let project = Project::default().file_with_mode("geo.db", 0o644, bytes.clone());

    let spec = project.spec(JACO, &service("volumes: ['./geo.db:/geo.db:ro']"));
    assert!(tree(&spec).is_file());
    assert!(unpacked(&spec)[""].1 == bytes);

    for mounts in ["'./geo.db:/a'", "'./geo.db:/a:ro', './geo.db:/b'"] {
        let error = project.refused(JACO, &service(&format!("volumes: [{mounts}]")));
        assert!(
            error.contains("over the limit of 16 MiB; add `:ro`"),
            "{error}"
        );
    }
}

#[test]
fn pack_that_contradicts_its_tree_is_rejected() {
    let tree = PackedTree {
        files: 1,
        bytes: 2,
        ..PackedTree::default()
    };
    let part = |path: &str, size: usize| format!(r#"{{"path":"{path}","mode":0,"size":{size}}}"#);
    let is_read = |parts: &[String], bytes: &str| {
        let pack = format!("[{}]\n{bytes}", parts.join(","));
        unpack(&tree, [pack.as_bytes()]).is_ok()
    };

    assert!(is_read(&[part("a", 2)], "ab"));
    assert!(!is_read(&[part("../a", 2)], "ab"));
    assert!(!is_read(&[part("a", 3)], "ab"));
    assert!(!is_read(&[part("a", 3)], "abc"));
    assert!(!is_read(&[part("a", 1)], "a"));
    assert!(!is_read(&[part("a", 1), part("b", 1)], "ab"));
    assert!(unpack(&tree, [&b"no list"[..]]).is_err());
}

#[test]
fn rotated_env_file_in_a_pack_does_not_go_back() {
    let bundle = |file: &str, text: &str| {
        let project = site(5_000).file("site/.env", "KEY=leaked").file(file, text);
        let bundle = project.resolve(&settings(), &compose()).bundle.unwrap();
        assert!(
            bundle
                .files
                .values()
                .flatten()
                .all(|file| file.packed.is_some())
        );
        bundle
    };
    let mut old = bundle("site/.env.example", "KEY=");

    old.keep_values_of(&bundle("site/.env.example", "OTHER="))
        .unwrap();
    let refused = old
        .keep_values_of(&bundle("site/.env", "KEY=rotated"))
        .unwrap_err();
    assert!(
        refused
            .message
            .contains("site/.env: that file is part of a large bind"),
        "{refused}"
    );
}
