//! Parses the flags and arguments of each instruction, and expands their variables.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::ParseError;
use super::lines::{Heredoc, Instruction, Keyword, end_of_word, with_heredocs};
use super::mounts::{Mount, mount};
use super::words::{Values, boolean, expand, expand_words, split_words};

/// The exec form or the shell form of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Line {
    Words(Vec<String>),
    Shell(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Command {
    Arg(Vec<(String, Option<String>)>),
    Cmd(Line),
    Copy(Copy),
    Entrypoint(Line),
    Env(Vec<(String, String)>),
    Expose(Vec<String>),
    Healthcheck(Value),
    Label(Vec<(String, String)>),
    Maintainer(String),
    Onbuild(String),
    Run(Run),
    Shell(Vec<String>),
    Stopsignal(String),
    User(String),
    Volume(Vec<String>),
    Workdir(String),
}

/// COPY or ADD.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Copy {
    /// It is an ADD, which also downloads URLs and unpacks archives.
    pub(crate) adds: bool,
    pub(crate) sources: Vec<String>,
    pub(crate) target: String,
    /// A stage or an image; the context when `None`.
    pub(crate) from: Option<String>,
    pub(crate) chown: Option<String>,
    pub(crate) chmod: Option<String>,
    /// `--link`: the layer is independent of those below it, so symbolic links in the destination are not followed.
    pub(crate) link: bool,
    /// Keeps the directories of the sources.
    pub(crate) parents: bool,
    pub(crate) exclude: Vec<String>,
    pub(crate) checksum: Option<String>,
    pub(crate) unpack: Option<bool>,
    /// `--keep-git-dir`.
    pub(crate) keep_git: bool,
    pub(crate) heredocs: Vec<Heredoc>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) line: Line,
    pub(crate) mounts: Vec<Mount>,
    pub(crate) network: Option<String>,
    /// `--security=insecure`: runs privileged.
    pub(crate) insecure: bool,
    /// CDI devices, and whether the step fails without them.
    pub(crate) devices: Vec<(String, bool)>,
    pub(crate) heredocs: Vec<Heredoc>,
}

/// Parses any instruction but FROM.
///
/// # Errors
/// An unknown flag, a malformed argument or a failed substitution.
pub(crate) fn read(
    instruction: &Instruction,
    escape: char,
    values: Values<'_>,
) -> Result<Command, ParseError> {
    let error = |reason: String| ParseError::new(instruction.line, reason);
    check_flags(instruction)?;
    let text = instruction.text.as_str();
    let word = |text: &str| expand(text, escape, values).map_err(error);
    let pairs = || pairs(text, escape, values).map_err(error);
    let list = || match words(text) {
        Some(words) => words.iter().map(|text| word(text)).collect::<Result<Vec<_>, _>>(),
        None => expand_words(text, escape, values).map_err(error),
    };
    Ok(match instruction.keyword {
        Keyword::From => return Err(error("FROM is not allowed in the middle of a stage".to_owned())),
        Keyword::Arg => Command::Arg(arguments(text, escape, values).map_err(error)?),
        Keyword::Cmd => Command::Cmd(line(text)),
        Keyword::Entrypoint => Command::Entrypoint(line(text)),
        Keyword::Env => Command::Env(pairs()?),
        Keyword::Label => Command::Label(pairs()?),
        Keyword::Maintainer => Command::Maintainer(text.to_owned()),
        Keyword::User => Command::User(word(text)?),
        Keyword::Workdir => Command::Workdir(word(text)?),
        Keyword::Stopsignal => Command::Stopsignal(word(text)?),
        Keyword::Volume => Command::Volume(list()?),
        Keyword::Expose => {
            let ports = expand_words(text, escape, values).map_err(error)?;
            Command::Expose(
                ports
                    .iter()
                    .map(|port| ports_of(port))
                    .collect::<Result<Vec<_>, _>>()
                    .map_err(error)?
                    .concat(),
            )
        }
        Keyword::Shell => Command::Shell(words(text).filter(|words| !words.is_empty()).ok_or_else(|| {
            error("SHELL requires the arguments to be in JSON form: [\"/bin/bash\", \"-c\"]".to_owned())
        })?),
        Keyword::Onbuild => {
            let trigger = text.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
            match trigger.as_str() {
                "ONBUILD" => {
                    return Err(error("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed".to_owned()));
                }
                "FROM" | "MAINTAINER" => {
                    return Err(error(format!("{trigger} isn't allowed as an ONBUILD trigger")));
                }
                _ => Command::Onbuild(with_heredocs(text, &instruction.heredocs)),
            }
        }
        Keyword::Healthcheck => Command::Healthcheck(health(instruction).map_err(error)?),
        Keyword::Run => Command::Run(run(instruction, &|text| word(text))?),
        Keyword::Add | Keyword::Copy => {
            let mut copy = copy(instruction, &|text| word(text))?;
            // A variable is one path, even if it is empty or has spaces.
            let mut words = match words(text) {
                Some(_) => list()?,
                None => split_words(text, escape).into_iter().map(word).collect::<Result<_, _>>()?,
            };
            copy.target = words.pop().unwrap_or_default();
            copy.sources = words
                .into_iter()
                .filter(|word| !copy.heredocs.iter().any(|doc| is_marker(word, doc)))
                .collect();
            if copy.sources.is_empty() && copy.heredocs.is_empty() {
                let name = instruction.keyword.name();
                return Err(error(format!(
                    "{name} requires at least two arguments, but only one was provided. Destination could not be determined"
                )));
            }
            Command::Copy(copy)
        }
    })
}

