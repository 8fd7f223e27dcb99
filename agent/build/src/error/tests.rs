//! What a client sees of an error: its code and its message.

use std::error::Error as _;
use std::io::{self, ErrorKind};

use tonic::Code;

use super::*;

fn line(line: usize) -> Option<Location> {
    let text = "FROM a\nRUN b\nRUN c\nRUN d\nRUN e\n".into();
    Some(Location { file: Arc::new(SourceFile { name: "app.Dockerfile".into(), text }), line, column: 1 })
}

fn code(error: impl Into<Error>) -> Code {
    Status::from(error.into()).code()
}

#[test]
fn registry_errors_keep_their_kind_also_inside_an_engine_error() {
    let registry = || "example.com".to_owned();
    for (error, expected) in [
        (PullError::NotFound { image: "app:1".into() }, Code::NotFound),
        (PullError::Denied { registry: registry(), what: "app".into() }, Code::PermissionDenied),
        (PullError::WrongLogin { registry: registry() }, Code::PermissionDenied),
        (PullError::Unreachable { registry: registry(), reason: "refused".into() }, Code::Unavailable),
        (PullError::NoTls { registry: registry() }, Code::FailedPrecondition),
        (PullError::ReaderGone, Code::Cancelled),
    ] {
        assert_eq!(code(error.clone()), expected, "{error}");
        assert_eq!(code(EngineError::Image(error)), expected);
    }
}

#[test]
fn a_full_disk_is_told_from_other_io_errors() {
    let full = || io::Error::from(ErrorKind::StorageFull);
    assert_eq!(code(full()), Code::ResourceExhausted);
    assert_eq!(code(PackFault::from(full())), Code::ResourceExhausted);
    assert_eq!(
        code(EngineError::File { action: "write", path: "/a".into(), source: full() }),
        Code::ResourceExhausted
    );
    assert_eq!(code(io::Error::from(ErrorKind::NotFound)), Code::Internal);
}

#[test]
fn mistakes_in_a_build_are_not_internal_errors() {
    assert_eq!(code(Invalid::PushWithoutName), Code::InvalidArgument);
    assert_eq!(code(Failure::NotInContext("/a".into())), Code::FailedPrecondition);
    assert_eq!(code(Error::StepFailed { command: "false".into(), code: 1 }), Code::FailedPrecondition);
    assert_eq!(code(Error::DockerfileNotFound { name: "Dockerfile".into() }), Code::NotFound);
}

#[tokio::test]
async fn an_aborted_task_is_a_cancellation() {
    let task = tokio::spawn(std::future::pending::<()>());
    task.abort();
    assert_eq!(code(task.await.unwrap_err()), Code::Cancelled);
}

#[test]
fn a_status_of_the_client_is_passed_on_unchanged() {
    let status = Status::from(Error::from(Status::aborted("the blob is incomplete")));
    assert_eq!((status.code(), status.message()), (Code::Aborted, "the blob is incomplete"));
}

#[test]
fn context_and_location_keep_the_code_and_the_cause() {
    let error =
        Error::from(PullError::NotFound { image: "app:1".into() }).at(line(1)).context("failed to push");
    assert_eq!(error.to_string(), "failed to push: image app:1 not found in the registry");
    assert!(matches!(error.root(), Error::Image(_)) && error.source().is_some());
    assert_eq!(code(error), Code::NotFound);
}

#[test]
fn the_failed_step_is_shown_and_not_those_that_waited_for_it() {
    let error = Error::StepFailed { command: "b".into(), code: 7 }.at(line(2)).context("stage").at(line(5));
    expect_test::expect![[r#"
        stage: process "b" did not complete successfully: exit code: 7
        app.Dockerfile:2:1
        --------------------
           1 |     FROM a
           2 | >>> RUN b
           3 |     RUN c
           4 |     RUN d
        --------------------"#]]
    .assert_eq(Status::from(error).message());
}

#[test]
fn a_long_message_keeps_its_exit_code_and_its_line() {
    let status = Status::from(Error::StepFailed { command: "ü".repeat(9000), code: 7 }.at(line(2)));
    let shown = status.message();
    assert!(shown.len() < 3200 && shown.contains("exit code: 7\napp.Dockerfile:2:1\n"), "{shown}");
}
