//! Fails when a flag for a length of time does not take a duration such as `90s`.

use clap::{Arg, Command};

/// Words in the name of a flag or of its value that stand for a length of time.
const TIME_WORDS: [&str; 9] =
    ["deadline", "delay", "duration", "expiry", "interval", "seconds", "secs", "timeout", "ttl"];

/// Checks the flags of a command and of all below it.
///
/// # Panics
/// If one of them takes only a number.
pub fn check(command: &Command) {
    for flag in command.get_arguments().filter(|flag| is_length_of_time(flag)) {
        let value = Arg::new("value").value_parser(flag.get_value_parser().clone());
        for text in ["90s", "5m"] {
            let parsed = Command::new("flag").arg(value.clone()).try_get_matches_from(["flag", text]);
            assert!(parsed.is_ok(), "{} of `{}` does not take {text}", flag.get_id(), command.get_name());
        }
    }
    command.get_subcommands().for_each(check);
}

fn is_length_of_time(flag: &Arg) -> bool {
    let values = flag.get_value_names().unwrap_or_default().iter().map(clap::builder::Str::as_str);
    let mut words = values.chain(flag.get_long().unwrap_or_default().split('-'));
    let is_time = |word: &str| word == "TIME" || TIME_WORDS.contains(&word.to_lowercase().as_str());
    flag.get_action().takes_values() && words.any(is_time)
}

#[test]
#[should_panic(expected = "timeout of `stop` does not take 90s")]
fn a_timeout_that_is_only_a_number_is_found() {
    let flag = Arg::new("timeout").long("timeout").value_parser(clap::value_parser!(u32));
    check(&Command::new("ctl").subcommand(Command::new("stop").arg(flag)));
}
