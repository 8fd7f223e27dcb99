//! Checks what a stack is asked to follow, and who asks.

use std::ops::RangeInclusive;
use std::time::Duration;

use container_spec::git::{Url, is_branch, is_relative_path};
use controller_api::access::require;
use controller_api::error::ApiError;
use controller_api::find;
use controller_base::caller::Caller;
use controller_core::access::{Action, Object, keeps_rights, may};
use controller_core::object::git::{Previews, Source, Target};
use controller_core::preview::{DEFAULT_MAX, data};
use controller_core::{FileId, FileKind, Refusal, Stack, State, User, UserRole};
use proto::v1;

use crate::{Context, forge, remote};

const INTERVAL_SECONDS: RangeInclusive<u32> = 5..=24 * 3600;
/// Of files, and of profiles.
const MAX_ITEMS: usize = 32;
/// Of known hosts, and of CA certificates.
const MAX_TEXT_BYTES: usize = 64 << 10;
const MAX_NAME_BYTES: usize = 255;
const MAX_PREVIEWS: u32 = 100;

fn ensure(holds: bool, rule: &str) -> Result<(), ApiError> {
    if holds { Ok(()) } else { Err(Refusal::Malformed(rule.to_owned()).into()) }
}

fn url(text: &str, request: &v1::FollowBranchRequest) -> Result<Url, ApiError> {
    let url = text.parse::<Url>().map_err(|rule| Refusal::Malformed(rule.to_string()))?;
    let rule = "with http://, whoever is on the network can change what is deployed; use https:// or SSH, or have an administrator add --allow-http";
    ensure(url.scheme != "http" || request.allow_http, rule)?;
    Ok(url)
}

/// The source, without its forge.
pub(super) fn check(
    state: &State,
    caller: &Caller,
    request: &v1::FollowBranchRequest,
) -> Result<Source, ApiError> {
    check_values(request)?;
    let user = user(state, caller, request)?;
    let secret = |name: &str| secret(state, caller, name);
    let mut source = Source {
        files: request.files.clone(),
        profiles: request.profiles.clone(),
        credential: secret(&request.credential)?,
        ssh_key: secret(&request.ssh_key)?,
        known_hosts: request.known_hosts.clone(),
        ca: request.ca.clone(),
        env_secret: secret(&request.env_secret)?,
        registry_secret: secret(&request.registry_secret)?,
        allow_force_push: request.allow_force_push,
        ..Source::new(&request.url, &request.branch, user.id)
    };
    let is_admin = caller.user(state).is_none_or(|own| own.role == UserRole::Admin);
    if !is_admin && (request.allow_http || request.max_bytes > source.max_bytes) {
        return Err(ApiError::Denied(
            "only administrators may use --allow-http, or raise --max-size".to_owned(),
        ));
    }
    if state.records(controller_core::generation::VARIABLES) {
        source.forge_url.clone_from(&request.forge_url);
    }
    if request.max_bytes != 0 {
        source.max_bytes = request.max_bytes;
    }
    if request.interval_seconds != 0 {
        source.interval = Duration::from_secs(request.interval_seconds.into());
    }
    if let Some(asked) = &request.previews {
        let data_from = (!asked.data_from.is_empty() && asked.data_from != request.stack)
            .then(|| data::source_stack(state, &request.stack, &asked.data_from));
        source.previews = Some(Previews {
            data_from: data_from.transpose()?.unwrap_or_else(|| asked.data_from.clone()),
            domain: asked.domain.clone(),
            env_secret: secret(&asked.env_secret)?,
            max_previews: if asked.max_previews == 0 { DEFAULT_MAX } else { asked.max_previews },
        });
    }
    Ok(source)
}

/// The request that would give a stack this source again.
pub(super) fn options(state: &State, stack: &str, source: &Source) -> v1::FollowBranchRequest {
    let name = |secret: Option<FileId>| {
        secret.and_then(|id| state.file(&id)).map(|file| file.name.clone()).unwrap_or_default()
    };
    let previews = source.previews.as_ref().map(|previews| v1::PullRequestPreviews {
        data_from: previews.data_from.clone(),
        domain: previews.domain.clone(),
        env_secret: name(previews.env_secret),
        max_previews: previews.max_previews,
    });

    v1::FollowBranchRequest {
        stack: stack.to_owned(),
        url: source.url.clone(),
        branch: source.branch.clone(),
        user: state.user_name(source.user.as_str()).unwrap_or_default().to_owned(),
        files: source.files.clone(),
        profiles: source.profiles.clone(),
        credential: name(source.credential),
        ssh_key: name(source.ssh_key),
        known_hosts: source.known_hosts.clone(),
        ca: source.ca.clone(),
        env_secret: name(source.env_secret),
        registry_secret: name(source.registry_secret),
        forge_url: source.forge_url.clone(),
        interval_seconds: u32::try_from(source.interval.as_secs()).unwrap_or(u32::MAX),
        max_bytes: source.max_bytes,
        allow_force_push: source.allow_force_push,
        allow_http: [&source.url, &source.forge_url].iter().any(|url| url.starts_with("http://")),
        previews,
        no_status: source.credential.is_some() && !source.sets_status,
    }
}

pub(super) fn shared_env_warning(source: &Source) -> Option<String> {
    let of_previews = source.previews.as_ref()?.env_secret?;
    if source.env_secret != Some(of_previews) {
        return None;
    }
    Some(
        "previews get the same secret as the stack itself, so every pull request can read its passwords"
            .to_owned(),
    )
}

