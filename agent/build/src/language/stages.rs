//! Instructions to stages: where each begins, what it is called and what it is based on.

use super::Fault;
use super::command::arguments;
use super::lines::{Dockerfile, Instruction, Keyword};
use super::words::{Values, expand};

/// What a stage begins with.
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
    /// FROM itself first.
    pub(crate) instructions: Vec<Instruction>,
}

/// A file's stages, and the arguments that stand before them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stages {
    pub(crate) stages: Vec<Stage>,
    pub(crate) arguments: Vec<(String, Option<String>)>,
}

/// Groups instructions. `given` are the values of arguments that somebody gave, or that every build has.
///
/// # Errors
/// With the line of the instruction that does not fit.
pub(crate) fn group(file: &Dockerfile, given: Values<'_>) -> Result<Stages, Fault> {
    let mut stages: Vec<Stage> = Vec::new();
    let mut declared: Vec<(String, Option<String>)> = Vec::new();
    for instruction in &file.instructions {
        let fault = |reason: String| Fault::new(instruction.line, reason);
        match (instruction.keyword, stages.last_mut()) {
            (Keyword::From, _) => {
                let known = |name: &str| {
                    let declared = declared.iter().rfind(|(known, _)| known == name);
                    declared
                        .and_then(|(_, value)| given(name).or_else(|| value.clone()))
                        .or_else(|| platform(name, given))
                };
                let stage = begin(instruction, &stages, file.escape, &known)?;
                stages.push(stage);
            }
            (_, Some(stage)) => stage.instructions.push(instruction.clone()),
            (Keyword::Arg, None) => {
                let known = |name: &str| {
                    let earlier = declared.iter().rfind(|(known, _)| known == name);
                    earlier
                        .and_then(|(_, value)| given(name).or_else(|| value.clone()))
                        .or_else(|| platform(name, given))
                };
                let more = arguments(&instruction.text, file.escape, &known).map_err(fault)?;
                declared.extend(more);
            }
            (_, None) => {
                let name = instruction.keyword.name();
                return Err(fault(format!(
                    "no build stage in current context: {name} comes before the first FROM"
                )));
            }
        }
    }
    if stages.is_empty() {
        return Err(Fault::new(1, "no build stage in current context: there is no FROM"));
    }
    let arguments = declared.into_iter().map(|(name, value)| {
        let value = given(&name).or(value);
        (name, value)
    });
    Ok(Stages { arguments: arguments.collect(), stages })
}

/// `TARGETARCH` and its like are known without being declared, before the first FROM.
fn platform(name: &str, given: Values<'_>) -> Option<String> {
    (name.starts_with("TARGET") || name.starts_with("BUILD")).then(|| given(name)).flatten()
}

fn begin(from: &Instruction, earlier: &[Stage], escape: char, values: Values<'_>) -> Result<Stage, Fault> {
    let fault = |reason: String| Fault::new(from.line, reason);
    let words: Vec<&str> = from.text.split_whitespace().collect();
    let (base, name) = match words[..] {
        [base] => (base, None),
        [base, keyword, name] if keyword.eq_ignore_ascii_case("as") => {
            (base, Some(name.to_ascii_lowercase()))
        }
        _ => return Err(fault("FROM requires either one or three arguments".to_owned())),
    };
    if let Some(name) = &name {
        let is_name = name.starts_with(|letter: char| letter.is_ascii_lowercase())
            && name.chars().all(|letter| {
                letter.is_ascii_lowercase() || letter.is_ascii_digit() || "-_.".contains(letter)
            });
        if !is_name {
            return Err(fault(format!(
                "invalid name for build stage: {name:?}, name can't start with a number or contain symbols"
            )));
        }
    }
    let mut platform = None;
    for (flag, value) in &from.flags {
        if flag != "platform" {
            return Err(fault(format!("unknown flag: {flag}; the only valid flag is --platform")));
        }
        platform = Some(expand(value, escape, values).map_err(fault)?).filter(|value| !value.is_empty());
    }
    let image = expand(base, escape, values).map_err(fault)?;
    if image.is_empty() {
        return Err(fault(format!("base name ({base}) should not be blank: give the argument a value")));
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
    pub(crate) fn target(&self, wanted: &str) -> Result<usize, Fault> {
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
            Fault::new(1, format!("target stage {wanted:?} could not be found; {known}"))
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
        group(&parse(text).unwrap(), &given).map_err(|fault| fault.to_string())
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
            let fault = read(text).unwrap_err();
            assert!(fault.contains(reason), "{text}: {fault}");
        }
    }
}