/// Whether a source of COPY is the `<<NAME` of this heredoc, and so no path.
fn is_marker(word: &str, doc: &Heredoc) -> bool {
    word.strip_prefix("<<").is_some_and(|name| name.strip_prefix('-').unwrap_or(name) == doc.name)
}

/// The words of the exec form; `None` unless the text is a JSON array of strings.
pub(super) fn words(text: &str) -> Option<Vec<String>> {
    text.starts_with('[').then(|| serde_json::from_str(text).ok()).flatten()
}

fn line(text: &str) -> Line {
    words(text).map_or_else(|| Line::Shell(text.to_owned()), Line::Words)
}

fn check_flags(instruction: &Instruction) -> Result<(), ParseError> {
    let known: &[&str] = match instruction.keyword {
        Keyword::Add => &["chown", "chmod", "link", "exclude", "checksum", "keep-git-dir", "unpack"],
        Keyword::Copy => &["from", "chown", "chmod", "link", "parents", "exclude"],
        Keyword::Run => &["mount", "network", "security", "device"],
        Keyword::Healthcheck => &["interval", "timeout", "start-period", "start-interval", "retries"],
        _ => &[],
    };
    let Some((name, _)) = instruction.flags.iter().find(|(name, _)| !known.contains(&name.as_str())) else {
        return Ok(());
    };
    let hint = match known {
        [] => format!("{} takes no flags", instruction.keyword.name()),
        _ => format!("valid flags: --{}", known.join(", --")),
    };
    Err(ParseError::new(instruction.line, format!("unknown flag: {name}; {hint}")).near(format!("--{name}")))
}

type Word<'a> = &'a dyn Fn(&str) -> Result<String, ParseError>;

fn copy(instruction: &Instruction, word: Word<'_>) -> Result<Copy, ParseError> {
    let mut copy = Copy {
        adds: instruction.keyword == Keyword::Add,
        heredocs: instruction.heredocs.clone(),
        ..Copy::default()
    };
    for (name, value) in &instruction.flags {
        let is_on = || boolean(name, value).map_err(|reason| ParseError::new(instruction.line, reason));
        match name.as_str() {
            "from" => copy.from = Some(word(value)?),
            "chown" => copy.chown = Some(word(value)?).filter(|owner| !owner.is_empty()),
            "chmod" => copy.chmod = Some(word(value)?).filter(|mode| !mode.is_empty()),
            "exclude" => copy.exclude.push(word(value)?),
            "checksum" => copy.checksum = Some(word(value)?),
            "link" => copy.link = is_on()?,
            "parents" => copy.parents = is_on()?,
            "unpack" => copy.unpack = Some(is_on()?),
            _ => copy.keep_git = is_on()?,
        }
    }
    Ok(copy)
}

fn run(instruction: &Instruction, word: Word<'_>) -> Result<Run, ParseError> {
    let mut run = Run {
        line: line(&instruction.text),
        mounts: Vec::new(),
        network: None,
        insecure: false,
        devices: Vec::new(),
        heredocs: instruction.heredocs.clone(),
    };
    for (name, value) in &instruction.flags {
        let error =
            |reason: String| ParseError::new(instruction.line, reason).near(format!("--{name}={value}"));
        match (name.as_str(), value.as_str()) {
            ("mount", value) => run.mounts.push(mount(&word(value)?).map_err(error)?),
            ("network", "default" | "none" | "host") => run.network = Some(value.clone()),
            ("network", other) => {
                return Err(error(format!("invalid network mode {other:?}: use default, none or host")));
            }
            ("security", "sandbox") => run.insecure = false,
            ("security", "insecure") => run.insecure = true,
            ("security", other) => {
                return Err(error(format!("security {other:?} is not valid: use sandbox or insecure")));
            }
            (_, device) => {
                let (name, option) = device.split_once(',').unwrap_or((device, ""));
                let required = match option {
                    "" | "required=false" => false,
                    "required" | "required=true" => true,
                    _ => {
                        return Err(error(format!("invalid device {device:?}: write NAME or NAME,required")));
                    }
                };
                run.devices.push((name.strip_prefix("name=").unwrap_or(name).to_owned(), required));
            }
        }
    }
    Ok(run)
}

