//! Changes stacks in three steps: make a [`Plan`], apply it, and wait for the [`Rollout`]. The caller shows the plan and
//! asks for confirmation between the first two; nothing in the cluster changes before the second.

mod borrowed;
mod builder;
mod images;
mod listening;
mod preview;
pub(crate) mod project_files;
mod report;
mod rollout;
mod routes;
mod selection;
mod sources;
mod traefik;
mod variables;

use container_spec::image::familiar;
use container_spec::task::PRE_START_LABEL;
use proto::v1::stack_change::To;
use proto::v1::stack_revision::State;
use proto::v1::{
    CancelDeployRequest, ChangeStackRequest, GetStackRequest, ListServicesRequest, PlanStackRequest,
    ServiceSpec, StackChange, StackDifference, StackSpec,
};
use tonic::Code;

use self::images::LocalImages;
pub use self::listening::until_listening;
pub use self::preview::PreviewOptions;
pub use self::report::{Report, report};
pub use self::rollout::Rollout;
use crate::client::Client;
use crate::connect::Stacks;
use crate::error::{CommandError, Reason};
use crate::project::Project;
use crate::service;
use crate::ship;
use crate::view::stack::local_name;

/// How a project is deployed.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Uses the images that were built before.
    pub no_build: bool,
    /// Stores the user's registry credentials with the services.
    pub with_registry_auth: bool,
    /// When registries are asked for the digests of tags.
    pub resolve_image: ResolveImage,
    /// The plan will not be applied, so no folder is created for a mount.
    pub dry_run: bool,
    /// Apply if the project was loaded as a preview.
    pub preview: PreviewOptions,
    /// What is deployed. `None`: git is asked, if the project is in a repository.
    pub commit: Option<proto::v1::GitCommit>,
    /// Only these services of the file are deployed, with those that they depend on; none: the whole stack.
    pub services: Vec<String>,
    /// Leaves out those that they depend on.
    pub no_deps: bool,
    /// Replaces the file's numbers of replicas.
    pub scale: Vec<(String, u32)>,
    /// Gives a service that was scaled to 0 one replica, also if the file states no number.
    pub starts_stopped: bool,
}

/// For which services a registry is asked for the digest of the image's tag.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ResolveImage {
    /// For all.
    #[default]
    Always,
    /// For new services, and those that name another image than before.
    Changed,
    /// For none.
    Never,
}

/// What a change would do to a stack.
#[derive(Debug)]
pub struct Plan {
    /// The stack's name.
    pub stack: String,
    /// The objects that would change; empty if the stack is already as wanted.
    pub differences: Vec<StackDifference>,
    /// Where the data of volumes is, and how a preview differs from its file; a sentence for each.
    pub volumes: Vec<String>,
    /// Warnings about the files, then the controller's.
    pub warnings: Vec<String>,
    /// Warnings of a mistake that would do harm. With any, a person should have to say yes.
    pub risks: Vec<String>,
    /// The stack follows git, and this deploy is by hand.
    pub is_followed: bool,
    stacks: Stacks,
    change: StackChange,
    /// The version of the stack that the plan is for.
    version: u64,
    /// The plan has promised these volumes a snapshot.
    snapshot_volumes: Vec<String>,
    images: Option<LocalImages>,
    large_folders: Vec<ship::Source>,
}

/// Builds the project's images, and plans its deploy.
///
/// # Errors
/// When the project cannot run on a cluster, a build fails, or the cluster would refuse the change.
pub async fn plan(client: &Client, project: &Project, options: Options) -> Result<Plan, CommandError> {
    let stacks = client.target.stacks().await?;
    let commit = async {
        match &options.commit {
            None if !options.dry_run => crate::git::commit(project.files.directory()).await,
            given => given.clone(),
        }
    };
    let (mut planned, commit) =
        tokio::join!(Box::pin(build_and_plan(client, stacks, project, &options)), commit);
    if let Ok(plan) = &mut planned {
        plan.change.commit = commit;
    }
    // A variable that is not set may be the cause.
    if planned.as_ref().is_err_and(|error| error.reason != Some(Reason::StackBusy)) {
        project.warnings().iter().for_each(|warning| client.warn(warning));
    }
    planned
}

