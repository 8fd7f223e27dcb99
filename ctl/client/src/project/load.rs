//! Loads a project for a deploy: finds its stack, asks the cluster for that stack's variables and for the files that it has in
//! git, and then reads the files with them.

use std::path::Path;

use compose::Options;
use proto::v1::git_client::GitClient;
use proto::v1::variables_client::VariablesClient;
use proto::v1::{FollowedStack, GetVariablesRequest, ListFollowedStacksRequest, StackVariables, Variable};
use proto::variables::{ByFile, by_file};
use tonic::Code;

use super::{Project, invalid};
use crate::connect::{Cluster, MAX_MESSAGE_BYTES};
use crate::error::CommandError;
use crate::target::Target;
use crate::view::printable;

/// Who deploys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum By {
    /// A person or a script, from a working directory.
    Hand,
    /// A run of a stack that follows git.
    Git,
}

/// What the cluster has added to a project.
#[derive(Default)]
pub(crate) struct OfCluster {
    /// `None` if the variables could not be read.
    pub(crate) variables_version: Option<u64>,
    pub(crate) variables: ByFile,
    pub(crate) default_domain: String,
    /// The stack's name is not the one that the files and their directory give it.
    pub(crate) is_renamed: bool,
    /// For the plan.
    pub(crate) warnings: Vec<String>,
    /// See [`crate::deploy::Plan::is_followed`].
    pub(crate) is_followed: bool,
    /// See [`crate::deploy::Plan::risks`].
    pub(crate) risks: Vec<String>,
}

/// Leaves out the values.
impl std::fmt::Debug for OfCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OfCluster")
            .field("variables_version", &self.variables_version)
            .finish_non_exhaustive()
    }
}

/// The name of the stack that these options mean. It needs neither the project's variables nor, if it is given, its files.
///
/// # Errors
/// When there is no Compose file here, and this is not the clone of a stack that follows git either.
pub async fn stack_name(target: &Target, options: &Options) -> Result<String, CommandError> {
    let given = options.project_name.as_ref().or(options.environment.get("COMPOSE_PROJECT_NAME"));
    if let Some(name) = given.filter(|name| !name.is_empty()) {
        return Ok(name.clone());
    }

    let error = match compose::identify(options) {
        Ok(identity) => return Ok(identity.name),
        Err(error) => invalid(error.to_string()),
    };
    // Its files may have other names, which only the cluster knows.
    let name = repository_root(&options.working_dir).map(compose::name_of_directory);
    if options.files.is_empty()
        && let Some(name) = name
        && let Ok(cluster) = target.cluster().await
        && followed(&cluster, &name).await.is_some()
    {
        return Ok(name);
    }
    Err(error)
}

/// The cluster's default domain for routes; empty if it has none, or cannot be asked.
pub async fn default_domain(target: &Target) -> String {
    let Ok(cluster) = target.cluster().await else { return String::new() };

    let mut routes = proto::v1::routes_client::RoutesClient::new(cluster);
    let settings = routes.get_route_settings(proto::v1::GetRouteSettingsRequest {}).await;
    settings.map(|settings| settings.into_inner().default_domain).unwrap_or_default()
}

/// Reads the files with the stack's variables.
///
/// # Errors
/// As [`Project::load`], and when the cluster cannot be reached.
pub async fn load_for_deploy(target: &Target, mut options: Options, by: By) -> Result<Project, CommandError> {
    if !target.has_cluster() {
        return Project::load(&options);
    }
    let name = stack_name(target, &options).await?;
    if name != compose::name_of_directory(Path::new(&name)) {
        // Loading says what is wrong with the name.
        return Project::load(&options);
    }

    let cluster = target.cluster().await?;
    let of_previews = options.preview.is_some();
    let follow = async { if by == By::Hand { followed(&cluster, &name).await } else { None } };
    let (variables, follow) = tokio::join!(variables(&cluster, &name, of_previews), follow);

    let mut of_cluster = OfCluster::default();
    if by == By::Hand {
        of_cluster.is_renamed = of_previews || has_other_name(&options, &name);
    }
    if let Some(follow) = follow {
        use_files_of(&follow, &mut options, &mut of_cluster);
    }
    let variables = variables?;
    if let Some(variables) = &variables {
        use_variables(variables.clone(), &name, &mut options, &mut of_cluster);
    }
    options.project_name = Some(name);

    let project = Project::load(&options)?;
    if by == By::Hand
        && let Some(variables) = variables
    {
        of_cluster.risks.extend(other_files(&project, &options, &variables.compose_files));
        of_cluster.warnings.extend(ignored_edits(&project, &options, &variables).await);
    }
    Ok(Project { of_cluster, ..project })
}

/// Notices a forgotten `-f`: the stack runs with files that the user had named, and this deploy has taken the default ones.
fn other_files(project: &Project, options: &Options, deployed: &[String]) -> Option<String> {
    let now = project.files.files();
    let was_named = deployed.iter().any(|file| !compose::is_default_file(file) && !now.contains(file));
    if !was_named || !options.files.is_empty() || !now.iter().all(|file| compose::is_default_file(file)) {
        return None;
    }

    let flags: Vec<String> = deployed.iter().map(|file| format!("-f {}", printable(file))).collect();
    Some(format!(
        "this deploy reads {}, but stack {} was deployed with  {}",
        now.join(", "),
        project.name(),
        flags.join(" ")
    ))
}

