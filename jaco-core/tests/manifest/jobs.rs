//! The top-level `jobs`, and the container keys of a step, of docker compose 5.6 and later.

use crate::support::{JACO, Project, lines};

#[test]
fn job_is_printed_and_read_again_as_a_job() {
    let compose = "jobs: {sync: {image: s, env_file: a.env, triggers: {schedule: ['0 3 * * *']}}}";
    let project = Project::default().file("a.env", "A=1");
    let resolved = project.resolve(JACO, compose);
    let spec = resolved.spec.unwrap();

    assert_eq!(
        spec.services["sync"].schedule.as_ref().unwrap().cron,
        "0 3 * * *"
    );
    assert_eq!(spec.services["sync"].container.environment["A"], "1");
    assert_eq!(
        project.spec(JACO, &resolved.document.unwrap().printed().to_string()),
        spec
    );
}

#[test]
fn mistakes_in_jobs_and_steps_are_named() {
    let manual = "triggers: {manual: true}";

    for (web, job, mistake) in [
        ("", "", "a job needs `triggers`"),
        ("", "triggers: {schedule: [never]}", "five fields"),
        (
            "",
            "restart: always, triggers: {manual: true}",
            "cannot have `restart`",
        ),
        ("depends_on: [sync]", manual, "nothing can depend on it"),
        (manual, manual, "only the entries of `jobs`"),
        (
            "pre_start: [{command: c, dns: [a]}]",
            manual,
            "set it on the service",
        ),
        (
            "pre_start: [{command: c, volumes: ['/:/host']}]",
            manual,
            "only a named volume",
        ),
    ] {
        let compose =
            format!("services: {{web: {{image: w, {web}}}}}\njobs: {{sync: {{image: s, {job}}}}}");
        let report = lines(&Project::default().resolve(JACO, &compose).report);

        assert!(report.contains(mistake), "{compose}: {report}");
    }
}
