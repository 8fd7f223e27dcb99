//! The templates of Go, as far as Docker's users write them: for `--format` on a command line, and in secrets and configs
//! that are filled in for each task. `parse` reads one, `function` has what may be called in it; `print`
//! prints a value with it.
//!
//! A name fits whatever its case and without regard to `_`, so `.State.ExitCode` finds `exit_code`. The first name
//! of a path has to be there, and the error says which are; what is missing further down prints as `<no value>`,
//! as in Docker, but is an error in a file. Deliberately absent: `define`, `template`, and setting a variable anew.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod function;
mod parse;
mod print;
mod printf;

use serde_json::Value;

use self::parse::Node;
use self::print::Filling;

safe_text::message_error! {
    /// A template that cannot be parsed, or not be filled in with the given values.
    TemplateError
}

/// A template that has been read.
#[derive(Debug, Clone, PartialEq)]
pub struct Template {
    nodes: Vec<Node>,
}

impl std::str::FromStr for Template {
    type Err = TemplateError;

    /// Reads a template; `\t` and `\n` in it are a tab and a line feed.
    fn from_str(text: &str) -> Result<Self, TemplateError> {
        Ok(Self { nodes: parse::parse(&text.replace("\\t", "\t").replace("\\n", "\n"))? })
    }
}

/// Answers `{{secret "key"}}`: the name of the function, its argument, and what there is for it.
pub type Find<'f> = &'f dyn Fn(&str, &str) -> Result<String, String>;

impl Template {
    /// Reads the template in a file, whose backslashes are its own.
    pub fn of_file(text: &str) -> Result<Self, TemplateError> {
        Ok(Self { nodes: parse::parse(text)? })
    }

    /// A value as the template has it.
    pub fn render(&self, value: &Value) -> Result<String, TemplateError> {
        print::print(&self.nodes, value, None).map_err(Into::into)
    }

    /// A file: `secret`, `config` and `env` are answered by `find`, and nothing that is missing is passed over.
    pub fn fill(&self, value: &Value, find: Find<'_>) -> Result<String, TemplateError> {
        print::print(&self.nodes, value, Some(&Filling::new(find))).map_err(Into::into)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn render(template: &str) -> Result<String, String> {
        let value = json!({
            "ID": "abc", "names": ["a", "b"], "size": 7, "on": true, "empty": [],
            "state": {"exit_code": 3, "health": null},
            "Labels": {"part": "db", "x.y": "1"},
        });
        template.parse::<Template>()?.render(&value).map_err(Into::into)
    }

    #[test]
    fn templates_print_what_they_print_in_docker() {
        for (template, expected) in [
            ("{{.ID}}\\t{{ .size }}", "abc\t7"),
            ("{{.State.ExitCode}} {{.state.exit_code}}", "3 3"),
            ("{{json .Labels}}", r#"{"part":"db","x.y":"1"}"#),
            ("{{.Labels.part}} {{index .Labels \"x.y\"}} {{index .names 1}}", "db 1 b"),
            ("{{.Labels.none}}|{{.state.health}}", "<no value>|<no value>"),
            ("{{range .names}}[{{.}}{{$.ID}}]{{end}}", "[aabc][babc]"),
            ("{{range $i, $n := .names}}{{if $i}},{{end}}{{$n}}{{end}}", "a,b"),
            ("{{range $k, $v := .Labels}}{{$k}}={{$v}};{{end}}", "part=db;x.y=1;"),
            ("{{range .empty}}x{{else}}none{{end}}", "none"),
            ("{{if eq .ID \"abc\"}}yes{{else}}no{{end}}", "yes"),
            ("{{if not .on}}a{{else if and .on (gt .size 5)}}b{{end}}", "b"),
            ("{{with .state}}{{.exit_code}}{{end}}{{with .empty}}x{{end}}", "3"),
            ("{{join .names \"-\" | upper}} {{len .names}}", "A-B 2"),
            ("{{ .names | json }} {{.names}} {{.Labels}}", r#"["a","b"] [a b] map[part:db x.y:1]"#),
            ("a {{- .ID -}} b", "aabcb"),
            ("{{.Labels \"part\"}}{{.Labels \"none\"}}", "db"),
            ("{{/* nothing */}}{{`raw`}}{{\"q\\\"\"}}", "rawq\""),
            ("{{$x := .size}}{{if .on}}{{$x := 8}}{{$x}}{{end}}{{$x}}", "87"),
            ("{{printf \"%s=%03d\" .ID .size}}", "abc=007"),
            ("no action", "no action"),
        ] {
            assert_eq!(render(template), Ok(expected.to_owned()), "{template}");
        }
    }

    #[test]
    fn what_makes_no_sense_is_an_error_that_says_what_would() {
        for (template, said) in [
            ("{{.ID", "}}"),
            ("{{.Nonsense}}", "there are"),
            ("{{nonsense .ID}}", "json"),
            ("{{if .ID}}", "end"),
            ("{{end}}", "end"),
            ("{{}}", "empty"),
            ("{{.ID \"a}}", "quote"),
            ("{{range .ID}}{{end}}", "list"),
            ("{{$x}}", "$x"),
            ("{{if true}}{{$x := 1}}{{end}}{{$x}}", "$x"),
            ("{{$a, $b := .ID}}", "two variables"),
            ("{{$x = .ID}}", "{{$x := .ID}}"),
            ("{{index .names 9}}", "9"),
            ("{{define \"a\"}}{{end}}", "define"),
        ] {
            let error = render(template).expect_err(template);
            assert!(error.contains(said), "{template}: {error}");
        }
        assert_eq!(render("{{env `A`}}"), Err("env is available only in secrets and configs".into()));
        let deep = format!("{{{{{}.ID{}}}}}", "(".repeat(1_000), ")".repeat(1_000));
        assert!(render(&deep).is_err());
    }

    fn fill(text: &str) -> Result<String, String> {
        let value = json!({"Task": {"Slot": 3}, "letters": ["a", "b", "c", "d", "e", "f", "g", "h"]});
        let find = |kind: &str, name: &str| match (kind, name) {
            ("secret", "key") => Ok("s".to_owned()),
            ("secret", "long") => Ok("s".repeat(500 << 10)),
            _ => Err(format!("no {kind} {name}")),
        };
        Template::of_file(text)?.fill(&value, &find).map_err(Into::into)
    }

    #[test]
    fn a_file_is_filled_in_or_says_what_is_missing() {
        assert_eq!(fill("a\\t{{.Task.Slot}}-{{secret \"key\" | upper}}\n"), Ok("a\\t3-S\n".to_owned()));
        for (text, said) in [
            ("{{.Task.Slt}}", "there is no .Task.Slt"),
            ("{{if .Task.Slt}}{{end}}", "there is no .Task.Slt"),
            ("{{.Tsk}}", "there is no .Tsk; there are"),
            ("{{env \"A\"}}", "no env A"),
            ("{{secret}}", "secret takes one name, as in {{secret \"NAME\"}}"),
        ] {
            let error = fill(text).expect_err(text);
            assert!(error.contains(said), "{text}: {error}");
        }
    }

    #[test]
    fn a_file_that_takes_too_long_is_given_up() {
        let text = format!("{}{}", "{{range $.letters}}".repeat(20), "{{end}}".repeat(20));
        assert_eq!(fill(&text), Err("the template prints more than 20000 parts".to_owned()));
        let text = format!("{{{{$x := secret \"long\"}}}}{}", "{{len $x}}".repeat(100));
        assert_eq!(fill(&text), Err("the template prints more than 20000 parts".to_owned()));
    }
}
