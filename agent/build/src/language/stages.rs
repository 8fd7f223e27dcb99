//! Instructions to stages: where each begins, what it is called and what it is based on.

use super::ParseError;
use super::command::arguments;
use super::lines::{Dockerfile, Instruction, Keyword};
use super::words::{Values, expand};

/// What follows FROM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Base {
    Scratch,
    Stage(usize),
    Image(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stage {
    /// `FROM ... AS name`, in lower case.
    pub(crate) name: Option<String>,
    pub(crate) base: Base,
    pub(crate) platform: Option<String>,
    /// The first one is the FROM.
    pub(crate) instructions: Vec<Instruction>,
}

/// A file's stages, and the arguments that stand before them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stages {
    pub(crate) stages: Vec<Stage>,
    pub(crate) arguments: Vec<(String, Option<String>)>,
}

/// Groups instructions into stages. `given` looks up `--build-arg` values and predefined arguments.
///
/// # Errors
/// A malformed FROM, or an instruction other than ARG before the first one.
pub(crate) fn group(file: &Dockerfile, given: Values<'_>) -> Result<Stages, ParseError> {
    let mut stages: Vec<Stage> = Vec::new();
    let declared = globals(file, given)?;
    for instruction in &file.instructions {
        let error = |reason: String| ParseError::new(instruction.line, reason);
        match (instruction.keyword, stages.last_mut()) {
            (Keyword::From, _) => {
                let known = |name: &str| global(name, &declared, given);
                let stage = begin(instruction, &stages, file.escape, &known)?;
                stages.push(stage);
            }
            (_, Some(stage)) => stage.instructions.push(instruction.clone()),
            (Keyword::Arg, None) => {}
            (_, None) => {
                let name = instruction.keyword.name();
                return Err(error(format!(
                    "no build stage in current context: {name} comes before the first FROM"
                )));
            }
        }
    }
    if stages.is_empty() {
        return Err(ParseError::new(1, "no build stage in current context: there is no FROM"));
    }
    let arguments = declared.into_iter().map(|(name, value)| {
        let value = given(&name).or(value);
        (name, value)
    });
    Ok(Stages { arguments: arguments.collect(), stages })
}

/// The arguments that a file declares before its first FROM, with their defaults.
///
/// # Errors
/// A malformed ARG.
pub(crate) fn globals(
    file: &Dockerfile,
    given: Values<'_>,
) -> Result<Vec<(String, Option<String>)>, ParseError> {
    let mut declared = Vec::new();
    for instruction in file.instructions.iter().take_while(|one| one.keyword == Keyword::Arg) {
        let known = |name: &str| global(name, &declared, given);
        let more = arguments(&instruction.text, file.escape, &known);
        declared.extend(more.map_err(|reason| ParseError::new(instruction.line, reason))?);
    }
    Ok(declared)
}

/// Whether an argument, such as `TARGETARCH`, is known before the first FROM without a declaration.
pub(super) fn is_predefined(name: &str) -> bool {
    let rest = name.strip_prefix("TARGET").or_else(|| name.strip_prefix("BUILD"));
    matches!(rest, Some("PLATFORM" | "OS" | "ARCH" | "VARIANT" | "STAGE"))
}

/// The value of an argument outside any stage. A `--build-arg` counts only if the name is declared or predefined.
fn global(name: &str, declared: &[(String, Option<String>)], given: Values<'_>) -> Option<String> {
    match declared.iter().rfind(|(known, _)| known == name) {
        Some((_, default)) => given(name).or_else(|| default.clone()),
        None => given(name).filter(|_| is_predefined(name)),
    }
}

/// Parses a FROM. Its base may be one of the `earlier` stages.
fn begin(
    from: &Instruction,
    earlier: &[Stage],
    escape: char,
    values: Values<'_>,
) -> Result<Stage, ParseError> {
    let error = |reason: String| ParseError::new(from.line, reason);
    let words: Vec<&str> = from.text.split_whitespace().collect();
    let (base, name) = match words[..] {
        [base] => (base, None),
        [base, keyword, name] if keyword.eq_ignore_ascii_case("as") => {
            (base, Some(name.to_ascii_lowercase()))
        }
        _ => return Err(error("FROM requires either one or three arguments".to_owned())),
    };
    if let Some(name) = &name {
        let is_name = name.starts_with(|letter: char| letter.is_ascii_lowercase())
            && name.chars().all(|letter| {
                letter.is_ascii_lowercase() || letter.is_ascii_digit() || "-_.".contains(letter)
            });
        if !is_name {
            return Err(error(format!(
                "invalid name for build stage: {name:?}, name can't start with a number or contain symbols"
            )));
        }
    }
    let mut platform = None;
    for (flag, value) in &from.flags {
        if flag != "platform" {
            return Err(error(format!("unknown flag: {flag}; the only valid flag is --platform")));
        }
        platform = Some(expand(value, escape, values).map_err(error)?).filter(|value| !value.is_empty());
    }
    let image = expand(base, escape, values).map_err(error)?;
    if image.is_empty() {
        return Err(error(format!("base name ({base}) should not be blank: give the argument a value")));
    }
    let base = match number_of(&image, earlier) {
        _ if image == "scratch" => Base::Scratch,
        Some(number) => Base::Stage(number),
        None => Base::Image(image),
    };
    Ok(Stage { name, base, platform, instructions: vec![from.clone()] })
}

