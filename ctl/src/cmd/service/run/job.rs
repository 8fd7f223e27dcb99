//! The job of a one-off command, from its creation to its removal. The controllers derive it from the service and choose
//! its node; its task waits, prepared, until [`Job::start`], so that the caller can attach first.

use std::time::{Duration, Instant};

use container_spec::task::{ONE_OFF_LABEL, ONE_OFF_START_LABEL};
use proto::v1::{
    ContainerSpec, CreateServiceRequest, GetServiceRequest, ListTasksRequest, RemoveServiceRequest,
    ServiceSpec, Task, TaskOptions, TaskState, UpdateServiceRequest,
};
use tonic::Code;

use crate::client::Control;
use crate::error::{CommandError, Kind};

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(25);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The request for a one-off job of `service`. What `overrides` leaves empty is as in the service.
pub(super) fn request(service: &str, overrides: ContainerSpec, options: TaskOptions) -> ServiceSpec {
    let labels = [(ONE_OFF_LABEL.to_owned(), service.to_owned())].into();
    let container = ContainerSpec { labels, ..overrides };
    ServiceSpec { container: Some(container), options: Some(options), ..ServiceSpec::default() }
}

/// Whether this service is the job of a one-off command.
pub(crate) fn is_one_off(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(ONE_OFF_LABEL)
}

/// A one-off job in the cluster.
#[derive(Debug)]
pub(super) struct Job {
    control: Control,
    id: String,
    pub(super) name: String,
    /// The ID of the task that was told to start.
    started: Option<String>,
}

impl Job {
    pub(super) async fn create(mut control: Control, spec: ServiceSpec) -> Result<Self, CommandError> {
        let request = CreateServiceRequest { spec: Some(spec), ..CreateServiceRequest::default() };
        let job = control.create_service(request).await?.into_inner().service.unwrap_or_default();
        Ok(Self { control, id: job.id, name: job.spec.unwrap_or_default().name, started: None })
    }

    /// Waits until the task is in `state` or a later one. `report` gets the task whenever it is not yet.
    pub(super) async fn wait_for(
        &mut self,
        state: TaskState,
        mut report: impl FnMut(&Task),
    ) -> Result<Task, CommandError> {
        let started = Instant::now();
        loop {
            let Some(tasks) = self.tasks().await? else {
                return Err(CommandError::new(
                    Kind::Run,
                    format!("{} was removed before it ended", self.name),
                ));
            };
            match tasks.into_iter().find(|task| self.started.as_ref().is_none_or(|id| *id == task.id)) {
                Some(task) if task.state() >= state => return Ok(task),
                Some(task) => report(&task),
                None if self.started.is_some() => {
                    let text = format!("the node of {} was removed before the command ended", self.name);
                    return Err(CommandError::new(Kind::Run, text).hint("it is not started again"));
                }
                None => {}
            }
            pause(started).await;
        }
    }

    /// Lets the prepared task run.
    pub(super) async fn start(&mut self, task: &Task) -> Result<(), CommandError> {
        let request = GetServiceRequest { service: self.id.clone() };
        let job = self.control.get_service(request).await?.into_inner().service.unwrap_or_default();
        let mut spec = job.spec.clone().unwrap_or_default();
        spec.labels.insert(ONE_OFF_START_LABEL.to_owned(), task.id.clone());
        let request = UpdateServiceRequest {
            spec: Some(spec),
            no_resolve_image: true,
            ..UpdateServiceRequest::default()
        };
        ctl_client::service::update(&mut self.control, &job, request).await?;
        self.started = Some(task.id.clone());
        Ok(())
    }

    /// Removes the job, which stops its command, and waits until its container is gone or its node is down.
    pub(super) async fn remove(&mut self) -> Result<(), CommandError> {
        let request = RemoveServiceRequest { service: self.id.clone(), unless_it_ran: false };
        if let Err(status) = self.control.remove_service(request).await
            && status.code() != Code::NotFound
        {
            return Err(status.into());
        }
        let started = Instant::now();
        while self.tasks().await?.is_some_and(|tasks| !tasks.is_empty()) {
            pause(started).await;
        }
        Ok(())
    }

    /// `None` once the job and its task are gone.
    async fn tasks(&mut self) -> Result<Option<Vec<Task>>, CommandError> {
        let request = ListTasksRequest { service: self.id.clone(), ..ListTasksRequest::default() };
        match self.control.list_tasks(request).await {
            Ok(answer) => Ok(Some(answer.into_inner().tasks)),
            Err(status) if status.code() == Code::NotFound => Ok(None),
            Err(status) => Err(status.into()),
        }
    }
}

/// Between two polls; the longer a wait has lasted, the rarer they are.
async fn pause(started: Instant) {
    tokio::time::sleep((started.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
}

/// The exit code of a finished task's command, or why there is none. `start_error` is the node's word that the
/// container could not be started.
pub(super) fn exit_code(task: &Task, start_error: Option<i32>) -> Result<u8, CommandError> {
    let reason = if task.error.is_empty() { &task.message } else { &task.error };
    let not_started = |kind| Err(CommandError::new(kind, format!("cannot run the command: {reason}")));
    match (task.state(), start_error, task.exit_code) {
        (_, Some(126), _) => not_started(Kind::NotExecutable),
        (_, Some(127), _) => not_started(Kind::NoProgram),
        (_, Some(_), _) | (TaskState::Rejected, ..) => not_started(Kind::Run),
        (TaskState::Complete, ..) => Ok(0),
        (TaskState::Failed, None, Some(code)) => Ok(u8::try_from(code).unwrap_or(u8::MAX)),
        // Also one that exits with 0 when it is told to stop has not done its work.
        _ => {
            let text = format!("the command did not run to its end on node {}: {reason}", task.node_name);
            Err(CommandError::new(Kind::Run, text).hint("it is not started again"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_command_that_ended_by_itself_gives_its_exit_code() {
        let code = |state: TaskState, exit, start_error| {
            let task = Task { state: state.into(), exit_code: exit, ..Task::default() };
            exit_code(&task, start_error).map_err(|error| error.kind)
        };
        assert_eq!(code(TaskState::Complete, Some(0), None), Ok(0));
        assert_eq!(code(TaskState::Failed, Some(127), None), Ok(127));
        assert_eq!(code(TaskState::Failed, None, Some(127)), Err(Kind::NoProgram));
        assert_eq!(code(TaskState::Failed, None, Some(126)), Err(Kind::NotExecutable));
        assert_eq!(code(TaskState::Failed, None, Some(125)), Err(Kind::Run));
        for state in [TaskState::Shutdown, TaskState::Rejected, TaskState::Orphaned] {
            assert_eq!(code(state, Some(0), None), Err(Kind::Run));
        }
        assert_eq!(code(TaskState::Failed, None, None), Err(Kind::Run));
    }
}