/// Plans the return to an earlier revision; without a number, to the one that was deployed before the current one.
pub async fn plan_rollback(
    client: &Client,
    stack: &str,
    revision: Option<u64>,
    with_volumes: bool,
) -> Result<Plan, CommandError> {
    let change =
        StackChange { roll_back_volumes: with_volumes, ..change(stack, To::RollBack(revision.unwrap_or(0))) };
    Plan::request(client.target.stacks().await?, change).await
}

/// Plans the return of programs and data to the end of a revision; without a number, to the time before the last deploy.
pub async fn plan_rollback_with_data(
    client: &Client,
    stack: &str,
    revision: Option<u64>,
) -> Result<Plan, CommandError> {
    let change = change(stack, To::RollBackWithData(revision.unwrap_or(0)));
    let mut plan = Plan::request(client.target.stacks().await?, change).await.map_err(|error| {
        if error.message.contains("must deploy, roll back or remove") {
            return CommandError::new(
                crate::error::Kind::Environment,
                "the controllers are too old for --data",
            )
            .hint("upgrade the cluster first");
        }
        error
    })?;

    plan.risks.push("the services lose what they have written since the snapshot".to_owned());
    Ok(plan)
}

/// Plans to give the services the stack's newest variables, and to change nothing else.
pub async fn plan_variables(client: &Client, stack: &str) -> Result<Plan, CommandError> {
    Plan::request(client.target.stacks().await?, change(stack, To::Variables(true))).await
}

/// A deploy that the user has started, and that is still in progress.
#[derive(Debug)]
pub struct OwnDeploy {
    /// What it waits for.
    pub progress: String,
    /// The deploy has failed already, or one of its services keeps crashing.
    pub is_stuck: bool,
}

/// `None` if the stack has no change in progress, or that is somebody else's.
pub async fn own_deploy(client: &Client, stack: &str) -> Result<Option<OwnDeploy>, CommandError> {
    let request = GetStackRequest { stack: stack.to_owned() };
    let stack =
        client.target.stacks().await?.get_stack(request).await?.into_inner().stack.unwrap_or_default();
    if !stack.is_callers_deploy {
        return Ok(None);
    }
    let Some(revision) = stack.revisions.last() else { return Ok(None) };

    let is_stuck =
        rollout::has_failed(&stack, revision) || rollout::failing_services(&stack, revision).next().is_some();
    Ok(Some(OwnDeploy { progress: stack.progress.clone(), is_stuck }))
}

/// Ends the user's own deploy, to make way for another. A first deploy leaves its services running, and any other is rolled back.
pub async fn make_way(client: &Client, stack: &str) -> Result<Option<Rollout>, CommandError> {
    let mut stacks = client.target.stacks().await?;
    match stacks.cancel_deploy(CancelDeployRequest { stack: stack.to_owned(), to_replace: true }).await {
        // It has ended by itself, or is being rolled back.
        Err(status) if status.code() == Code::FailedPrecondition => {}
        cancelled => drop(cancelled?),
    }

    let request = GetStackRequest { stack: stack.to_owned() };
    let last = stacks.get_stack(request).await?.into_inner().stack.unwrap_or_default().revisions.pop();
    let rolling_back = last.filter(|last| last.state() == State::RollingBack);
    Ok(rolling_back.map(|last| Rollout::new(client, stacks, stack.to_owned(), last.number)))
}

fn change(stack: &str, to: To) -> StackChange {
    StackChange { stack: stack.to_owned(), to: Some(to), ..StackChange::default() }
}

/// Stops the deploy that is in progress, and starts to roll it back.
pub async fn cancel(client: &Client, stack: &str) -> Result<Rollout, CommandError> {
    let mut stacks = client.target.stacks().await?;
    let cancelled =
        stacks.cancel_deploy(CancelDeployRequest { stack: stack.to_owned(), to_replace: false }).await?;
    Ok(Rollout::new(client, stacks, stack.to_owned(), cancelled.get_ref().revision))
}

