//! The secrets and configs of a task, as its container finds them. Those that are templates are filled in with what is
//! true of this task. Their values are in memory only, here as in the container.

use agent_engine::container::MemoryFile;
use proto::v1::{AssignedFile, FileKind, ServiceFile, TaskAssignment};
use template::Template;

use super::names::Names;

/// The kernel passes no longer variable to a program.
const MAX_VARIABLE_BYTES: usize = 128 * 1024 - 1;

/// All but the archives, with those that are variables in one file; `env` is what the container has for variables.
///
/// # Errors
/// When the controller did not send all that the task is to have, or a template asks for what there is not.
pub(crate) fn all(task: &TaskAssignment, names: &Names, env: &[String]) -> Result<Vec<MemoryFile>, String> {
    let wanted = task.container.as_ref().map_or(&[][..], |container| &container.files);
    if task.files.len() != wanted.len() {
        return Err(format!(
            "{} of its {} secrets and configs came from the controller: a version may be gone; update the service",
            task.files.len(),
            wanted.len()
        ));
    }
    let pairs: Vec<_> = wanted.iter().zip(&task.files).filter(|(wanted, _)| !wanted.is_archive).collect();
    let find = |function: &str, asked: &str| match function {
        "env" => Ok(variable(env, asked).to_owned()),
        kind => text(&pairs, kind, asked),
    };
    let mut files = Vec::new();
    let mut variables = Vec::new();
    for (wanted, file) in &pairs {
        let content = match &file.template {
            None => file.value.clone().unwrap_or_default().data,
            Some(template) => String::from_utf8(template.data.clone())
                .map_err(|_| "it is not UTF-8 text".to_owned())
                .and_then(|text| Template::of_file(&text)?.fill(&names.tree(), &find).map_err(Into::into))
                .map_err(|why| format!("{} {} cannot be rendered: {why}", word(wanted), wanted.source))?
                .into_bytes(),
        };
        if wanted.variable.is_empty() {
            files.push(MemoryFile {
                path: file.path.clone(),
                uid: file.uid,
                gid: file.gid,
                mode: file.mode,
                content,
            });
        } else {
            variables.push(as_variable(wanted, content)?);
        }
    }
    files.extend((!variables.is_empty()).then(|| MemoryFile::of_variables(&variables)));
    Ok(files)
}

/// `NAME=value`.
fn as_variable(wanted: &ServiceFile, content: Vec<u8>) -> Result<String, String> {
    let variable = String::from_utf8(content).ok().map(|value| format!("{}={value}", wanted.variable));
    variable.filter(|variable| !variable.contains('\0') && variable.len() <= MAX_VARIABLE_BYTES).ok_or_else(|| {
        format!(
            "{} {} cannot be the variable {}: it must be UTF-8 text without NUL bytes, shorter than 128 KiB; \
             mount it as a file instead",
            word(wanted),
            wanted.source,
            wanted.variable
        )
    })
}

/// As in Swarm, one that is not there is empty.
fn variable<'e>(env: &'e [String], name: &str) -> &'e str {
    let pairs = env.iter().rev().filter_map(|variable| variable.split_once('='));
    pairs.filter(|(known, _)| *known == name).map(|(_, value)| value).next().unwrap_or_default()
}

/// Another file of the task, by the name that it has in the container; a template as it was written.
fn text(pairs: &[(&ServiceFile, &AssignedFile)], kind: &str, asked: &str) -> Result<String, String> {
    let name = |file: &ServiceFile| if file.target.is_empty() { &file.source } else { &file.target }.clone();
    let those = || pairs.iter().filter(|(wanted, _)| word(wanted) == kind);
    let Some((_, file)) = those().find(|(wanted, _)| name(wanted) == asked) else {
        let known: Vec<String> = those().map(|(wanted, _)| name(wanted)).collect();
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        return Err(format!("the service has no {kind} {asked}; it has {known}"));
    };
    let value = file.value.as_ref().or(file.template.as_ref()).cloned().unwrap_or_default();
    String::from_utf8(value.data).map_err(|_| format!("{kind} {asked} is not UTF-8 text"))
}

fn word(file: &ServiceFile) -> &'static str {
    match file.kind() {
        FileKind::Secret => "secret",
        FileKind::Config => "config",
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::{ContainerSpec, FileValue};

    use super::*;

    /// The content of a config with this template, in a task that has two more files.
    fn filled(template: &str) -> Result<String, String> {
        let value = |text: &str| Some(FileValue { data: text.as_bytes().to_vec() });
        let wanted = |kind: FileKind, source: &str, target: &str| ServiceFile {
            kind: kind.into(),
            source: source.to_owned(),
            target: target.to_owned(),
            ..ServiceFile::default()
        };
        let files = vec![
            wanted(FileKind::Config, "app.conf", ""),
            wanted(FileKind::Secret, "key-2026", "key"),
            wanted(FileKind::Config, "motd", "/etc/motd"),
        ];
        let task = TaskAssignment {
            service_name: "db".into(),
            slot: 3,
            container: Some(ContainerSpec { files, ..ContainerSpec::default() }),
            files: vec![
                AssignedFile { template: value(template), ..AssignedFile::default() },
                AssignedFile { value: value("sesame"), ..AssignedFile::default() },
                AssignedFile { template: value("{{.Node.ID}}"), ..AssignedFile::default() },
            ],
            ..TaskAssignment::default()
        };
        let env = ["A=1".to_owned(), "B=x=y".to_owned()];
        let mut files = all(&task, &Names::of(&task, "id", "n1"), &env)?;
        assert_eq!((&files[1].content[..], &files[2].content[..]), (&b"sesame"[..], &b"id"[..]));
        Ok(String::from_utf8(files.remove(0).content).unwrap())
    }

    #[test]
    fn a_template_has_what_is_true_of_its_task() {
        for (template, expected) in [
            ("{{.Service.Name}}-{{.Task.Slot}} on {{.Node.Hostname}}", "db-3 on n1"),
            ("{{secret \"key\"}} {{config \"/etc/motd\"}}", "sesame {{.Node.ID}}"),
            ("{{env \"B\"}}{{if env \"NONE\"}}!{{end}}", "x=y"),
        ] {
            assert_eq!(filled(template).as_deref(), Ok(expected), "{template}");
        }
    }

    #[test]
    fn only_text_can_be_a_variable() {
        let wanted = ServiceFile { variable: "KEY".into(), ..ServiceFile::default() };
        assert_eq!(as_variable(&wanted, b"a=b\n".to_vec()).unwrap(), "KEY=a=b\n");
        for bad in [b"a\0B=c".to_vec(), vec![0xff], vec![b'x'; MAX_VARIABLE_BYTES]] {
            assert!(as_variable(&wanted, bad).unwrap_err().contains("mount it as a file"));
        }
    }

    #[test]
    fn what_it_asks_for_in_vain_is_named() {
        for (template, said) in [
            (
                "{{secret \"k\"}}",
                "config app.conf cannot be rendered: the service has no secret k; it has key",
            ),
            ("{{.Task.Name.First}}", "config app.conf cannot be rendered: there is no .Task.Name.First"),
        ] {
            assert_eq!(filled(template), Err(said.to_owned()));
        }
    }
}
