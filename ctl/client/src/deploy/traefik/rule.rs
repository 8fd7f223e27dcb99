//! The rule of one of Traefik's routers, as the hosts and path prefixes that it matches.

/// The most addresses of one rule, which is also the most routes of a service.
const MAX_MATCHES: usize = container_spec::route::MAX_ROUTES;
/// The deepest nesting of parentheses and negations.
const MAX_DEPTH: usize = 16;

/// One alternative of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Match {
    pub(super) host: Option<String>,
    /// As it is written.
    pub(super) prefix: Option<String>,
    /// A condition that a route cannot have.
    pub(super) unsupported: Option<String>,
}

/// `None` if it is not a rule, or has too many alternatives.
pub(super) fn parse(rule: &str) -> Option<Vec<Match>> {
    let mut parser = Parser { rest: rule };
    let matches = parser.any(0)?;
    parser.rest.trim().is_empty().then_some(matches)
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn take(&mut self, token: &str) -> bool {
        self.rest.trim_start().strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    /// `A || B`.
    fn any(&mut self, depth: usize) -> Option<Vec<Match>> {
        let mut matches = self.all(depth)?;
        while matches.len() <= MAX_MATCHES && self.take("||") {
            matches.extend(self.all(depth)?);
        }
        (matches.len() <= MAX_MATCHES).then_some(matches)
    }

    /// `A && B`.
    fn all(&mut self, depth: usize) -> Option<Vec<Match>> {
        let mut matches = self.one(depth)?;
        while matches.len() <= MAX_MATCHES && self.take("&&") {
            let right = self.one(depth)?;
            matches = matches.iter().flat_map(|left| right.iter().map(|right| both(left, right))).collect();
        }
        Some(matches)
    }

    /// `!A`, `(A)` or `Name(ARGUMENTS)`.
    fn one(&mut self, depth: usize) -> Option<Vec<Match>> {
        if depth > MAX_DEPTH {
            return None;
        }
        if self.take("!") {
            return self.one(depth + 1).map(|_| vec![unsupported("!")]);
        }
        if self.take("(") {
            return self.any(depth + 1).filter(|_| self.take(")"));
        }
        let (name, rest) = self.rest.split_once('(')?;
        let name = name.trim();
        self.rest = rest;
        let mut matches = vec![matcher(name, self.text()?)];
        while matches.len() <= MAX_MATCHES && self.take(",") {
            matches.push(matcher(name, self.text()?));
        }
        matches.dedup();
        (name.bytes().all(|byte| byte.is_ascii_alphabetic()) && self.take(")")).then_some(matches)
    }

    fn text(&mut self) -> Option<&'a str> {
        let quote = ["`", "\""].into_iter().find(|quote| self.take(quote))?;
        let (text, rest) = self.rest.split_once(quote)?;
        self.rest = rest;
        Some(text)
    }
}

fn unsupported(what: &str) -> Match {
    Match { unsupported: Some(what.to_owned()), ..Match::default() }
}

fn matcher(name: &str, argument: &str) -> Match {
    match name.to_ascii_lowercase().as_str() {
        "host" | "hostheader" => Match { host: Some(argument.to_ascii_lowercase()), ..Match::default() },
        "pathprefix" => Match { prefix: Some(argument.to_owned()), ..Match::default() },
        // A route would serve what is below the path too.
        "path" => Match { prefix: Some(argument.to_owned()), ..unsupported(name) },
        _ => unsupported(name),
    }
}

fn both(left: &Match, right: &Match) -> Match {
    let is_twice =
        left.host.is_some() && right.host.is_some() || left.prefix.is_some() && right.prefix.is_some();
    let twice = is_twice.then(|| "two hosts or paths at once".to_owned());
    Match {
        host: left.host.clone().or_else(|| right.host.clone()),
        prefix: left.prefix.clone().or_else(|| right.prefix.clone()),
        unsupported: left.unsupported.clone().or_else(|| right.unsupported.clone()).or(twice),
    }
}
