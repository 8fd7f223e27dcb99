//! The command line that gives a stack its git options again, for when its removal has dropped them.

use ctl_client::Target;

use crate::cmd::stack::runs;
use crate::global::Global;

/// `None` if the stack does not follow git. Files that were given, such as a CA's, are left for the user to name.
pub(in crate::cmd::stack) async fn command_to_follow_again(global: &Global, stack: &str) -> Option<String> {
    let followed = runs::get(&mut Target::from(global).git().await.ok()?, stack).await.ok()?;
    let options = followed.options.unwrap_or_default();
    let previews = options.previews.clone().unwrap_or_default();
    let file = |content: &str| if content.is_empty() { "" } else { "FILE" };

    let mut values = vec![
        ("--branch", followed.branch.as_str()),
        ("--as", &followed.user),
        ("--credential", &options.credential),
        ("--ssh-key", &options.ssh_key),
        ("--known-hosts", file(&options.known_hosts)),
        ("--ca", file(&options.ca)),
        ("--env-secret", &options.env_secret),
        ("--registry-secret", &options.registry_secret),
        ("--forge-url", &options.forge_url),
        ("--data-from", &previews.data_from),
        ("--preview-domain", &previews.domain),
        ("--preview-env-secret", &previews.env_secret),
    ];
    values.extend(options.files.iter().map(|file| ("-f", file.as_str())));
    values.extend(options.profiles.iter().map(|profile| ("--profile", profile.as_str())));
    let switches = [
        ("--previews", followed.has_previews),
        ("--no-status", options.no_status),
        ("--allow-force-push", options.allow_force_push),
        ("--allow-http", options.allow_http),
    ];

    let mut words = vec!["ctl", "stack", "follow", stack, &followed.url];
    words.extend(values.into_iter().filter(|(_, value)| !value.is_empty()).flat_map(<[&str; 2]>::from));
    words.extend(switches.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| name));
    Some(dashboard::shell(&words))
}