/// The last stage of that name.
fn number_of(name: &str, stages: &[Stage]) -> Option<usize> {
    let name = name.to_ascii_lowercase();
    stages.iter().rposition(|stage| stage.name.as_ref() == Some(&name))
}

impl Stages {
    /// A stage by its name or number.
    pub(crate) fn find(&self, name: &str) -> Option<usize> {
        number_of(name, &self.stages)
            .or_else(|| name.parse().ok().filter(|number| *number < self.stages.len()))
    }

    /// The stage that is wanted, by name or number; the last one when none is named.
    pub(crate) fn target(&self, wanted: &str) -> Result<usize, ParseError> {
        let last = self.stages.len() - 1;
        if wanted.is_empty() {
            return Ok(last);
        }
        self.find(wanted).ok_or_else(|| {
            let names: Vec<&str> = self.stages.iter().filter_map(|stage| stage.name.as_deref()).collect();
            let known = if names.is_empty() {
                "no stage has a name".to_owned()
            } else {
                format!("available stages: {}", names.join(", "))
            };
            ParseError::new(1, format!("target stage {wanted:?} could not be found; {known}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::language::lines::parse;

    fn read(text: &str) -> Result<Stages, String> {
        let given = |name: &str| match name {
            "V" => Some("9".to_owned()),
            "TARGETARCH" => Some("amd64".to_owned()),
            _ => None,
        };
        group(&parse(text).unwrap(), &given).map_err(|error| error.to_string())
    }

    #[test]
    fn a_base_is_an_image_or_an_earlier_stage() {
        let read = read(
            "ARG V=1\nARG W=w$V\nFROM a:$V-$W AS Build\nRUN x\nFROM b-$TARGETARCH\nFROM build\nCOPY --from=1 /x /y\n\
             FROM scratch\nRUN --mount=from=build,target=/x y\nFROM c\n",
        )
        .unwrap();
        assert_eq!(read.stages[0].base, Base::Image("a:9-w9".into()));
        assert_eq!(read.stages[1].base, Base::Image("b-amd64".into()));
        assert_eq!((&read.stages[2].base, &read.stages[3].base), (&Base::Stage(0), &Base::Scratch));
        assert_eq!((read.target(""), read.target("BUILD"), read.target("1")), (Ok(4), Ok(0), Ok(1)));
        assert!(read.target("bild").unwrap_err().reason.contains("available stages: build"));
    }

    #[test]
    fn what_does_not_fit_is_named_with_its_line() {
        for (text, reason) in [
            ("RUN x\nFROM a\n", "line 1: no build stage"),
            ("FROM a b\n", "one or three"),
            ("FROM a AS 1x\n", "invalid name"),
            ("ARG a\n", "no FROM"),
            ("FROM $X\n", "should not be blank"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }

    #[test]
    fn from_sees_a_build_argument_only_if_it_is_declared_or_predefined() {
        let given = |name: &str| Some(name.to_lowercase());
        let base = |text| group(&parse(text).unwrap(), &given).unwrap().stages.remove(0).base;
        assert_eq!(base("FROM os:${TAG:-default}"), Base::Image("os:default".into()));
        assert_eq!(base("FROM os:${BUILD_TAG:-default}"), Base::Image("os:default".into()));
        assert_eq!(base("ARG BUILD_TAG\nFROM os:$BUILD_TAG"), Base::Image("os:build_tag".into()));
        assert_eq!(base("FROM os:$BUILDARCH"), Base::Image("os:buildarch".into()));
    }

    #[test]
    fn from_does_not_see_later_stages_or_arguments_of_a_stage() {
        let read = read("FROM later\nARG W=1\nFROM os:${W:-default} AS later").unwrap();
        assert_eq!(read.stages[0].base, Base::Image("later".into()));
        assert_eq!(read.stages[1].base, Base::Image("os:default".into()));
    }
}
