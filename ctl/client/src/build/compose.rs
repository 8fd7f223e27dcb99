//! Turns the `build` of a Compose service into a build request.

use std::collections::BTreeMap;
use std::path::Path;

use container_spec::notation;

use super::request::{Dockerfile, Request, Secret};
use super::solve::is_url;
use crate::error::{CommandError, Kind};
use crate::input;
use crate::project::model::{Build, BuildSecret, Model, Ulimit};

/// The IDs of the images that were just built, by service.
pub(crate) type ImageIds<'a> = BTreeMap<&'a str, String>;

/// The request that builds `image`. The values of its secrets are read now.
pub(crate) fn request(
    image: &str,
    build: &Build,
    model: &Model,
    built: &ImageIds<'_>,
) -> Result<Request, CommandError> {
    let about = |key: &str, error: CommandError| CommandError {
        message: format!("cannot build {image}: build.{key}: {error}"),
        ..error
    };
    if build.isolation.as_deref().is_some_and(|isolation| isolation != "default") {
        return Err(about("isolation", invalid("only \"default\" exists on Linux; remove the key")));
    }
    let context = build.context.as_deref().unwrap_or(".");
    let directory = Path::new(if is_url(context) { "" } else { context });
    let dockerfile = build.dockerfile.as_ref().map(|file| Dockerfile::Path(directory.join(file)));
    let named_contexts: Result<_, CommandError> = build
        .additional_contexts
        .iter()
        .map(|(name, source)| Ok((name.clone(), named_context(source, model, built)?)))
        .collect();
    let secrets: Result<_, _> = build.secrets.iter().map(|usage| secret(usage, model)).collect();
    let shm_size = build.shm_size.as_deref().map(notation::size).transpose();
    let ulimits = build.ulimits.iter().map(|(name, limit)| match limit {
        Ulimit::Both(limit) => format!("{name}={limit}"),
        Ulimit::Separate { soft, hard } => format!("{name}={soft}:{hard}"),
    });
    let mut entitlements: Vec<String> =
        build.entitlements.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
    entitlements.extend((build.network.as_deref() == Some("host")).then(|| "network.host".to_owned()));
    entitlements.extend(build.privileged.then(|| "security.insecure".to_owned()));
    Ok(Request {
        context: context.to_owned(),
        dockerfile: build.dockerfile_inline.clone().map(Dockerfile::Inline).or(dockerfile),
        target: build.target.clone(),
        tags: [&[image.to_owned()], build.tags.as_slice()].concat(),
        build_args: build.args.clone(),
        named_contexts: named_contexts.map_err(|error| about("additional_contexts", error))?,
        labels: build.labels.clone(),
        platforms: build.platforms.clone(),
        pull: build.pull,
        no_cache: build.no_cache,
        no_cache_filter: build.no_cache_filter.clone(),
        cache_from: build.cache_from.clone(),
        cache_to: build.cache_to.clone(),
        // The layers will cross the network. The build cache keeps the compressed ones.
        outputs: vec!["type=image,compression=gzip".to_owned()],
        provenance: build.provenance.clone(),
        sbom: build.sbom.clone(),
        secrets: secrets.map_err(|error| about("secrets", error))?,
        ssh: build.ssh.clone(),
        entitlements,
        network: build.network.clone(),
        extra_hosts: build.extra_hosts.clone(),
        shm_size_bytes: shm_size.map_err(|why| about("shm_size", invalid(why)))?,
        ulimits: ulimits.collect(),
        are_tags_optional: true,
        wants_sources_digest: true,
        ..Request::default()
    })
}

fn invalid(why: impl Into<String>) -> CommandError {
    CommandError::new(Kind::Invalid, why)
}

/// `service:NAME` means the image of that service, which must have been built before. With its ID, not even `pull`
/// asks a registry for it.
fn named_context(source: &str, model: &Model, built: &ImageIds<'_>) -> Result<String, CommandError> {
    let Some(key) = source.strip_prefix("service:") else { return Ok(source.to_owned()) };
    let service = model.services.get(key).ok_or_else(|| invalid(format!("there is no service {key}")))?;
    let image = service.image.clone().unwrap_or_else(|| format!("{}-{key}", model.name));
    let pin = built.get(key).map(|id| format!("@{id}")).unwrap_or_default();
    Ok(format!("docker-image://{image}{pin}"))
}