/// Starts to remove a stack. Its volumes stay.
pub async fn remove(client: &Client, stack: &str) -> Result<Rollout, CommandError> {
    let mut stacks = client.target.stacks().await?;
    let change = Some(change(stack, To::Remove(true)));
    let started = stacks.change_stack(ChangeStackRequest { change, version: None }).await?;
    Ok(Rollout::new(client, stacks, stack.to_owned(), started.get_ref().revision))
}

/// The deploy of a stack that is in progress, if there is one.
pub async fn in_progress(client: &Client, stack: &str) -> Result<Option<Rollout>, CommandError> {
    let mut stacks = client.target.stacks().await?;
    let all = stacks.list_stacks(proto::v1::ListStacksRequest::default()).await?.into_inner().stacks;
    let mut revisions = all.iter().filter(|known| known.name == stack).flat_map(|known| &known.revisions);
    let deploying = revisions.find(|revision| revision.state() == State::Deploying);
    Ok(deploying.map(|revision| Rollout::new(client, stacks, stack.to_owned(), revision.number)))
}

impl Plan {
    async fn request(mut stacks: Stacks, change: StackChange) -> Result<Self, CommandError> {
        let any = |has: fn(&proto::v1::ServiceSpec) -> bool| matches!(&change.to, Some(To::Deploy(spec)) if spec.services.iter().flat_map(|it| &it.spec).any(has));
        let has_policies = any(service::has_scaling_policy);
        let follows = any(service::follows_tag);
        let needs_generation_14 = any(has_keys_of_generation_14);
        let planned =
            stacks.plan_stack(PlanStackRequest { change: Some(change.clone()) }).await?.into_inner();
        if has_policies && !planned.knows_autoscale || follows && !planned.knows_follow {
            return Err(service::too_old_for_policies());
        }
        let too_old = |feature: &str| {
            CommandError::new(
                crate::error::Kind::Environment,
                format!("the controllers are too old for {feature}"),
            )
            .hint("upgrade the cluster first")
        };
        if needs_generation_14 && planned.generation < 14 {
            return Err(too_old("hooks, time limits of jobs and large project folders"));
        }
        if change.preview.is_some() && planned.generation < 17 {
            return Err(too_old("previews"));
        }
        if change.preview.as_ref().is_some_and(|preview| preview.from_backup) && planned.generation < 20 {
            return Err(too_old("--from-backup"));
        }
        if matches!(&change.to, Some(To::Deploy(spec)) if spec.is_partial) && planned.generation < 22 {
            return Err(too_old("deploying single services"));
        }

        let with_data = planned.differences.iter().filter(|difference| difference.has_data);
        let with_data: Vec<&str> =
            with_data.map(|difference| local_name(&change.stack, &difference.name)).collect();
        let mut risks = Vec::new();
        if !with_data.is_empty() {
            risks.push(format!(
                "this removes a service with data: {}. Its volumes stay",
                compose::short_list(with_data)
            ));
        }

        Ok(Self {
            stack: change.stack.clone(),
            risks,
            is_followed: false,
            differences: planned.differences,
            volumes: planned.volumes,
            warnings: grouped(&planned.warnings),
            stacks,
            change,
            version: planned.version,
            snapshot_volumes: planned.snapshot_volumes,
            images: None,
            large_folders: Vec::new(),
        })
    }