/// Notices an edit of `.env` that has no effect, because the stack has a variable of that name.
async fn ignored_edits(project: &Project, options: &Options, stack: &StackVariables) -> Option<String> {
    let path = project.files.directory().join(".env");
    let file = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
    let is_newer = crate::platform::attributes(&path, &file).modified_ns / 1_000_000
        > i64::try_from(stack.history.last()?.created_at_ms).ok()?;
    // The values in git are defaults, which are meant to be overridden.
    if !is_newer || crate::git::is_tracked(&path).await {
        return None;
    }

    let (values, _) = compose::read_env_file(&path, options).ok()?;
    let differs = |variable: &&Variable| {
        variable.file.is_empty() && values.get(&variable.name).is_some_and(|value| *value != variable.value)
    };
    let names: Vec<&str> =
        stack.variables.iter().filter(differs).map(|variable| variable.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "the stack's own value of {} is used, not that in .env; change it with `ctl env set`",
            compose::short_list(names)
        )
    })
}

/// `None` if the controllers are too old, or the user may not read them. The controllers refuse the deploy if it needs them.
async fn variables(
    cluster: &Cluster,
    stack: &str,
    of_previews: bool,
) -> Result<Option<StackVariables>, CommandError> {
    let mut client = VariablesClient::new(cluster.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);

    match client.get_variables(GetVariablesRequest { stack: stack.to_owned(), of_previews }).await {
        Ok(answer) => Ok(Some(answer.into_inner())),
        Err(status)
            if matches!(
                status.code(),
                Code::Unimplemented | Code::PermissionDenied | Code::InvalidArgument
            ) =>
        {
            Ok(None)
        }
        Err(status) => Err(status.into()),
    }
}

async fn followed(cluster: &Cluster, stack: &str) -> Option<FollowedStack> {
    let request = ListFollowedStacksRequest { stack: stack.to_owned() };
    let listed = GitClient::new(cluster.clone()).list_followed_stacks(request).await.ok()?;

    listed.into_inner().stacks.into_iter().find(|followed| followed.name == stack)
}

fn repository_root(directory: &Path) -> Option<&Path> {
    directory.ancestors().find(|folder| folder.join(".git").exists())
}

fn has_other_name(options: &Options, name: &str) -> bool {
    let mut plain = Options { project_name: None, ..options.clone() };
    plain.environment.remove("COMPOSE_PROJECT_NAME");

    compose::identify(&plain).is_ok_and(|identity| identity.name != name)
}

/// Gives a deploy by hand the files and profiles of the stack's runs, unless it names its own.
fn use_files_of(follow: &FollowedStack, options: &mut Options, of_cluster: &mut OfCluster) {
    let stack = &follow.name;
    let source = follow.options.clone().unwrap_or_default();
    let mut how = String::new();

    let is_chosen = !options.files.is_empty() || options.environment.contains_key("COMPOSE_FILE");
    if !is_chosen && !source.files.is_empty() {
        let root = repository_root(&options.working_dir).unwrap_or(&options.working_dir);
        let files: Vec<_> = source.files.iter().map(|file| root.join(file)).collect();
        let names = printable(&source.files.join(", "));

        if files.iter().all(|file| file.exists()) {
            options.files = files;
            how = format!("uses its files ({names}), and ");
        } else {
            of_cluster
                .risks
                .push(format!("stack {stack} is deployed from {names}, which this folder does not have"));
        }
    }
    if options.profiles.is_empty() {
        options.profiles = source.profiles;
    }
    if options.preview.is_some() {
        return;
    }

    of_cluster.is_followed = true;
    of_cluster.warnings.push(format!(
        "stack {stack} follows branch {} of {}; this deploy by hand {how}lasts until the next push",
        printable(&follow.branch),
        follow.url
    ));
    if !source.env_secret.is_empty() {
        of_cluster.risks.push(format!(
            "the runs of stack {stack} read the secret {} as .env, and a deploy by hand cannot; give the stack those \
             variables with `ctl env import`",
            source.env_secret
        ));
    }
}

fn use_variables(stack: StackVariables, name: &str, options: &mut Options, of_cluster: &mut OfCluster) {
    let of_shell = stack.variables.iter().filter(|variable| {
        variable.file.is_empty()
            && options.environment.get(&variable.name).is_some_and(|value| *value != variable.value)
    });
    let overridden: Vec<&str> = of_shell.map(|variable| variable.name.as_str()).collect();
    if !overridden.is_empty() {
        let names = compose::short_list(overridden);
        of_cluster.warnings.push(format!(
            "the stack's own value of {names} is used, not that of your shell; change it with `ctl env set`"
        ));
    }

    if !stack.default_domain.is_empty() {
        let host = container_spec::route::host_below(name, &stack.default_domain);
        options.environment.entry("ROADSTEAD_HOST".to_owned()).or_insert(host);
    }

    of_cluster.variables_version = Some(stack.version);
    of_cluster.variables = by_file(&stack.variables);
    of_cluster.default_domain = stack.default_domain;
    options.stack_variables = stack.variables;
}
