//! Parses the rule of a Traefik router into alternatives, each of which may become a route.

use crate::values::id::is_domain;

/// Maximum number of alternatives. Needed because `&&` multiplies those of its two sides.
const MAX_ALTERNATIVES: usize = 256;
const MAX_DEPTH: usize = 16;

/// A conjunction of conditions on a request.
#[derive(Clone, Copy, Default)]
pub(super) struct Alternative<'a> {
    host: Option<&'a str>,
    /// Set if `host` is a regular expression.
    is_regex: bool,
    pub(super) prefix: Option<&'a str>,
    /// The text of an additional condition that no route can express.
    pub(super) unsupported: Option<&'a str>,
}

type Alternatives<'a> = Vec<Alternative<'a>>;

/// Parses a rule into alternatives. A malformed rule yields a single unsupported one.
pub(super) fn parse(rule: &str) -> Alternatives<'_> {
    let mut parser = Parser { rest: rule };
    let parsed = parser.any_of(0).filter(|_| parser.rest.trim().is_empty());
    parsed.unwrap_or_else(|| vec![Alternative::unsupported(rule)])
}

/// Returns the wildcard domain for an expression that matches every subdomain of one domain.
fn wildcard(regex: &str) -> Option<String> {
    const ANY_LABEL: [&str; 5] = [".+", ".*", "[^.]+", "[a-z0-9-]+", "[a-zA-Z0-9-]+"];
    let regex = regex.trim_start_matches('^').trim_end_matches('$');
    let regex = regex.replace("\\.", ".");
    // Traefik 2 writes `{name:expression}`, or `{name}` for any label.
    let parent = match regex.strip_prefix('{').and_then(|it| it.split_once('}')) {
        Some((variable, parent)) => {
            let label = variable.split_once(':').map_or("[^.]+", |(_, label)| label);
            ANY_LABEL.contains(&label).then_some(parent)
        }
        None => ANY_LABEL.iter().find_map(|label| regex.strip_prefix(label)),
    };
    let parent = parent?.strip_prefix('.')?;
    is_domain(parent).then(|| format!("*.{parent}"))
}

impl<'a> Alternative<'a> {
    /// Returns the domain of the route, which is empty if any host matches.
    pub(super) fn domain(&self) -> String {
        let host = self.host.unwrap_or_default();
        let wildcard = wildcard(host).filter(|_| self.is_regex);
        wildcard.unwrap_or_else(|| host.to_owned())
    }

    fn unsupported(text: &'a str) -> Self {
        Self {
            unsupported: Some(text.trim()),
            ..Self::default()
        }
    }

    fn and(self, other: Self) -> Self {
        let second = self.host.and(other.host).or(self.prefix.and(other.prefix));
        Self {
            host: self.host.or(other.host),
            is_regex: if self.host.is_some() {
                self.is_regex
            } else {
                other.is_regex
            },
            prefix: self.prefix.or(other.prefix),
            unsupported: self.unsupported.or(other.unsupported).or(second),
        }
    }
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn any_of(&mut self, depth: usize) -> Option<Alternatives<'a>> {
        let mut all = self.all_of(depth)?;
        while all.len() <= MAX_ALTERNATIVES && self.skip("||") {
            all.extend(self.all_of(depth)?);
        }
        Some(all)
    }

    fn all_of(&mut self, depth: usize) -> Option<Alternatives<'a>> {
        let mut all = self.term(depth)?;
        while self.skip("&&") {
            let next = self
                .term(depth)
                .filter(|it| it.len() * all.len() <= MAX_ALTERNATIVES)?;
            all = all
                .iter()
                .flat_map(|a| next.iter().map(|b| a.and(*b)))
                .collect();
        }
        Some(all)
    }

    fn term(&mut self, depth: usize) -> Option<Alternatives<'a>> {
        let start = self.rest;
        if depth > MAX_DEPTH {
            return None;
        }
        if self.skip("(") {
            return self.any_of(depth + 1).filter(|_| self.skip(")"));
        }
        let (name, arguments) = if self.skip("!") {
            self.term(depth + 1).map(|_| ("!", vec![""]))?
        } else {
            self.matcher()?
        };
        let unsupported = Alternative::unsupported(&start[..start.len() - self.rest.len()]);
        let any = Alternative::default();
        let alternatives = arguments.into_iter().map(Some).map(|argument| match name {
            "Host" | "host" | "HostHeader" => Alternative {
                host: argument,
                ..any
            },
            "HostRegexp" | "hostregexp" if argument.and_then(wildcard).is_some() => Alternative {
                host: argument,
                is_regex: true,
                ..any
            },
            "PathPrefix" | "pathprefix" => Alternative {
                prefix: argument,
                ..any
            },
            // A route would also serve everything below the path.
            "Path" | "path" => Alternative {
                prefix: argument,
                ..unsupported
            },
            _ => unsupported,
        });
        Some(alternatives.collect())
    }

    /// Parses a matcher name followed by quoted arguments in parentheses.
    fn matcher(&mut self) -> Option<(&'a str, Vec<&'a str>)> {
        let (name, rest) = self.rest.split_once('(')?;
        self.rest = rest;
        let mut arguments = Vec::new();
        loop {
            let quote = ["`", "\""].into_iter().find(|quote| self.skip(quote))?;
            let (argument, rest) = self.rest.split_once(quote)?;
            self.rest = rest;
            arguments.push(argument);
            if !self.skip(",") {
                return self.skip(")").then_some((name.trim(), arguments));
            }
        }
    }

    fn skip(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(token);
        rest.inspect(|rest| self.rest = rest).is_some()
    }
}