    /// Sends the images that the cluster lacks, and starts the change.
    pub async fn apply(mut self, client: &Client) -> Result<Rollout, CommandError> {
        if let Some(images) = &mut self.images {
            Box::pin(images.send(client)).await?;
        }
        for folder in &self.large_folders {
            Box::pin(ship::send(client, "project files", folder, "", ship::DEFAULT_COPIES.into())).await?;
        }
        let request = ChangeStackRequest { change: Some(self.change), version: Some(self.version) };
        let started = self.stacks.change_stack(request).await?.into_inner();

        for (volume, why) in &started.without_snapshot {
            if self.snapshot_volumes.contains(volume) {
                client.warn(&format!("volume {volume} has got no snapshot after all: {why}"));
            }
        }

        let mut rollout = Rollout::new(client, self.stacks, self.stack, started.revision);
        rollout.without_snapshot = started.without_snapshot.into_keys().collect();
        Ok(rollout)
    }
}

async fn build_and_plan(
    client: &Client,
    mut stacks: Stacks,
    project: &Project,
    options: &Options,
) -> Result<Plan, CommandError> {
    let mut translated = project.translate()?;
    let deployed = deployed_services(&mut stacks, project.name()).await?;
    routes::add(project, &mut translated, &deployed)?;
    if traefik::has_labels(&translated) {
        let listed = client.target.control().await?.list_services(ListServicesRequest {}).await?;
        let cluster: Vec<_> = listed.into_inner().services.into_iter().filter_map(|one| one.spec).collect();
        traefik::add(project, &mut translated, &cluster);
    }

    let variable_uses = variables::uses(project, &translated);
    selection::apply(project, &mut translated, &deployed, options)?;
    let borrowed = borrowed::secrets(&client.target, project, &translated, &deployed).await?;
    let of_mounts = variables::mounted_file_warnings(project, &translated);

    let preview_options =
        preview::with_default_domain(&options.preview, &translated, &project.of_cluster.default_domain);
    let rewritten =
        project.files.preview().map(|preview| preview::rewrite(&mut translated, preview, &preview_options));
    let preview::Rewritten { request, hosts, notes } = rewritten.unwrap_or_default();
    let (of_files, large_folders) = project_files::add(
        &client.target,
        &mut stacks,
        &project.files,
        &mut translated,
        &deployed,
        options.dry_run,
    )
    .await?;
    let warnings =
        [&project.of_cluster.warnings, project.warnings(), &translated.warnings(), &of_files, &of_mounts]
            .concat();

    // The plan says it too, but a build can take minutes.
    let unset = project.files.unset_variables();
    if !unset.is_empty()
        && !options.no_build
        && project.model.services.values().any(|service| service.build.is_some())
    {
        client.warn(&format!("not set, and so empty: {}; is .env missing?", compose::short_list(unset)));
    }
    let images =
        images::prepare(client, project, &mut translated, &deployed, &hosts, !options.no_build).await?;
    tie_steps_to_images(project, &mut translated);
    let mut spec = translated.spec;
    if request.is_some() {
        preview::label(&mut spec);
    }
    skip_lookups(&mut spec, &deployed, options.resolve_image);
    if options.with_registry_auth {
        for service in &mut spec.services {
            service.auth =
                client.frontend.image_credentials(service.spec.as_ref().map_or("", image_of)).await;
        }
    }

    let change = StackChange {
        preview: request,
        variables_version: project.of_cluster.variables_version,
        variable_uses,
        compose_files: project.files.files().to_vec(),
        ..change(project.name(), To::Deploy(spec))
    };
    let mut plan = Plan::request(stacks, change).await?;
    plan.risks.splice(..0, project.of_cluster.risks.iter().cloned().chain(borrowed));
    plan.is_followed = project.of_cluster.is_followed;
    plan.volumes.extend(notes);
    plan.warnings.splice(..0, warnings);
    Ok(Plan { images, large_folders, ..plan })
}

/// Has a `pre_start` step run again when its service gets another image, also if the step has an image of its own.
fn tie_steps_to_images(project: &Project, stack: &mut compose::Translated) {
    for (key, name) in &stack.names {
        let Some(service) = project.files.step_of(key).and_then(|service| stack.names.get(service)) else {
            continue;
        };
        let mut specs = stack.spec.services.iter().flat_map(|service| &service.spec);
        let Some(image) = specs.find(|spec| spec.name == *service).map(|spec| image_of(spec).to_owned())
        else {
            continue;
        };

        let mut specs = stack.spec.services.iter_mut().flat_map(|service| &mut service.spec);
        if let Some(step) = specs.find(|spec| spec.name == *name && image_of(spec) != image) {
            step.container.get_or_insert_default().labels.insert(format!("{PRE_START_LABEL}.image"), image);
        }
    }
}

