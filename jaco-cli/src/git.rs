//! Finds the commit of a project's files.

use std::path::Path;
use std::process::Stdio;

use jaco_core::error::{Error, ErrorCode};
use jaco_core::manifest::annotations::SourceCommit;
use tokio::process::Command;

use crate::program::{self, ProgramFailure};

/// The variable that names the commit where Git or the repository is missing.
const VARIABLE: &str = "JACO_COMMIT";

/// Returns the ID of the commit, or `None` outside a repository.
pub(crate) async fn commit_id(project: &Path) -> Result<Option<String>, Error> {
    let Some(id) = std::env::var(VARIABLE).ok().filter(|id| !id.is_empty()) else {
        return Ok(git(project, &["rev-parse", "--verify", "HEAD"]).await.ok());
    };

    if (7..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(Some(id));
    }
    let message = format!("{VARIABLE} must be 7 to 64 hexadecimal digits, got {id:?}");
    Err(Error::new(ErrorCode::ValidationFailed, message).with("field", VARIABLE))
}

/// Returns the commit of a project's files, or `None` outside a repository.
pub(crate) async fn commit(project: &Path) -> Result<Option<SourceCommit>, Error> {
    Ok(match commit_id(project).await? {
        Some(id) => Some(describe(project, id).await),
        None => None,
    })
}

/// Adds the repository and the state of the working tree to the ID of a commit.
async fn describe(project: &Path, id: String) -> SourceCommit {
    let changes = git(
        project,
        &["status", "--porcelain", "--untracked-files=no", "."],
    )
    .await;
    let is_dirty = !matches!(
        changes,
        Err(ProgramFailure::Empty | ProgramFailure::Io(_) | ProgramFailure::Status(_))
    );
    let remote = git(project, &["config", "--get", "remote.origin.url"]).await;
    let arguments = [
        "log",
        "-1",
        "--no-show-signature",
        "--format=%ct",
        &id,
        "--",
    ];
    let date = git(project, &arguments).await;

    SourceCommit {
        committed_at: date.ok().and_then(|seconds| seconds.parse().ok()),
        ..SourceCommit::new(id, is_dirty, remote.ok().as_deref())
    }
}

/// Returns true if the history of the commit `id` has the commit `ancestor`.
pub(crate) async fn contains(project: &Path, id: &str, ancestor: &str) -> bool {
    let arguments = ["merge-base", "--end-of-options", id, ancestor];

    id == ancestor
        || git(project, &arguments)
            .await
            .is_ok_and(|base| base.starts_with(ancestor))
}

/// Returns true if the repository has the commit `id` and a complete history, but not the commit
/// `other`. A shallow clone lacks older commits too, so it proves nothing.
pub(crate) async fn lacks(project: &Path, id: &str, other: &str) -> bool {
    !is_shallow(project).await && exists(project, id).await && !exists(project, other).await
}

/// Returns true for a clone that lacks the older part of its history.
pub(crate) async fn is_shallow(project: &Path) -> bool {
    let answer = git(project, &["rev-parse", "--is-shallow-repository"]).await;

    answer.is_ok_and(|answer| answer == "true")
}

async fn exists(project: &Path, id: &str) -> bool {
    let arguments = ["merge-base", "--end-of-options", id, id];

    git(project, &arguments).await.is_ok()
}

async fn git(project: &Path, arguments: &[&str]) -> Result<String, ProgramFailure> {
    let mut command = Command::new("git");

    // Committed files can look like a bare repository, whose settings could name programs to run.
    command
        .args([
            "-c",
            "safe.bareRepository=explicit",
            "-c",
            "core.fsmonitor=",
        ])
        .arg("--no-optional-locks")
        .args(arguments)
        .current_dir(project)
        .stderr(Stdio::null());
    program::output(&mut command).await
}
