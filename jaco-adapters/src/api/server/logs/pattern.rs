//! Searches log lines for the pattern of `jaco logs --grep`.
//!
//! One line can take a second to search with a regular expression. Those searches therefore run on
//! other threads, one for each caller, and each call has a budget. A thread gets a batch of lines,
//! because reaching it costs more than searching an ordinary one.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use jaco_client::transport::convert::invalid;
use jaco_core::id::Identity;
use jaco_core::node::view::logs::search_budget;
use parking_lot::Mutex;
use regex_lite::{Regex, RegexBuilder};
use tokio::sync::Semaphore;
use tonic::Status;

use super::super::refuse;
use crate::system::turns::Turns;

/// Maximum length of a pattern, in bytes.
const MAX_PATTERN_BYTES: usize = 1_000;
/// Maximum size of a compiled pattern. A search takes time in proportion to it.
const MAX_COMPILED_BYTES: usize = 32 << 10;
/// Number of bytes that an expression searches at the start of each line.
const MAX_SEARCHED_BYTES: usize = 16 << 10;
/// Size from which a batch is complete. It then takes about as long as the longest line.
pub(super) const BATCH_BYTES: usize = MAX_SEARCHED_BYTES;
/// Maximum number of callers that search at once. On a single thread, a caller with cheap lines
/// would wait for one of another caller's expensive lines after each of them.
const MAX_THREADS: u32 = 4;

static CALLERS: LazyLock<Turns<Identity>> = LazyLock::new(Turns::default);
static SEARCHING: Semaphore = Semaphore::const_new(MAX_THREADS as usize);

pub(super) enum LinePattern {
    /// Text without special characters, which is found in linear time.
    Literal(String),
    Expression {
        regex: Arc<Regex>,
        caller: Identity,
        began: Instant,
        spent: Mutex<Duration>,
    },
}

impl LinePattern {
    pub(super) fn new(pattern: &str, caller: &Identity) -> Result<Self, Status> {
        let length = pattern.len();
        if length > MAX_PATTERN_BYTES {
            let message =
                format!("pattern must have at most {MAX_PATTERN_BYTES} bytes, got {length}");
            return Err(invalid("pattern", message));
        }
        if !pattern.contains(|c| r"\.+*?()|[]{}^$".contains(c)) {
            return Ok(Self::Literal(pattern.to_owned()));
        }

        let mut builder = RegexBuilder::new(pattern);
        let regex = builder
            .size_limit(MAX_COMPILED_BYTES)
            .build()
            .map_err(|error| {
                let message = format!(
                    "cannot use \"{pattern}\" as a regular expression: {error}; write \\ before a \
                 special character to search for it"
                );
                invalid("pattern", message)
            })?;
        Ok(Self::Expression {
            regex: Arc::new(regex),
            caller: caller.clone(),
            began: Instant::now(),
            spent: Mutex::default(),
        })
    }

    /// Returns the lines that match. Fails once the call has used up its budget.
    pub(super) async fn select<T: AsRef<str> + Send + 'static>(
        &self,
        mut lines: Vec<T>,
    ) -> Result<Vec<T>, Status> {
        let (regex, caller, began, spent) = match self {
            Self::Literal(text) => {
                lines.retain(|line| line.as_ref().contains(text));
                return Ok(lines);
            }
            Self::Expression {
                regex,
                caller,
                began,
                spent,
            } => (regex, caller, began, spent),
        };

        let own_turn = CALLERS.take(caller.clone()).await;
        if *spent.lock() > search_budget(began.elapsed()) {
            let message = "the search has used up its processor time; use a simpler pattern, or \
                           narrow it with --since";
            return Err(invalid("pattern", message));
        }

        // The thread holds the turns, because it keeps running if the client disconnects.
        let turns = (own_turn, SEARCHING.acquire().await);
        let regex = Arc::clone(regex);
        let searched = tokio::task::spawn_blocking(move || {
            let start = Instant::now();
            lines.retain(|line| regex.is_match(searched_part(line.as_ref())));
            (lines, start.elapsed(), turns)
        });
        let searched = searched.await.map_err(jaco_core::error::Error::internal);
        let (lines, time, _turns) = searched.map_err(refuse)?;

        *spent.lock() += time;
        Ok(lines)
    }
}

fn searched_part(line: &str) -> &str {
    &line[..line.floor_char_boundary(MAX_SEARCHED_BYTES)]
}

#[cfg(test)]
mod tests {
    use super::*;

    impl LinePattern {
        async fn matches(&self, line: &'static str) -> Result<bool, Status> {
            Ok(self.select(vec!["", line]).await? == [line])
        }
    }

    fn pattern(text: &str) -> LinePattern {
        LinePattern::new(text, &Identity::new("ada")).unwrap()
    }

    #[tokio::test]
    async fn expressions_wait_for_a_search_thread_and_words_do_not() {
        let (word, expression) = (pattern("time-out"), pattern("time.out"));
        let busy = SEARCHING.acquire_many(MAX_THREADS).await;

        assert!(word.matches("a time-out").await.unwrap());
        let mut waiting = std::pin::pin!(expression.matches("a time out"));
        assert!(futures::poll!(&mut waiting).is_pending());
        drop(busy);
        assert!(waiting.await.unwrap());
    }

    #[tokio::test]
    async fn search_does_not_wait_for_the_line_of_another_caller() {
        let _other = (
            CALLERS.take(Identity::new("bob")).await,
            SEARCHING.acquire().await,
        );

        assert!(pattern("time.out").matches("a time out").await.unwrap());
    }

    #[tokio::test]
    async fn search_ends_when_its_budget_is_used_up() {
        let expensive = pattern("a{100}b");
        assert!(!expensive.matches("aaa").await.unwrap());

        if let LinePattern::Expression { spent, .. } = &expensive {
            *spent.lock() += Duration::from_secs(3_600);
        }
        let error = expensive.matches("aaa").await.unwrap_err();
        assert!(error.message().contains("simpler pattern"), "{error}");
    }
}