/// The ID that the Dockerfile uses, and the value.
fn secret(usage: &BuildSecret, model: &Model) -> Result<(String, Secret), CommandError> {
    let BuildSecret { source, target, uid, gid, mode } = usage;
    if let Some((key, _)) =
        [("uid", uid), ("gid", gid), ("mode", mode)].iter().find(|(_, value)| value.is_some())
    {
        return Err(invalid(format!(
            "{source}: {key} is not supported; set it in RUN --mount=type=secret,{key}=..."
        )));
    }
    let secret = model.secrets.get(source);
    let value = if let Some(value) = secret.and_then(|secret| secret.value.clone()) {
        value.into_bytes()
    } else if let Some(file) = secret.and_then(|secret| secret.file.as_ref()) {
        input::read(file, input::MAX_BUILD_SECRET_BYTES)
            .map_err(|error| CommandError::file(file, &error).of_kind(Kind::Usage))?
    } else {
        return Err(invalid(format!(
            "{source}: a build needs a secret with `file`, or with an `environment` that is set"
        )));
    };
    Ok((target.as_ref().unwrap_or(source).clone(), Secret(value)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::tests::load;

    fn of(directory: &Path, build: &str) -> Result<Request, CommandError> {
        std::fs::write(directory.join("a,b"), "from a file").unwrap();
        let secrets = "{file: {file: 'a,b'}, variable: {environment: TOKEN}, outside: {external: true}}";
        let yaml = format!("services:\n  web: {{build: {build}}}\n  db: {{build: .}}\nsecrets: {secrets}\n");
        let model = load(directory, &yaml).model;
        request(
            "app",
            model.services["web"].build.as_ref().unwrap(),
            &model,
            &[("db", "sha256:1".to_owned())].into(),
        )
    }

    #[test]
    fn every_key_reaches_the_request() {
        let directory = tempfile::tempdir().unwrap();
        let build = "{context: /shop, dockerfile: web/Dockerfile, args: {A: '--x=1', UNSET: null, N: 1}, pull: true, \
            no_cache: true, no_cache_filter: x, shm_size: 1k, ulimits: {nofile: {soft: 1, hard: 2}, nproc: 3}, tags: [b], \
            secrets: [{source: file, target: id}, variable], additional_contexts: {base: 'service:db'}, network: host, \
            privileged: true, entitlements: [device], extra_hosts: {h: 192.0.2.1}, labels: [l], platforms: [linux/arm64], \
            cache_from: [c], cache_to: [d], provenance: true, sbom: false, ssh: [default], target: t, isolation: default, x-a: 1}";
        let request = of(directory.path(), build).unwrap();
        assert_eq!(request.dockerfile, Some(Dockerfile::Path("/shop/web/Dockerfile".into())));
        assert_eq!(request.build_args, [("A".into(), "--x=1".into()), ("N".into(), "1".into())].into());
        assert_eq!((request.pull, request.no_cache, request.shm_size_bytes), (true, true, Some(1024)));
        assert_eq!(request.tags, ["app", "b"]);
        assert_eq!(request.ulimits, ["nofile=1:2", "nproc=3"]);
        assert_eq!(request.secrets["id"].0, b"from a file");
        assert_eq!(request.secrets["variable"].0, b"s3cret");
        assert_eq!(request.named_contexts["base"], "docker-image://shop-db@sha256:1");
        assert_eq!(request.entitlements, ["device", "network.host", "security.insecure"]);
        assert_eq!(request.labels["l"], "");
        let lists = [
            request.no_cache_filter,
            request.extra_hosts,
            request.platforms,
            request.cache_from,
            request.cache_to,
            request.ssh,
        ];
        assert_eq!(lists.concat(), ["x", "h=192.0.2.1", "linux/arm64", "c", "d", "default"]);
        let texts = [request.provenance, request.sbom, request.target, request.network];
        assert_eq!(texts.map(Option::unwrap), ["true", "false", "t", "host"]);
    }

    #[test]
    fn the_dockerfile_is_inline_or_relative_to_the_context() {
        let directory = tempfile::tempdir().unwrap();
        let dockerfile = |build| of(directory.path(), build).unwrap().dockerfile.unwrap();
        assert_eq!(dockerfile("{dockerfile_inline: FROM a}"), Dockerfile::Inline("FROM a".into()));
        assert_eq!(dockerfile("'https://git.example/a.git'"), Dockerfile::Path("Dockerfile".into()));
    }

    #[test]
    fn a_key_that_cannot_be_honored_is_named() {
        let directory = tempfile::tempdir().unwrap();
        for (build, named) in [
            ("{context: ., isolation: hyperv}", "build.isolation"),
            ("{context: ., secrets: [{source: file, mode: 256}]}", "build.secrets: file: mode"),
            ("{context: ., secrets: [outside]}", "build.secrets: outside"),
        ] {
            let error = of(directory.path(), build).unwrap_err();
            assert!(error.kind == Kind::Invalid && error.message.contains(named), "{error}");
        }
    }
}
