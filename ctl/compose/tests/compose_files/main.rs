//! Loads and translates Compose files. The models in tests/projects were recorded from Docker Compose with
//! `tests/clients/compose_config.py --record`.

mod errors;
mod meaning;
mod routes;
mod stacks;

use std::fs;
use std::path::{Path, PathBuf};

use compose::{Error, Options, Project};
use serde_json::{Value, json};

const PROJECTS: [&str; 4] = ["syntax", "merged", "variables", "composed"];

fn sample(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/projects").join(name)
}

fn options(directory: &Path) -> Options {
    let environment = [("HOME", "/nonexistent"), ("FROM_SHELL", "shell"), ("EMPTY", "")];
    Options {
        working_dir: directory.to_owned(),
        environment: environment.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        ..Options::default()
    }
}

fn folder(files: &[(&str, &str)]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    folder
}

fn load_in(directory: &Path) -> Result<Project, Error> {
    compose::load(&Options { project_name: Some("shop".into()), ..options(directory) })
}

fn load(text: &str) -> Result<Project, Error> {
    load_in(folder(&[("compose.yaml", text)]).path())
}

fn assert_recorded(name: &str, directory: &Path) {
    let found = compose::load(&options(directory)).unwrap().to_json().to_string();
    let found: Value = serde_json::from_str(&found.replace(directory.to_str().unwrap(), "/PROJECT")).unwrap();
    let expected: Value =
        serde_json::from_slice(&fs::read(sample(name).join("expected.json")).unwrap()).unwrap();
    assert_eq!(found, expected, "{name}; tests/clients/compose_config.py shows the difference");
}

#[test]
fn models_equal_those_of_docker_compose() {
    for name in PROJECTS {
        assert_recorded(name, &sample(name));
    }
}

#[test]
fn files_saved_on_windows_give_the_same_model() {
    let encodings: [fn(&str) -> Vec<u8>; 2] =
        [|text| text.into(), |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()];
    for encode in encodings {
        let copy = folder(&[]);
        for file in fs::read_dir(sample("variables")).unwrap().map(Result::unwrap) {
            let text = format!("\u{feff}{}", fs::read_to_string(file.path()).unwrap().replace('\n', "\r\n"));
            fs::write(copy.path().join(file.file_name()), encode(&text)).unwrap();
        }
        assert_recorded("variables", copy.path());
    }
}

#[test]
fn a_comment_may_be_in_a_windows_code_page_but_a_value_may_not() {
    let folder = folder(&[("compose.yaml", "services: {a: {image: '$IMAGE'}}")]);
    let image = |variables: &[u8]| {
        fs::write(folder.path().join(".env"), variables).unwrap();
        load_in(folder.path()).map(|project| project.to_json()["services"]["a"]["image"].clone())
    };
    assert_eq!(image(b"# Schl\xfcssel\nIMAGE=web # gr\xf6\xdfer\n").unwrap(), "web");
    for value in [&b"A=1\nIMAGE=\xfc\n"[..], b"A=1\nIMAGE='a #\xfc'\n"] {
        assert!(image(value).unwrap_err().to_string().contains("line 2 is not valid UTF-8"));
    }
}

#[test]
fn files_are_found_above_the_working_directory_or_by_compose_file() {
    let top = folder(&[
        ("My App/docker-compose.yml", "services: {web: {image: first}}"),
        ("My App/docker-compose.override.yml", "services: {web: {image: '${IMAGE}'}}"),
        ("My App/.env", "IMAGE=second"),
        ("My App/src/main.c", ""),
        ("other/.env", "COMPOSE_FILE=../My App/docker-compose.yml:more.yaml"),
        ("other/more.yaml", "services: {web: {user: more, build: .}}"),
    ]);
    let project = compose::load(&options(&top.path().join("My App/src"))).unwrap();
    assert_eq!((project.name(), &project.to_json()["services"]["web"]["image"]), ("myapp", &json!("second")));
    let web = &compose::load(&options(&top.path().join("other"))).unwrap().to_json()["services"]["web"];
    assert_eq!([&web["image"], &web["user"]], ["first", "more"]);
    assert_eq!(web["build"]["context"], json!(top.path().join("My App")));
}

#[test]
fn options_win_over_the_files() {
    let top = folder(&[
        ("a.yaml", "name: file\nservices: {web: {image: $IMAGE, build: ., profiles: [on]}}"),
        (".env", "IMAGE=default\nCOMPOSE_PROFILES=off"),
        ("one.env", "IMAGE=one"),
        ("two.env", "IMAGE=${IMAGE}-two"),
    ]);
    let project = compose::load(&Options {
        files: vec!["a.yaml".into()],
        project_name: Some("given".into()),
        project_dir: Some("elsewhere".into()),
        env_files: vec!["one.env".into(), "two.env".into()],
        profiles: vec!["on".into()],
        ..options(top.path())
    })
    .unwrap();
    let web = &project.to_json()["services"]["web"];
    assert_eq!((project.name(), &web["image"]), ("given", &json!("one-two")));
    assert_eq!(web["build"]["context"], json!(top.path().join("elsewhere")));
}

#[test]
fn values_keep_their_file_and_line() {
    let position = |name, path: &str| {
        let project = compose::load(&options(&sample(name))).unwrap();
        project.position(&path.split('.').collect::<Vec<_>>()).map(|position| position.to_string())
    };
    assert_eq!(position("merged", "services.web.image").unwrap(), "compose.override.yaml:3");
    assert_eq!(position("merged", "services.web.ports.0").unwrap(), "compose.yaml:7");
    assert_eq!(position("composed", "services.worker.build").unwrap(), "common/base.yaml:3");
    assert_eq!(position("variables", "services.web.environment.SEEN").unwrap(), "first.env:4");
    assert_eq!(position("merged", "services.db.ports"), None);
}

#[test]
fn the_printed_model_keeps_the_keys_of_roadstead() {
    let file = "
services:
  db: {image: a, volumes: ['data:/data', 'cache:/cache'], secrets: [{source: key, x-env: KEY}]}
volumes:
  data: {driver: cluster, x-backup: {to: /backups, secret: key}, x-other: 1}
  cache: {x-per-node: true}
secrets:
  key: {external: true}";
    let printed = load(file).unwrap().to_json();
    assert_eq!(printed["volumes"]["data"]["x-backup"], json!({"to": "/backups", "secret": "key"}));
    assert_eq!(printed["volumes"]["data"].get("x-other"), None);
    assert_eq!(printed["volumes"]["cache"]["x-per-node"], true);
    assert_eq!(printed["services"]["db"]["secrets"][0]["x-env"], "KEY");
    assert_eq!(load(&printed.to_string()).unwrap().to_json(), printed);
}

#[test]
fn services_keep_their_own_keys_and_oddities_are_warned_about() {
    let project =
        load("services:\n  web:\n    image: a$TAG\n    command: a && b\n    x-mine: {port: 80}").unwrap();
    assert_eq!(project.to_json()["services"]["web"]["x-mine"], json!({"port": 80}));
    assert_eq!(
        project.warnings(),
        [
            "compose.yaml:3: the variable TAG is not set; using an empty string",
            "compose.yaml:4: services.web.command: everything from '&' on is ignored, since no shell runs it; use sh -c '...'",
        ]
    );
}
