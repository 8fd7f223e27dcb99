//! What an instruction asks for, its variables filled in.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Fault;
use super::lines::{Heredoc, Instruction, Keyword, end_of_word, with_heredocs};
use super::mounts::{Mount, mount};
use super::words::{Values, expand, expand_words};

/// A program with its arguments, or a line for the shell.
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
    /// Takes addresses, and unpacks archives.
    pub(crate) adds: bool,
    pub(crate) sources: Vec<String>,
    pub(crate) target: String,
    /// A stage or an image; the context when `None`.
    pub(crate) from: Option<String>,
    pub(crate) chown: Option<String>,
    pub(crate) chmod: Option<String>,
    /// Whatever links the image has, directories are made anew.
    pub(crate) link: bool,
    /// Keeps the directories of the sources.
    pub(crate) parents: bool,
    pub(crate) exclude: Vec<String>,
    pub(crate) checksum: Option<String>,
    pub(crate) unpack: Option<bool>,
    /// With the directory `.git` of repositories.
    pub(crate) keep_git: bool,
    pub(crate) heredocs: Vec<Heredoc>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) line: Line,
    pub(crate) mounts: Vec<Mount>,
    pub(crate) network: Option<String>,
    /// Without the usual confinement.
    pub(crate) insecure: bool,
    /// CDI devices, and whether the step fails without them.
    pub(crate) devices: Vec<(String, bool)>,
    pub(crate) heredocs: Vec<Heredoc>,
}

/// Reads an instruction that is no FROM.
///
/// # Errors
/// With its line, when it makes no sense.
pub(crate) fn read(instruction: &Instruction, escape: char, values: Values<'_>) -> Result<Command, Fault> {
    let fault = |reason: String| Fault::new(instruction.line, reason);
    check_flags(instruction)?;
    let text = instruction.text.as_str();
    let word = |text: &str| expand(text, escape, values).map_err(fault);
    let pairs = || pairs(text, escape, values).map_err(fault);
    let list = || match words(text) {
        Some(words) => words.iter().map(|text| word(text)).collect::<Result<Vec<_>, _>>(),
        None => expand_words(text, escape, values).map_err(fault),
    };
    Ok(match instruction.keyword {
        Keyword::From => return Err(fault("FROM is not allowed in the middle of a stage".to_owned())),
        Keyword::Arg => Command::Arg(arguments(text, escape, values).map_err(fault)?),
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
            let ports = expand_words(text, escape, values).map_err(fault)?;
            Command::Expose(
                ports
                    .iter()
                    .map(|port| ports_of(port))
                    .collect::<Result<Vec<_>, _>>()
                    .map_err(fault)?
                    .concat(),
            )
        }
        Keyword::Shell => Command::Shell(words(text).filter(|words| !words.is_empty()).ok_or_else(|| {
            fault("SHELL requires the arguments to be in JSON form: [\"/bin/bash\", \"-c\"]".to_owned())
        })?),
        Keyword::Onbuild => {
            let trigger = text.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
            match trigger.as_str() {
                "ONBUILD" => {
                    return Err(fault("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed".to_owned()));
                }
                "FROM" | "MAINTAINER" => {
                    return Err(fault(format!("{trigger} isn't allowed as an ONBUILD trigger")));
                }
                _ => Command::Onbuild(with_heredocs(text, &instruction.heredocs)),
            }
        }
        Keyword::Healthcheck => Command::Healthcheck(health(instruction).map_err(fault)?),
        Keyword::Run => Command::Run(run(instruction, &|text| word(text))?),
        Keyword::Add | Keyword::Copy => {
            let mut copy = copy(instruction, &|text| word(text))?;
            let mut words = list()?;
            copy.target = words.pop().unwrap_or_default();
            copy.sources = words
                .into_iter()
                .filter(|word| !copy.heredocs.iter().any(|doc| is_marker(word, doc)))
                .collect();
            if copy.sources.is_empty() && copy.heredocs.is_empty() {
                let name = instruction.keyword.name();
                return Err(fault(format!(
                    "{name} requires at least two arguments, but only one was provided. Destination could not be determined"
                )));
            }
            Command::Copy(copy)
        }
    })
}

