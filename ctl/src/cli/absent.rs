//! Commands that people know from Docker and `ctl` has not, each with what does its work here.

use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::error::{CommandError, Kind};

/// Words of Docker's command line, why they are no commands here, and what to do instead.
const ABSENT: [(&[&str], &str, &str); 5] = [
    (&["buildx", "bake"], "build images with `ctl build`, or with Docker's own client", "ctl build -t app ."),
    (
        &["compose"],
        "`ctl deploy` runs a Compose file on the cluster, and Docker's own compose runs it on this host",
        "DOCKER_HOST=unix:///run/roadstead/docker.sock docker compose up",
    ),
    (
        &["swarm"],
        "start a controller to create a cluster, then join hosts to it with a token",
        "on one machine:  ctl dev;  a token for further hosts:  ctl cluster token",
    ),
    (
        &["search"],
        "searching registries is not supported; pull an image by its full name",
        "ctl pull registry.example/team/app:1",
    ),
    (&["plugin"], "plugins are not supported", "see the built-in features:  ctl info"),
];

/// What is to be said of a command that is one of these.
pub(crate) fn absent(error: &clap::Error) -> Option<CommandError> {
    let Some(ContextValue::String(verb)) = error.get(ContextKind::InvalidSubcommand) else { return None };
    let is_one =
        |words: &[&str]| error.kind() == ErrorKind::InvalidSubcommand && words.contains(&verb.as_str());
    let (_, reason, instead) = ABSENT.iter().find(|(words, ..)| is_one(words))?;
    Some(CommandError::new(Kind::Usage, format!("there is no `ctl {verb}`: {reason}")).hint(*instead))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_known_command_that_is_not_there_says_what_does_its_work() {
        let said = |line: &str| {
            let line: Vec<_> = line.split(' ').map(Into::into).collect();
            crate::cli::parse(&line).err().and_then(|error| absent(&error)).map(|error| error.to_string())
        };
        assert!(said("ctl buildx build .").is_some_and(|text| text.contains("`ctl build`")));
        assert!(said("ctl compose up").is_some());
        assert_eq!((said("ctl nonsense"), said("ctl run"), said("ctl run bake")), (None, None, None));
    }

    #[test]
    fn what_is_there_is_not_said_to_be_absent() {
        use clap::CommandFactory;
        let grammar = crate::cli::Cli::command();
        let there =
            ABSENT.iter().flat_map(|(words, ..)| *words).find(|word| grammar.find_subcommand(word).is_some());
        assert_eq!(there, None);
    }
}