/// The services that a stack has now; none before its first deploy.
pub(crate) async fn deployed_services(
    stacks: &mut Stacks,
    name: &str,
) -> Result<Vec<ServiceSpec>, CommandError> {
    let services = match stacks.get_stack(GetStackRequest { stack: name.to_owned() }).await {
        Err(status) if status.code() == Code::NotFound => Vec::new(),
        answer => answer?.into_inner().stack.unwrap_or_default().services,
    };
    Ok(services.into_iter().filter_map(|service| service.spec).collect())
}

/// An older controller would drop these without a word.
fn has_keys_of_generation_14(spec: &ServiceSpec) -> bool {
    spec.run_timeout_seconds.is_some()
        || spec.options.iter().any(|options| !options.post_start.is_empty() || !options.pre_stop.is_empty())
        || spec.container.iter().flat_map(|container| &container.files).any(|file| !file.image.is_empty())
}

fn image_of(spec: &ServiceSpec) -> &str {
    spec.container.as_ref().map_or("", |container| &container.image)
}

/// Marks the services whose tags are not resolved again. They keep the digest that they have.
fn skip_lookups(stack: &mut StackSpec, deployed: &[ServiceSpec], resolve: ResolveImage) {
    let has_same_image = |new: &ServiceSpec| {
        deployed.iter().any(|old| old.name == new.name && familiar(image_of(old)) == familiar(image_of(new)))
    };
    for service in &mut stack.services {
        service.no_resolve_image |= match resolve {
            ResolveImage::Always => false,
            ResolveImage::Changed => service.spec.as_ref().is_some_and(has_same_image),
            ResolveImage::Never => true,
        };
    }
}

/// Warnings that differ only in their subject, which ends at the first colon, become one line.
fn grouped(warnings: &[String]) -> Vec<String> {
    let mut kinds: Vec<(Vec<&str>, &str)> = Vec::new();
    for warning in warnings {
        let (subject, rest) = warning.split_at(warning.find(": ").unwrap_or(0));
        match kinds.iter_mut().find(|(_, known)| *known == rest) {
            Some((subjects, _)) => subjects.push(subject),
            None => kinds.push((vec![subject], rest)),
        }
    }
    kinds.into_iter().map(|(subjects, rest)| compose::short_list(subjects) + rest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_of_one_kind_are_one_line() {
        let warnings = ["service a: slow", "plain", "service b: slow", "service a: slow", "plain", "other"];
        assert_eq!(grouped(&warnings.map(str::to_owned)), ["service a, service b: slow", "plain", "other"]);
    }

    #[test]
    fn tags_are_resolved_always_never_or_for_changed_images() {
        let directory = tempfile::tempdir().unwrap();
        let stack = |yaml| crate::project::tests::load(directory.path(), yaml).translate().unwrap().spec;
        let old = stack("services: {a: {image: 'docker.io/library/nginx:1'}, b: {image: 'redis:7'}}");
        let deployed: Vec<_> = old.services.into_iter().filter_map(|service| service.spec).collect();
        let skipped = |resolve| {
            let mut new =
                stack("services: {a: {image: 'nginx:1'}, b: {image: 'redis:8'}, c: {image: 'nginx:1'}}");
            skip_lookups(&mut new, &deployed, resolve);
            new.services.iter().map(|service| service.no_resolve_image).collect::<Vec<_>>()
        };
        assert_eq!(skipped(ResolveImage::Always), [false; 3]);
        assert_eq!(skipped(ResolveImage::Changed), [true, false, false]);
        assert_eq!(skipped(ResolveImage::Never), [true; 3]);
    }
}