fn is_marker(word: &str, doc: &Heredoc) -> bool {
    word.strip_prefix("<<").is_some_and(|name| name.strip_prefix('-').unwrap_or(name) == doc.name)
}

/// The exec form, if it is one.
pub(super) fn words(text: &str) -> Option<Vec<String>> {
    text.starts_with('[').then(|| serde_json::from_str(text).ok()).flatten()
}

fn line(text: &str) -> Line {
    words(text).map_or_else(|| Line::Shell(text.to_owned()), Line::Words)
}

fn check_flags(instruction: &Instruction) -> Result<(), Fault> {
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
    Err(Fault::new(instruction.line, format!("unknown flag: {name}; {hint}")).near(format!("--{name}")))
}

pub(super) fn truth(name: &str, value: &str) -> Result<bool, String> {
    match value {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(format!("expecting boolean value for flag {name}, not: {value}")),
    }
}

type Word<'a> = &'a dyn Fn(&str) -> Result<String, Fault>;

fn copy(instruction: &Instruction, word: Word<'_>) -> Result<Copy, Fault> {
    let mut copy = Copy {
        adds: instruction.keyword == Keyword::Add,
        heredocs: instruction.heredocs.clone(),
        ..Copy::default()
    };
    for (name, value) in &instruction.flags {
        let truth = || truth(name, value).map_err(|reason| Fault::new(instruction.line, reason));
        match name.as_str() {
            "from" => copy.from = Some(word(value)?),
            "chown" => copy.chown = Some(word(value)?).filter(|owner| !owner.is_empty()),
            "chmod" => copy.chmod = Some(word(value)?).filter(|mode| !mode.is_empty()),
            "exclude" => copy.exclude.push(word(value)?),
            "checksum" => copy.checksum = Some(word(value)?),
            "link" => copy.link = truth()?,
            "parents" => copy.parents = truth()?,
            "unpack" => copy.unpack = Some(truth()?),
            _ => copy.keep_git = truth()?,
        }
    }
    Ok(copy)
}

