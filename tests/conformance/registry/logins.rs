//! Logins that nobody typed: of a job that has only its environment, and of a node whose helper knows them.

use std::os::unix::fs::PermissionsExt as _;

use super::*;

const ENCODED: &str = "ZG9yYTpvcGVuLXNlc2FtZQ==";

/// An agent that trusts the registry, with these variables, and `ctl image pull` by somebody who is not logged in.
fn pull(
    host: &Host,
    root: &Path,
    registry: &Guarded<'_>,
    agent: &[(&str, &str)],
    own: &[(&str, &str)],
) -> String {
    std::fs::create_dir(root).expect("a scratch directory");
    let settings = root.join("registries.toml");
    let text = format!("[registry.{ADDRESS:?}]\nca = {:?}\n", registry.ca());
    std::fs::write(&settings, text).expect("a scratch directory");
    let solo = Solo::start_among(host, root, &["--registries", &settings.display().to_string()], agent);
    let mut command = solo.command(&["image", "pull", "--quiet", &format!("{ADDRESS}/app:1")]);
    command.env("DOCKER_CONFIG", root.join("nobody")).envs(own.iter().copied());
    programs::said(&programs::output(&mut command))
}

#[test]
fn a_job_has_its_login_in_a_variable_and_a_node_has_a_helper() {
    let host = Host::new("unattended");
    let dir = scratch();
    let registry = Guarded::start(&host, dir.path());
    registry.put("app:1", &image::busybox(&["true"]));
    let at = |name: &str| dir.path().join(name);
    let said = pull(&host, &at("none"), &registry, &[], &[]);
    assert!(said.contains("denies access"), "{said}");
    // https://docs.gitlab.com/ci/docker/using_docker_images/
    let variable = format!(r#"{{"auths":{{"{ADDRESS}":{{"auth":"{ENCODED}"}}}}}}"#);
    let job = [("DOCKER_AUTH_CONFIG", variable.as_str())];
    for (name, agent, own) in [("job", &[][..], &job[..]), ("agent", &job, &[])] {
        let said = pull(&host, &at(name), &registry, agent, own);
        assert!(said.contains("sha256:"), "{name}: {said}");
    }
    // A helper that has something to say besides.
    let config = at("config");
    std::fs::create_dir(&config).expect("a scratch directory");
    let helpers = format!(r#"{{"credHelpers":{{"{ADDRESS}":"ours"}}}}"#);
    std::fs::write(config.join("config.json"), helpers).expect("a scratch directory");
    let program = config.join("docker-credential-ours");
    let answer = format!(r#"{{"Username":"{USER}","Secret":"{PASSWORD}"}}"#);
    std::fs::write(&program, format!("#!/bin/sh\necho 'WARNING: a new version is out'\necho '{answer}'\n"))
        .expect("a scratch directory");
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).expect("a file of ours");
    let path = format!("{}:{}", config.display(), std::env::var("PATH").unwrap_or_default());
    let config = config.display().to_string();
    let said = pull(
        &host,
        &at("node"),
        &registry,
        &[("PATH", path.as_str()), ("DOCKER_CONFIG", config.as_str())],
        &[],
    );
    assert!(said.contains("sha256:"), "{said}");
}