/// `A=1 B="two words"`, or the old `A the rest of the line`.
fn pairs(text: &str, escape: char, values: Values<'_>) -> Result<Vec<(String, String)>, String> {
    let first = text.get(..end_of_word(text, escape)).unwrap_or_default();
    if !first.contains('=') {
        let value = text.get(first.len()..).unwrap_or_default().trim();
        if value.is_empty() {
            return Err(format!("must have two arguments: write it as {first}=value"));
        }
        return Ok(vec![(first.to_owned(), expand(value, escape, values)?)]);
    }
    let mut pairs = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let word = rest.get(..end_of_word(rest, escape)).unwrap_or_default();
        rest = rest.get(word.len()..).unwrap_or_default().trim_start();
        let (name, value) = word.split_once('=').ok_or_else(|| {
            format!("Syntax error - can't find = in {word:?}. Must be of the form: name=value")
        })?;
        let name = expand(name, escape, values)?;
        if name.is_empty() {
            return Err("names can not be blank".to_owned());
        }
        pairs.push((name, expand(value, escape, values)?));
    }
    Ok(pairs)
}

/// `A B=1`; a value may use those before it.
pub(crate) fn arguments(
    text: &str,
    escape: char,
    values: Values<'_>,
) -> Result<Vec<(String, Option<String>)>, String> {
    let mut arguments: Vec<(String, Option<String>)> = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let word = rest.get(..end_of_word(rest, escape)).unwrap_or_default();
        rest = rest.get(word.len()..).unwrap_or_default().trim_start();
        let (name, value) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
        if name.is_empty() {
            return Err("ARG names can not be blank".to_owned());
        }
        let known = |wanted: &str| {
            let earlier = arguments.iter().rfind(|(name, _)| name == wanted);
            values(wanted).or_else(|| earlier.and_then(|(_, value)| value.clone()))
        };
        let value = value.map(|value| expand(value, escape, &known)).transpose()?;
        arguments.push((name.to_owned(), value));
    }
    Ok(arguments)
}

/// Turns `80`, `53/udp` or `8000-8010` into keys of `ExposedPorts`.
fn ports_of(text: &str) -> Result<Vec<String>, String> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    // Docker ignores a host address and port in front.
    let ports = ports.rsplit(':').next().unwrap_or(ports);
    let protocol = protocol.to_ascii_lowercase();
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    let number = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0);
    match (number(first), number(last)) {
        (Some(first), Some(last)) if first <= last && matches!(protocol.as_str(), "tcp" | "udp" | "sctp") => {
            Ok((first..=last).map(|port| format!("{port}/{protocol}")).collect())
        }
        _ => Err(format!("invalid containerPort: {text}")),
    }
}

/// The `Healthcheck` of an image configuration. Durations are nanoseconds, and zero means the default.
fn health(instruction: &Instruction) -> Result<Value, String> {
    let (kind, rest) = instruction.text.split_once(char::is_whitespace).unwrap_or((&instruction.text, ""));
    let test = match (kind.to_ascii_uppercase().as_str(), line(rest.trim())) {
        ("NONE", _) if rest.trim().is_empty() => return Ok(json!({"Test": ["NONE"]})),
        ("NONE", _) => return Err("HEALTHCHECK NONE takes no arguments".to_owned()),
        ("CMD", Line::Words(words)) if !words.is_empty() => [vec!["CMD".to_owned()], words].concat(),
        ("CMD", Line::Shell(text)) if !text.is_empty() => vec!["CMD-SHELL".to_owned(), text],
        ("CMD", _) => return Err("Missing command after HEALTHCHECK CMD".to_owned()),
        _ => return Err(format!("Unknown type {kind:?} in HEALTHCHECK (try CMD)")),
    };
    let mut health = BTreeMap::from([("Test", json!(test))]);
    for (name, value) in &instruction.flags {
        let key = match name.as_str() {
            "interval" => "Interval",
            "timeout" => "Timeout",
            "start-period" => "StartPeriod",
            "start-interval" => "StartInterval",
            _ => {
                let retries: u32 =
                    value.parse().map_err(|_| format!("--retries must be a number, not {value}"))?;
                if retries > 0 {
                    health.insert("Retries", json!(retries));
                }
                continue;
            }
        };
        let time = container_spec::notation::duration(value).map_err(|rule| format!("--{name}: {rule}"))?;
        let time = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        if time > 0 {
            health.insert(key, json!(time));
        }
    }
    Ok(json!(health))
}
