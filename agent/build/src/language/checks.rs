//! Build checks: what is allowed in a Dockerfile but probably not meant. Rules have Docker's names, so that
//! `# check=skip=NAME` means the same. Those that need a base image or the context are applied by the planner.

use std::collections::BTreeSet;

use super::command::{self, Command, words};
use super::lines::{Dockerfile, Instruction, Keyword};
use super::stages::{group, is_predefined};

/// A rule that a line breaks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Warning {
    pub(crate) line: usize,
    pub(crate) rule: &'static str,
    pub(crate) detail: String,
}

/// What `# check=skip=A,B;error=true` says.
#[derive(Debug, Default)]
pub(crate) struct Policy {
    skipped: Vec<String>,
    /// A warning fails the build.
    pub(crate) is_strict: bool,
}

impl Policy {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut policy = Self::default();
        for part in text.split(';').filter(|part| !part.trim().is_empty()) {
            match part.split_once('=').map(|(key, value)| (key.trim(), value.trim())) {
                Some(("skip", rules)) => {
                    policy.skipped.extend(rules.split(',').map(|rule| rule.trim().to_owned()));
                }
                Some(("error", value)) => policy.is_strict = super::words::boolean("error", value)?,
                Some(("experimental", _)) => {}
                _ => return Err(format!("invalid check option {part:?}: write skip=RULES or error=true")),
            }
        }
        Ok(policy)
    }

    pub(crate) fn applies(&self, rule: &str) -> bool {
        !self.skipped.iter().any(|name| name == "all" || name == rule)
    }
}

