//! The copies of data that previews and rehearsals get.

use jaco_core::deployments::previews::{scrub_sources, scrubs};
use jaco_core::manifest::{Bundle, parse};

use super::*;
use crate::support::copies::transfer;

#[test]
fn preview_gets_no_volume_that_scrub_sees_in_part() {
    let part = "{type: volume, source: db, target: /db/new, volume: {subpath: v17}}";

    for (others, is_refused) in [("", true), (", 'db:/db'", true), (", 'db:/all'", false)] {
        let bundle = Bundle {
            jaco: format!("{JACO}{WITH_DATA}"),
            compose: COMPOSE.replace("'db:/db'", &format!("{part}{others}")),
            ..Bundle::default()
        };
        let report = Project::default().refused(&bundle.jaco, &bundle.compose);
        assert_eq!(report.contains("only a part"), is_refused, "{report}");

        // An earlier version stores the rule, while one preview waits for its data.
        let (mut cluster, node) = with_store(WITH_DATA, COMPOSE);
        back_up(&mut cluster, &node);
        up(&mut cluster, "pr-1").unwrap();
        let (_, transfer) = transfer(&cluster).unwrap();
        cluster.deploy(parse(&bundle).unwrap()).unwrap();

        assert_eq!(scrubs(&cluster.state, &transfer).is_err(), is_refused);
        assert_eq!(up(&mut cluster, "pr-2").is_err(), is_refused);
    }
}

#[test]
fn rehearsal_names_what_it_cannot_reproduce() {
    let with_volume = |key: &str, settings: &str| {
        format!(
            "services: {{db: {{image: db, volumes: ['{key}:/db']}}}}\n\
             volumes: {{{key}: {settings}}}\n"
        )
    };
    let (mut cluster, node) = with_store(WITH_DATA, COMPOSE);
    back_up(&mut cluster, &node);
    let rehearse = |compose: &str| {
        let resolved = Project::default().resolve(JACO, compose);
        let mut spec = resolved.spec.unwrap();
        spec.name = "shop.rehearsal-1".into();

        let mut bundle = resolved.bundle.unwrap();
        prepare(&cluster.state, &limited_to("shop"), &mut bundle, &mut spec)
            .map(|(_, notices)| notices)
    };

    for compose in [
        with_volume("db", "{name: other}"),
        with_volume("files", "{}"),
        with_volume("files", "{name: jaco_shop_db}"),
    ] {
        let error = rehearse(&compose).unwrap_err();
        assert!(
            error.message.contains("changes its key or `name`"),
            "{error}"
        );
    }

    let unchanged = rehearse(COMPOSE).unwrap();
    assert_eq!(unchanged.len(), 1, "{unchanged:?}");
    assert!(
        unchanged[0]
            .to_string()
            .starts_with("volume db gets the backup")
    );

    let compose = "services: {db: {image: db, volumes: ['db:/a', 'new:/b']}, \
        once: {image: m, restart: 'no'}}\nvolumes: {db: {}, new: {}}\n";
    let notices = texts(&rehearse(compose).unwrap()).join("\n");
    assert!(notices.contains("volume new is new"), "{notices}");
    assert!(
        notices.contains("the end of once is not awaited"),
        "{notices}"
    );
}

#[test]
fn only_the_parent_chooses_scrub_from() {
    let (mut cluster, node) = with_store(WITH_DATA, COMPOSE);
    back_up(&mut cluster, &node);
    let branch = WITH_DATA.replace("/copy", "/other");
    cluster.must(command(&cluster, "pr-1", &branch, COMPOSE).unwrap());

    let (_, transfer) = transfer(&cluster).unwrap();
    let (volume, _) = scrubs(&cluster.state, &transfer).unwrap().remove(0);
    assert_eq!(scrub_sources(&cluster.state, &transfer)[&volume], "/copy");
}

#[test]
fn stored_scrub_without_scrub_from_fills_no_preview() {
    let (mut cluster, node) = with_store(WITH_DATA, COMPOSE);
    back_up(&mut cluster, &node);
    let stored = Bundle {
        jaco: format!("{JACO}{}", WITH_DATA.replace(SCRUB, "wipe")),
        compose: COMPOSE.to_owned(),
        ..Bundle::default()
    };
    cluster.deploy(parse(&stored).unwrap()).unwrap();

    let error = up(&mut cluster, "pr-1").unwrap_err();
    assert!(error.message.contains("scrub_from: /copy"), "{error}");
}

#[test]
fn scrub_from_needs_a_command_and_a_separate_path() {
    for (keys, reason) in [
        ("wipe", "add `scrub_from: /copy`"),
        ("none, scrub_from: /copy", "needs a `scrub` command"),
        ("wipe, scrub_from: copy", "an absolute path"),
        ("wipe, scrub_from: /", "overlaps the mount"),
        ("wipe, scrub_from: /x/../db", "overlaps the mount"),
        ("wipe, scrub_from: /db/old", "overlaps the mount"),
    ] {
        let jaco = format!("{JACO}{}", WITH_DATA.replace(SCRUB, keys));
        let report = Project::default().refused(&jaco, COMPOSE);

        assert!(report.contains(reason), "{keys}: {report}");
    }
}

#[test]
fn data_is_locked_until_the_parent_has_scrubbed_it() {
    let (mut cluster, node) = with_store(WITH_DATA, COMPOSE);
    assert!(
        up(&mut cluster, "pr-1")
            .unwrap_err()
            .message
            .contains("no good backup")
    );

    back_up(&mut cluster, &node);
    let hostile = COMPOSE.replace("image: db", "image: hostile");
    cluster.must(
        command(
            &cluster,
            "pr-1",
            &WITH_DATA.replace(SCRUB, "none"),
            &hostile,
        )
        .unwrap(),
    );
    let (_, transfer) = transfer(&cluster).unwrap();
    let (volume, scrub) = scrubs(&cluster.state, &transfer).unwrap().remove(0);
    assert!(
        cluster
            .state
            .volume_copies
            .is_locked(&transfer.deployment, &volume)
    );
    assert_eq!([&scrub.image, &scrub.command[2]], ["db", "wipe"]);

    shop::apply(&mut cluster, POLICY, COMPOSE).unwrap();
    assert!(scrubs(&cluster.state, &transfer).is_err());
}

#[test]
fn rehearsal_needs_a_backup_of_all_data() {
    let (mut cluster, node) = with_store(WITH_DATA, COMPOSE);
    back_up(&mut cluster, &node);
    let compose = "services: {db: {image: db, volumes: ['db:/db', 'more:/more']}}\n\
                   volumes: {db: {}, more: {}}";

    for (settings, is_accepted) in [
        ("", false),
        ("services: [{name: db, disposable: [/more]}]", true),
    ] {
        shop::apply(&mut cluster, settings, compose).unwrap();
        let resolved = Project::default().resolve(JACO, compose);
        let mut spec = resolved.spec.unwrap();
        spec.name = "shop.rehearsal-1".into();

        let prepared = prepare(
            &cluster.state,
            &limited_to("shop"),
            &mut resolved.bundle.unwrap(),
            &mut spec,
        );
        assert_eq!(prepared.is_ok(), is_accepted, "{prepared:?}");
    }
}
