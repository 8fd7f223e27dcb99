//! Recognises a health check that failed because its program is not in the container, as `curl` is not in many images.

use super::health::HealthResult;

/// What a shell exits with when it cannot find a program.
pub(super) const NOT_FOUND: i32 = 127;
const MAX_NAME_BYTES: usize = 128;

/// The program that is missing, if that is why this run of `command` has failed.
pub(super) fn of(command: &[String], result: &HealthResult) -> Option<String> {
    let script = match command {
        [_shell, option, script, ..] if option == "-c" => script,
        _ => command.first()?,
    };
    let named = last_complaint(&result.output).filter(|program| script.contains(program));

    let program = match named {
        Some(program) if result.exit_code == NOT_FOUND || !has_alternative(script, program) => program,
        // The shell's complaint was sent to /dev/null.
        None if result.exit_code == NOT_FOUND => script.split_whitespace().next()?,
        _ => return None,
    };
    (result.exit_code != 0 && program.len() <= MAX_NAME_BYTES).then(|| program.to_owned())
}

/// The program in a last line such as `/bin/sh: 1: curl: not found`.
fn last_complaint(output: &str) -> Option<&str> {
    let line = output.trim_end().lines().last()?;
    let rest = line.strip_suffix(": not found").or_else(|| line.strip_suffix(": command not found"))?;

    let (shell, program) = rest.rsplit_once(": ")?;
    let is_of_shell = shell.split(':').next().is_some_and(|name| name.ends_with("sh"));
    is_of_shell.then_some(program)
}

/// Whether the script tries something else, as `curl ... || wget ...` does. Then it is that which has failed.
fn has_alternative(script: &str, program: &str) -> bool {
    let after = script.rsplit_once(program).map_or("", |(_, after)| after);
    let mut alternatives = after.split("||").skip(1).filter_map(|command| command.split_whitespace().next());

    alternatives.any(|first_word| !["exit", "false"].contains(&first_word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(script: &str, exit_code: i32, output: &str) -> Option<String> {
        let command = ["/bin/sh", "-c", script].map(str::to_owned);
        of(&command, &HealthResult { started_at_ms: 0, ended_at_ms: 0, exit_code, output: output.to_owned() })
    }

    #[test]
    fn each_shell_names_the_program_in_its_own_way() {
        for output in [
            "/bin/sh: 1: curl: not found\n",
            "/bin/sh: curl: not found",
            "bash: line 1: curl: command not found",
        ] {
            assert_eq!(missing("curl -f http://localhost || exit 1", 1, output).unwrap(), "curl");
        }
        assert_eq!(missing("curl localhost >/dev/null 2>&1", 127, "").unwrap(), "curl");
    }

    #[test]
    fn a_check_that_has_run_and_failed_is_not_missing() {
        assert_eq!(missing("curl localhost/health", 22, "error: /health: not found"), None);
        assert_eq!(missing("curl localhost || wget -q localhost", 1, "/bin/sh: curl: not found"), None);
        assert_eq!(missing("curl localhost; true", 0, "/bin/sh: curl: not found"), None);
    }
}
