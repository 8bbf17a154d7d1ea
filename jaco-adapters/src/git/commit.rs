//! Reads the files of a downloaded commit from its objects, without a checkout.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Child, Stdio};
use std::sync::Arc;

use jaco_client::packing::{begin_context, plain_header};
use jaco_core::cluster::sources::SourceFailure;
use jaco_core::deployments::sources::{CommitContext, CommitFiles, TreeEntry, reject_lfs_pointer};
use jaco_core::ports::FileError;
use tar::EntryType;
use tempfile::TempDir;

use super::session::{GitSession, git};

/// Maximum length of a subject or an author, in characters.
const MAX_TEXT: usize = 200;
/// More bytes than the target of a link or a pointer of Git LFS has.
const PEEKED_BYTES: u64 = 4_096;

pub(super) struct FetchedCommit {
    id: String,
    /// In seconds since 1970. Web servers derive their `ETag` from the time of a file.
    committed_at: u64,
    author: String,
    subject: String,
    entries: BTreeMap<String, TreeEntry>,
    /// The ID of each entry's contents.
    objects: BTreeMap<String, String>,
    repository: Arc<TempDir>,
}

impl FetchedCommit {
    pub(super) async fn list(session: &GitSession, revision: &str) -> Result<Self, SourceFailure> {
        let summary = session
            .run(&["log", "-1", "--format=%H%n%ct%n%an%n%s", revision, "--"])
            .await?;
        let mut lines = summary.lines();
        let mut next = || -> String {
            let letters = lines.next().unwrap_or_default().chars();
            letters
                .filter(|letter| !letter.is_control())
                .take(MAX_TEXT)
                .collect()
        };

        let mut commit = Self {
            id: next(),
            committed_at: next().parse().unwrap_or_default(),
            author: next(),
            subject: next(),
            entries: BTreeMap::new(),
            objects: BTreeMap::new(),
            repository: Arc::clone(&session.repository),
        };
        for line in session
            .run(&["ls-tree", "-r", "-l", "-z", revision])
            .await?
            .split('\0')
        {
            commit.add_entry(line);
        }
        Ok(commit)
    }

    /// Parses `<mode> <type> <object> <size>\t<path>`. A submodule has no size.
    fn add_entry(&mut self, line: &str) -> Option<()> {
        let (fields, path) = line.split_once('\t')?;
        let mut fields = fields.split_whitespace();
        let mode = u32::from_str_radix(fields.next()?, 8).ok()?;
        let object = fields.nth(1)?;
        let size = fields.next()?.parse().unwrap_or_default();

        self.entries
            .insert(path.to_owned(), TreeEntry::new(mode, size));
        self.objects.insert(path.to_owned(), object.to_owned());
        Some(())
    }

    /// Writes the archive with the objects that `git cat-file --batch` prints.
    fn pack(
        &self,
        batch: &mut Child,
        context: &CommitContext,
        output: &mut dyn Write,
    ) -> io::Result<()> {
        let pipes = batch.stdin.take().zip(batch.stdout.take());
        let (mut requests, answers) = pipes.expect("both were configured as piped");
        let mut answers = BufReader::new(answers);

        let mut archive = begin_context(output, context.added_dockerfile.as_deref())?;
        let mut directories = BTreeSet::new();
        let header = |kind, mode, size| {
            let mut header = plain_header(kind, mode, size);
            header.set_mtime(self.committed_at);
            header
        };

        for (path, entry) in &context.entries {
            for (end, _) in path
                .match_indices('/')
                .filter(|(end, _)| directories.insert(&path[..*end]))
            {
                archive.append_data(
                    &mut header(EntryType::Directory, 0o755, 0),
                    &path[..end],
                    io::empty(),
                )?;
            }

            let id = self
                .object_id(&format!("{}{path}", context.directory))
                .map_err(io::Error::other)?;
            writeln!(requests, "{id}")?;
            let size = read_size(&mut answers)?;

            let mut object = (&mut answers).take(size);
            let mut start = Vec::new();
            (&mut object).take(PEEKED_BYTES).read_to_end(&mut start)?;
            reject_lfs_pointer(path, &start).map_err(io::Error::other)?;

            let mode = entry.permissions();
            if entry.is_link() {
                let target = String::from_utf8_lossy(&start);
                archive.append_link(&mut header(EntryType::Symlink, mode, 0), path, &*target)?;
            } else {
                let contents = start.as_slice().chain(&mut object);
                archive.append_data(&mut header(EntryType::Regular, mode, size), path, contents)?;
            }

            // A newline follows each object.
            if object.limit() > 0 || answers.skip_until(b'\n')? != 1 {
                return Err(io::Error::other(format!(
                    "cannot read {path} from the commit"
                )));
            }
        }
        archive.finish()
    }
}

/// Reads the line `<object> <type> <size>`.
fn read_size(answers: &mut impl BufRead) -> io::Result<u64> {
    let mut line = String::new();
    answers.read_line(&mut line)?;

    let size = line
        .split_whitespace()
        .nth(2)
        .and_then(|size| size.parse().ok());
    size.ok_or_else(|| io::Error::other("git cannot read an object of the commit"))
}

impl CommitFiles for FetchedCommit {
    fn id(&self) -> &str {
        &self.id
    }

    fn entries(&self) -> &BTreeMap<String, TreeEntry> {
        &self.entries
    }

    fn read(&self, path: &str) -> Result<Vec<u8>, FileError> {
        let output = git(self.repository.path())
            .args(["cat-file", "blob", &format!("{}:{path}", self.id)])
            .output()
            .map_err(|error| FileError::Other(error.to_string()))?;

        if !output.status.success() {
            return Err(FileError::Other(format!(
                "git ended with {}",
                output.status
            )));
        }
        Ok(output.stdout)
    }

    fn subject(&self) -> String {
        self.subject.clone()
    }

    fn author(&self) -> String {
        self.author.clone()
    }

    fn object_id(&self, path: &str) -> Result<String, FileError> {
        self.objects.get(path).cloned().ok_or(FileError::NotFound)
    }

    fn write_context(&self, context: &CommitContext, output: &mut dyn Write) -> io::Result<()> {
        let mut batch = git(self.repository.path())
            .args(["cat-file", "--batch"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;

        // `git` ends once its pipes are closed.
        let packed = self.pack(&mut batch, context, output);
        batch.wait().and(packed)
    }
}