fn check_values(request: &v1::FollowBranchRequest) -> Result<(), ApiError> {
    Stack::check_name(&request.stack)?;
    let is_ssh = url(&request.url, request)?.scheme == "ssh";
    ensure(
        !is_ssh || !request.ssh_key.is_empty() && !request.known_hosts.is_empty(),
        "SSH needs --ssh-key with a secret, and --known-hosts with a file that has the forge's host key",
    )?;
    ensure(
        request.branch.is_empty() || is_branch(&request.branch),
        "--branch: expected the name of one branch",
    )?;
    ensure(
        request.files.iter().all(|file| is_relative_path(file)),
        "--file: expected a path from the repository's root, without \"..\"",
    )?;
    ensure(
        request.files.len().max(request.profiles.len()) <= MAX_ITEMS,
        &format!("name at most {MAX_ITEMS} files and {MAX_ITEMS} profiles"),
    )?;
    let previews = request.previews.clone().unwrap_or_default();
    let is_short = |name: &String| name.len() <= MAX_NAME_BYTES;
    ensure(
        request.profiles.iter().chain([&previews.domain]).all(is_short),
        &format!("a profile or domain has at most {MAX_NAME_BYTES} bytes"),
    )?;
    ensure(previews.max_previews <= MAX_PREVIEWS, &format!("--max-previews: at most {MAX_PREVIEWS}"))?;
    ensure(
        request.ca.len().max(request.known_hosts.len()) <= MAX_TEXT_BYTES,
        "--ca and --known-hosts have at most 64 KiB each; keep only the forge's entries",
    )?;
    ensure(
        request.ca.is_empty() || forge::is_ca(&request.ca),
        "--ca: expected certificates in PEM, and no private key",
    )?;
    ensure(
        !request.known_hosts.contains("PRIVATE KEY"),
        "--known-hosts: expected the output of ssh-keyscan, not a private key",
    )?;
    ensure(
        request.interval_seconds == 0 || INTERVAL_SECONDS.contains(&request.interval_seconds),
        "--interval: expected 5s to 24h",
    )
}

/// Whoever can push acts as this user, so the caller must have all of that user's rights.
fn user<'a>(
    state: &'a State,
    caller: &Caller,
    request: &v1::FollowBranchRequest,
) -> Result<&'a User, ApiError> {
    let stack = &request.stack;
    let own = caller.user(state);
    let named = if request.user.is_empty() {
        own
    } else {
        state.users().map(AsRef::as_ref).find(|user| user.name == request.user)
    };
    let stacks = format!(
        "--stack {stack}{}",
        if request.previews.is_some() { format!(" --stack '{stack}-pr-*'") } else { String::new() }
    );
    let may_deploy =
        |user: &User, target: Target| may(user, Action::Change, &Object::stack(&target.stack(stack)));
    let is_fit = |user: &&User| {
        user.role == UserRole::Operator
            && user.person.is_none()
            && may_deploy(user, Target::Branch)
            && (request.previews.is_none() || may_deploy(user, Target::PullRequest(u64::MAX)))
    };
    let user = named.filter(is_fit).ok_or_else(|| {
        ApiError::Precondition(format!(
            "--as must name an operator of these stacks, who is no administrator and no person; create one:  ctl user create NAME --role operator {stacks} --no-bundle"
        ))
    })?;
    let Some(own) = own.filter(|own| own.role < UserRole::Admin) else { return Ok(user) };
    if caller.session().is_some() && own.person.is_none() {
        return Err(ApiError::Denied(
            "a job's login cannot make a stack follow git, since that would outlast the login".to_owned(),
        ));
    }
    if !keeps_rights(user, own) {
        return Err(ApiError::Denied(format!(
            "user {} has rights that you lack; ask an administrator to run this command",
            user.name
        )));
    }
    Ok(user)
}

/// The caller chooses where it is sent. The user of the runs needs no right to it, and so cannot mount it.
fn secret(state: &State, caller: &Caller, name: &str) -> Result<Option<FileId>, ApiError> {
    if name.is_empty() {
        return Ok(None);
    }
    let file = find::file(state, FileKind::Secret, name)?;
    caller.user(state).map_or(Ok(()), |user| require(user, Action::Use, &Object::file(file)))?;
    Ok(Some(file.id))
}

/// Finds the forge's API if anything needs it, and returns warnings.
pub(super) async fn add_forge(
    context: &Context,
    request: &v1::FollowBranchRequest,
    source: &mut Source,
) -> Result<Vec<String>, ApiError> {
    let wants_status = source.credential.is_some() && !request.no_status;
    if !wants_status && source.previews.is_none() {
        return Ok(Vec::new());
    }
    let url = url(if request.forge_url.is_empty() { &request.url } else { &request.forge_url }, request)?;
    match forge::detect(&url, &source.ca, &remote::of(context, source).password).await {
        Ok(forge) => {
            source.forge = Some(forge);
            source.sets_status = wants_status;
            Ok(Vec::new())
        }
        Err(error) => {
            let why = format!(
                "found no API for this repository at {} ({error}); --forge-url names another address",
                url.web_origin()
            );
            match source.previews {
                Some(_) => Err(ApiError::Precondition(format!("cannot list pull requests: {why}"))),
                None => Ok(vec![format!("commits get no status: {why}")]),
            }
        }
    }
}
