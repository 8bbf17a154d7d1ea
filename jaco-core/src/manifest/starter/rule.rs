//! Parses the rule of a Traefik router into alternatives, each of which may become a route.

/// Maximum number of alternatives. Needed because `&&` multiplies those of its two sides.
const MAX_ALTERNATIVES: usize = 256;
const MAX_DEPTH: usize = 16;

/// A conjunction of conditions on a request.
#[derive(Clone, Copy, Default)]
pub(super) struct Alternative<'a> {
    pub(super) host: Option<&'a str>,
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

impl<'a> Alternative<'a> {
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