type Warn<'a> = &'a mut dyn FnMut(&'static str, String);

/// Applies the rules that need nothing but the file.
pub(crate) fn check(text: &str, file: &Dockerfile) -> BTreeSet<Warning> {
    let lines: Vec<&str> = text.trim_start_matches('\u{feff}').lines().collect();
    let lines_of = |one: &Instruction| lines.get(one.line - 1..one.last_line).unwrap_or_default();
    let keyword = |one: &Instruction| {
        let first = lines.get(one.line - 1).map_or("", |line| line.trim_start());
        first.split(|letter: char| !letter.is_alphabetic()).next().unwrap_or_default()
    };
    let is_lower = |word: &str| word == word.to_lowercase();
    let prefers_lower =
        file.instructions.iter().filter(|one| is_lower(keyword(one))).count() * 2 > file.instructions.len();
    let mut warnings = BTreeSet::new();
    let mut names = BTreeSet::new();
    let mut globals = BTreeSet::new();
    let mut seen = BTreeSet::new();
    for one in &file.instructions {
        let warn: Warn<'_> =
            &mut |rule, detail| _ = warnings.insert(Warning { line: one.line, rule, detail });
        let name = one.keyword.name();
        let usual = if prefers_lower { name.to_lowercase() } else { name.to_owned() };
        if keyword(one) != usual {
            warn(
                "ConsistentInstructionCasing",
                format!("write '{}' as '{usual}', like most instructions here", keyword(one)),
            );
        }
        if lines_of(one).iter().any(|line| line.trim().is_empty()) {
            warn("NoEmptyContinuation", "remove the empty line inside this instruction".to_owned());
        }
        match one.keyword {
            Keyword::From => {
                seen.clear();
                from(one, is_lower(keyword(one)), &mut names, &globals, warn);
            }
            Keyword::Arg if !seen.contains("FROM") => globals.extend(declared(one, file.escape)),
            Keyword::Cmd | Keyword::Entrypoint | Keyword::Healthcheck if seen.contains(name) => {
                warn("MultipleInstructionsDisallowed", format!("only the last {name} of a stage counts"));
            }
            Keyword::Workdir
                if !seen.contains(name)
                    && !one.text.trim_start_matches(['"', '\'']).starts_with(['/', '$']) =>
            {
                warn(
                    "WorkdirRelativePath",
                    format!("{:?} depends on the base image's working directory", one.text),
                );
            }
            _ => {}
        }
        seen.insert(name);
        arguments(one, file.escape, seen.contains("SHELL"), warn);
    }
    warnings.extend(defaults(file));
    warnings
}

fn from(
    one: &Instruction,
    is_lower: bool,
    names: &mut BTreeSet<String>,
    globals: &BTreeSet<String>,
    warn: Warn<'_>,
) {
    let words: Vec<&str> = one.text.split_whitespace().collect();
    if let [_, keyword, name] = words[..] {
        if keyword != if is_lower { "as" } else { "AS" } {
            warn("FromAsCasing", format!("write '{keyword}' in the same case as FROM"));
        }
        if name != name.to_lowercase() {
            warn("StageNameCasing", format!("write the stage name '{name}' in lower case"));
        }
        if matches!(name, "scratch" | "context") {
            warn("ReservedStageName", format!("'{name}' is reserved; choose another stage name"));
        }
        if !names.insert(name.to_lowercase()) {
            warn("DuplicateStageName", format!("an earlier stage is called '{name}' too"));
        }
    }
    for name in variables(&one.original).filter(|name| !globals.contains(*name) && !is_predefined(name)) {
        warn("UndefinedArgInFrom", format!("declare '{name}' with ARG before the first FROM"));
    }
    for (_, platform) in &one.flags {
        let is_named_for_it =
            words.get(2).is_some_and(|name| platform.split('/').any(|part| name.contains(part)));
        if matches!(platform.as_str(), "$TARGETPLATFORM" | "${TARGETPLATFORM}") {
            warn("RedundantTargetPlatform", "--platform=$TARGETPLATFORM is the default".to_owned());
        } else if !platform.contains('$') && !is_named_for_it {
            warn(
                "FromPlatformFlagConstDisallowed",
                format!("--platform={platform} rules out builds for other platforms"),
            );
        }
    }
}

fn arguments(one: &Instruction, escape: char, has_shell: bool, warn: Warn<'_>) {
    let name = one.keyword.name();
    let first = one.text.get(..super::lines::end_of_word(&one.text, escape)).unwrap_or_default();
    match one.keyword {
        Keyword::Maintainer => {
            warn("MaintainerDeprecated", "use LABEL org.opencontainers.image.authors".to_owned());
        }
        Keyword::Cmd | Keyword::Entrypoint if !has_shell && words(&one.text).is_none() => {
            warn(
                "JSONArgsRecommended",
                format!("write {name} as a JSON array, or the program may not get stop signals"),
            );
        }
        Keyword::Env | Keyword::Label if !first.contains('=') => {
            warn(
                "LegacyKeyValueFormat",
                format!("write \"{name} key=value\" instead of \"{name} key value\""),
            );
        }
        Keyword::Expose if !one.text.contains('$') => {
            if one.text.contains(':') {
                warn("ExposeInvalidFormat", "host addresses and ports in EXPOSE are ignored".to_owned());
            }
            if one.text != one.text.to_lowercase() {
                warn("ExposeProtoCasing", "write protocols in lower case".to_owned());
            }
        }
        _ => {}
    }
    for variable in declared(one, escape) {
        let has = |words: &[&str]| variable.to_lowercase().split('_').any(|part| words.contains(&part));
        let secrets =
            ["apikey", "auth", "credential", "credentials", "key", "passwd", "password", "secret", "token"];
        if has(&secrets) && !has(&["public", "file", "version"]) {
            warn(
                "SecretsUsedInArgOrEnv",
                format!("{name} {variable} stays in the image; use RUN --mount=type=secret"),
            );
        }
    }
}

/// A build without any `--build-arg` should name valid base images.
fn defaults(file: &Dockerfile) -> Option<Warning> {
    let line = match group(file, &|name| is_predefined(name).then(|| "any".to_owned())) {
        Err(error) => error.line,
        Ok(all) => all.stages.iter().find_map(|stage| match &stage.base {
            super::stages::Base::Image(name) if name.parse::<agent_engine::image::Reference>().is_err() => {
                Some(stage.instructions[0].line)
            }
            _ => None,
        })?,
    };
    let is_variable = file.instructions.iter().any(|one| one.line == line && one.text.contains('$'));
    let detail = "without --build-arg this is not a valid image name; give the ARG a default".to_owned();
    is_variable.then_some(Warning { line, rule: "InvalidDefaultArgInFrom", detail })
}

/// The names that an ARG or ENV sets.
fn declared(one: &Instruction, escape: char) -> Vec<String> {
    match command::read(one, escape, &|_| None) {
        Ok(Command::Arg(all)) => all.into_iter().map(|(name, _)| name).collect(),
        Ok(Command::Env(all)) => all.into_iter().map(|(name, _)| name).collect(),
        _ => Vec::new(),
    }
}

/// The variables that a text uses without a fallback: `$A` and `${A}`, but not `${A:-b}`.
pub(crate) fn variables(text: &str) -> impl Iterator<Item = &str> {
    text.split('$').skip(1).filter_map(|rest| {
        let inner = rest.strip_prefix('{').unwrap_or(rest);
        let (name, after) = inner.split_at(
            inner
                .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
                .unwrap_or(inner.len()),
        );
        (!name.is_empty() && (inner == rest || after.starts_with('}'))).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use crate::plan::tests::planned;

    #[test]
    fn each_rule_warns_of_its_mistake_and_not_of_the_fix() {
        for (rule, wrong, right) in [
            ("ConsistentInstructionCasing", "FROM a\nRun b", "from a\nrun b"),
            ("NoEmptyContinuation", "FROM a\nRUN b \\\n\n c", "FROM a\nRUN <<E\nb\n\nc\nE"),
            ("MultipleInstructionsDisallowed", "FROM a\nCMD []\nCMD []", "FROM a\nCMD []\nFROM a\nCMD []"),
            ("WorkdirRelativePath", "FROM a\nWORKDIR b", "FROM a\nWORKDIR /a\nWORKDIR b"),
            ("FromAsCasing", "FROM a as b", "FROM a AS b"),
            ("StageNameCasing", "FROM a AS Big", "FROM a AS big"),
            ("ReservedStageName", "FROM a AS context", "FROM a AS contexts"),
            ("DuplicateStageName", "FROM a AS b\nFROM a AS b", "FROM a AS b\nFROM a AS c"),
            ("UndefinedArgInFrom", "FROM a$B", "ARG B\nFROM a$B"),
            (
                "RedundantTargetPlatform",
                "FROM --platform=$TARGETPLATFORM a",
                "FROM --platform=$BUILDPLATFORM a",
            ),
            (
                "FromPlatformFlagConstDisallowed",
                "FROM --platform=linux/arm64 a",
                "FROM --platform=linux/arm64 a AS on-arm64",
            ),
            ("MaintainerDeprecated", "FROM a\nMAINTAINER b", "FROM a\nLABEL a=b"),
            ("JSONArgsRecommended", "FROM a\nCMD b", "FROM a\nSHELL [\"sh\"]\nCMD b"),
            ("LegacyKeyValueFormat", "FROM a\nENV a b", "FROM a\nLABEL \"a b\"=c"),
            ("ExposeInvalidFormat", "FROM a\nEXPOSE 80:80", "FROM a\nEXPOSE ${A:-80}"),
            ("ExposeProtoCasing", "FROM a\nEXPOSE 80/TCP", "FROM a\nEXPOSE 80/tcp"),
            ("SecretsUsedInArgOrEnv", "FROM a\nARG API_KEY", "FROM a\nARG PUBLIC_KEY KEYBOARD"),
            ("InvalidDefaultArgInFrom", "ARG B\nFROM a:$B", "ARG B=1\nFROM a:$B"),
            ("UndefinedVar", "FROM a\nENV A=$B", "FROM a\nARG B\nENV A=$B$PATH${C:-d}'$E'\nRUN $F"),
            ("CopyIgnoredFile", "FROM a\nCOPY ignored /", "FROM a\nCOPY . /"),
        ] {
            let rules = |text| {
                planned(text, "").unwrap().warnings.iter().map(|warning| warning.rule).collect::<Vec<_>>()
            };
            assert_eq!((rules(wrong), rules(right)), (vec![rule], vec![]));
        }
    }
}