fn run(instruction: &Instruction, word: Word<'_>) -> Result<Run, Fault> {
    let mut run = Run {
        line: line(&instruction.text),
        mounts: Vec::new(),
        network: None,
        insecure: false,
        devices: Vec::new(),
        heredocs: instruction.heredocs.clone(),
    };
    for (name, value) in &instruction.flags {
        let fault = |reason: String| Fault::new(instruction.line, reason).near(format!("--{name}={value}"));
        match (name.as_str(), value.as_str()) {
            ("mount", value) => run.mounts.push(mount(&word(value)?).map_err(fault)?),
            ("network", "default" | "none" | "host") => run.network = Some(value.clone()),
            ("network", other) => {
                return Err(fault(format!("invalid network mode {other:?}: use default, none or host")));
            }
            ("security", "sandbox") => run.insecure = false,
            ("security", "insecure") => run.insecure = true,
            ("security", other) => {
                return Err(fault(format!("security {other:?} is not valid: use sandbox or insecure")));
            }
            (_, device) => {
                let (name, option) = device.split_once(',').unwrap_or((device, ""));
                let required = match option {
                    "" | "required=false" => false,
                    "required" | "required=true" => true,
                    _ => {
                        return Err(fault(format!("invalid device {device:?}: write NAME or NAME,required")));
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

/// `80`, `53/udp` or `8000-8010`, as configurations have them.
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

fn health(instruction: &Instruction) -> Result<Value, String> {
    let (kind, rest) = instruction.text.split_once(char::is_whitespace).unwrap_or((&instruction.text, ""));
    let test = match (kind.to_ascii_uppercase().as_str(), line(rest.trim())) {
        ("NONE", _) if rest.trim().is_empty() => return Ok(json!({"Test": ["NONE"]})),
        ("NONE", _) => return Err("HEALTHCHECK NONE takes no arguments".to_owned()),
        ("CMD", Line::Words(words)) => [vec!["CMD".to_owned()], words].concat(),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::language::lines::parse;

    fn one(text: &str) -> Result<Command, String> {
        let values = |name: &str| (name == "v").then(|| "1.2".to_owned());
        let instruction = parse(text).map_err(|fault| fault.reason)?.instructions.remove(0);
        read(&instruction, '\\', &values).map_err(|fault| fault.reason)
    }

    fn pairs_of(text: &str) -> Vec<(String, String)> {
        match one(text).unwrap() {
            Command::Env(pairs) | Command::Label(pairs) => pairs,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn variables_have_an_old_and_a_new_form() {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(
            pairs_of("ENV A=$v B=\"two $v\" C=a\\ b"),
            [pair("A", "1.2"), pair("B", "two 1.2"), pair("C", "a b")]
        );
        assert_eq!(pairs_of("ENV OLD the  rest '$v'"), [pair("OLD", "the  rest $v")]);
        assert_eq!(pairs_of("LABEL \"com.x\"=\"a\" b="), [pair("com.x", "a"), pair("b", "")]);
        assert!(one("ENV A").unwrap_err().contains("two arguments"));
        assert!(one("ENV A=1 B").unwrap_err().contains("can't find ="));
    }

    #[test]
    fn the_exec_form_is_told_from_the_shell_form() {
        assert_eq!(one(r#"CMD ["a", "b c"]"#), Ok(Command::Cmd(Line::Words(vec!["a".into(), "b c".into()]))));
        assert_eq!(one("CMD [ -f x ]"), Ok(Command::Cmd(Line::Shell("[ -f x ]".into()))));
        assert!(one("SHELL bash -c").is_err());
    }

    #[test]
    fn copies_know_their_flags() {
        let text = "COPY --from=b --chown=a:b --chmod=755 --exclude=*.o --link --parents a-$v [b] /t/";
        let Ok(Command::Copy(copy)) = one(text) else { panic!("{:?}", one(text)) };
        assert_eq!((copy.sources.join(" "), copy.target.as_str()), ("a-1.2 [b]".to_owned(), "/t/"));
        assert_eq!((copy.from.as_deref(), copy.chmod.as_deref(), copy.link), (Some("b"), Some("755"), true));
        let Ok(Command::Copy(copy)) = one("COPY <<a.txt /x/\nhi\na.txt\n") else { panic!() };
        assert_eq!((copy.sources.len(), copy.heredocs.len(), copy.target.as_str()), (0, 1, "/x/"));
        assert!(one("COPY a").unwrap_err().contains("Destination"));
        assert!(one("COPY --form=a a b").unwrap_err().contains("unknown flag: form"));
    }

    #[test]
    fn health_checks_have_nanoseconds() {
        let read = one("HEALTHCHECK --interval=1m30.5s --retries=3 CMD curl localhost").unwrap();
        let expected =
            json!({"Test": ["CMD-SHELL", "curl localhost"], "Interval": 90_500_000_000_u64, "Retries": 3});
        assert_eq!(read, Command::Healthcheck(expected));
        assert_eq!(one("HEALTHCHECK none"), Ok(Command::Healthcheck(json!({"Test": ["NONE"]}))));
        assert!(one("HEALTHCHECK --interval=soon CMD x").unwrap_err().contains("30s"));
    }

    #[test]
    fn ports_are_numbers_with_a_protocol() {
        assert_eq!(
            one("EXPOSE 80 53/UDP 5-6"),
            Ok(Command::Expose(["80/tcp", "53/udp", "5/tcp", "6/tcp"].map(str::to_owned).into()))
        );
        for bad in ["0", "a", "9-8", "80/x", "70000"] {
            assert!(one(&format!("EXPOSE {bad}")).is_err(), "{bad}");
        }
    }
}
