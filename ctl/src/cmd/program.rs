//! Lines that end with the command of another program: `run IMAGE [COMMAND]...`, `exec CONTAINER COMMAND...`. The first
//! word that is no option says where it runs and ends the options of `ctl`. All that follows is the program's, however it
//! looks, `--` too; so the grammar has one argument for both.

use crate::error::{CommandError, Kind};

/// Where it runs, and the command.
pub(super) fn split(mut words: Vec<String>) -> (String, Vec<String>) {
    let command = words.split_off(words.len().min(1));
    (words.pop().unwrap_or_default(), command)
}

/// The error of a program that is not there, with where an option should have stood if the program is called like one.
pub(super) fn misplaced(error: CommandError, command: &[String]) -> CommandError {
    match command.first() {
        Some(first) if error.kind == Kind::NoProgram && first.starts_with('-') => error.hint(format!(
            "{first} was treated as the command to run: put options of ctl before the image or container name"
        )),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_word_is_the_place_and_the_rest_the_command() {
        let words = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(split(words("web -- -e x")), ("web".to_owned(), words("-- -e x")));
        assert_eq!(split(words("web")), ("web".to_owned(), Vec::new()));
        assert_eq!(split(Vec::new()), (String::new(), Vec::new()));
    }

    #[test]
    fn only_an_option_that_became_the_program_is_told_as_such() {
        let hints = |kind, first: &str| {
            misplaced(CommandError::new(kind, "it failed"), &[first.to_owned()]).hints.len()
        };
        assert_eq!((hints(Kind::NoProgram, "-it"), hints(Kind::NoProgram, "bash")), (1, 0));
        assert_eq!(hints(Kind::NotFound, "-it"), 0);
    }
}
