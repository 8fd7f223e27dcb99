//! Loading projects, and a project from a text for the tests of other modules.

use super::*;

/// The project `shop`, from a `compose.yaml` that is written into `directory`. `$TOKEN` is `s3cret`.
pub(crate) fn load(directory: &std::path::Path, yaml: &str) -> Project {
    std::fs::write(directory.join("compose.yaml"), yaml).unwrap();
    let options = Options {
        working_dir: directory.to_owned(),
        project_name: Some("shop".to_owned()),
        environment: [("TOKEN".to_owned(), "s3cret".to_owned())].into(),
        ..Options::default()
    };
    Project::load(&options).unwrap()
}

#[test]
fn a_project_whose_services_all_have_inactive_profiles_is_not_deployed() {
    let directory = tempfile::tempdir().unwrap();
    let project = load(directory.path(), "services: {web: {image: a, profiles: [debug]}}");
    let error = project.translate().unwrap_err();
    assert_eq!((error.kind, error.message.as_str()), (Kind::Invalid, "shop has no service to deploy"));
}

#[test]
fn an_error_about_a_key_names_its_line() {
    let directory = tempfile::tempdir().unwrap();
    let project = load(directory.path(), "services:\n  web:\n    build: .\n");
    let error = project.locate("web", "build", CommandError::internal("no"));
    assert!(error.message.contains("compose.yaml:3"), "{error}");
    assert!(error.message.ends_with("services.web.build: no"), "{error}");
}

#[test]
fn keys_without_a_value_count_as_absent() {
    let directory = tempfile::tempdir().unwrap();
    let yaml = "services: {web: {image: a, build: null, x-route: null, ports: [], develop: null}}";
    let project = load(directory.path(), yaml);
    let web = &project.model.services["web"];
    assert!(web.build.is_none() && web.routes.is_none() && web.develop.watch.is_empty());
}

#[test]
fn debug_output_leaves_out_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let yaml = "services: {web: {build: {context: ., args: [TOKEN], secrets: [a]}}}\nsecrets: {a: {environment: TOKEN}}";
    assert!(!format!("{:?}", load(directory.path(), yaml)).contains("s3cret"));
}
