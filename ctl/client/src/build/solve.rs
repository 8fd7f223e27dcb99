//! Turns a build request into BuildKit's `SolveRequest`, and into what the builder may ask this machine for.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use buildkit::control::{CacheOptions, CacheOptionsEntry, Exporter, SolveRequest};

use super::layout::Layout;
use super::offers::{Destination, Offers, PendingTag};
use super::request::{Dockerfile, Query, Request, Secret};
use crate::error::{CommandError, Kind};
use crate::input;
use crate::platform;

type Fields = HashMap<String, String>;
type Result<T> = std::result::Result<T, CommandError>;

fn usage(flag: &str, value: &str, advice: &str) -> CommandError {
    CommandError::new(Kind::Usage, format!("--{flag} {value}: {advice}"))
}

fn pair(text: &str) -> (String, String) {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    (key.to_owned(), value.to_owned())
}

/// `a=1,"b=2,3"`
fn fields(text: &str) -> Fields {
    let mut is_quoted = false;
    let parts = text.split(|letter| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    });
    parts.map(|part| pair(part.trim().trim_matches('"'))).collect()
}

pub(super) fn is_url(text: &str) -> bool {
    text.contains("://")
        || (buildkit::is_ssh_address(text) || text.starts_with("github.com/")) && !Path::new(text).exists()
}

pub(super) fn prepare(request: &Request) -> Result<(SolveRequest, Offers)> {
    let mut offers = Offers::default();
    let mut options = options(request)?;
    sources(request, &mut offers, &mut options)?;
    for (name, source) in &request.named_contexts {
        options.insert(format!("context:{name}"), named_context(name, source, &mut offers)?);
    }
    offers.secrets = request.secrets.iter().map(|(id, secret)| (id.clone(), secret.0.clone())).collect();
    offers.agents = request
        .ssh
        .iter()
        .map(|text| super::ssh::agent(text, &mut offers.own_agents))
        .collect::<Result<_>>()?;
    if let Some(unknown) = request
        .entitlements
        .iter()
        .find(|text| !matches!(&*pair(text).0, "security.insecure" | "network.host" | "device"))
    {
        return Err(usage("allow", unknown, "expected security.insecure, network.host or device"));
    }
    let imports = request.cache_from.iter().map(|text| cache(text, "src", &mut offers)).collect();
    let exports = request.cache_to.iter().map(|text| cache(text, "dest", &mut offers)).collect();
    let id = [0, 1].map(|half| format!("{:016x}", RandomState::new().hash_one(half))).concat();
    let solve = SolveRequest {
        r#ref: id.clone(),
        session: id,
        frontend: "dockerfile.v0".to_owned(),
        frontend_attrs: options,
        exporters: exporters(request, &mut offers)?,
        cache: Some(CacheOptions { imports, exports, ..CacheOptions::default() }),
        entitlements: request.entitlements.clone(),
        ..SolveRequest::default()
    };
    Ok((solve, offers))
}

fn options(request: &Request) -> Result<Fields> {
    let list = |all: &[String]| (!all.is_empty()).then(|| all.join(","));
    let query = request.query.map(|query| match query {
        Query::Check => "frontend.lint",
        Query::Outline => "frontend.outline",
        Query::Targets => "frontend.targets",
    });
    let attest = |text: &Option<String>| {
        text.clone()
            .filter(|text| !matches!(text.as_str(), "false" | "0"))
            .map(|text| if text.contains('=') { text } else { String::new() })
    };
    let plain = [
        ("target", request.target.clone()),
        ("platform", list(&request.platforms)),
        ("no-cache", request.no_cache.then(String::new).or(list(&request.no_cache_filter))),
        ("image-resolve-mode", request.pull.then(|| "pull".to_owned())),
        ("force-network-mode", request.network.clone()),
        ("add-hosts", list(&request.extra_hosts)),
        ("ulimit", list(&request.ulimits)),
        ("cgroup-parent", request.cgroup_parent.clone()),
        ("memory", request.memory_bytes.map(|bytes| bytes.to_string())),
        ("shm-size", request.shm_size_bytes.map(|bytes| bytes.to_string())),
        ("nano-cpus", request.nano_cpus.map(|cpus| cpus.to_string())),
        (buildkit::SOURCES_DIGEST, request.wants_sources_digest.then(String::new)),
        (buildkit::OPTIONAL_TAGS, request.are_tags_optional.then(String::new)),
        ("requestid", query.map(str::to_owned)),
        ("attest:provenance", attest(&request.provenance)),
        ("attest:sbom", attest(&request.sbom)),
    ];
    let mut options: Fields =
        plain.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect();
    let epoch = std::env::var("SOURCE_DATE_EPOCH").ok();
    options.extend(epoch.map(|epoch| ("build-arg:SOURCE_DATE_EPOCH".to_owned(), epoch)));
    options
        .extend(request.build_args.iter().map(|(name, value)| (format!("build-arg:{name}"), value.clone())));
    options.extend(request.labels.iter().map(|(name, value)| (format!("label:{name}"), value.clone())));
    for text in &request.attestations {
        let kind = fields(text).remove("type").filter(|kind| kind == "provenance" || kind == "sbom");
        options.insert(
            format!(
                "attest:{}",
                kind.ok_or_else(|| usage("attest", text, "write type=provenance or type=sbom"))?
            ),
            text.clone(),
        );
    }
    Ok(options)
}

fn directory(path: &str) -> Result<PathBuf> {
    // With the dot, a file is refused as no directory.
    let found = Path::new(path).join(".").canonicalize();
    found.map_err(|error| {
        CommandError::file(Path::new(path), &error)
            .hint("name the directory of the build context, for example:  ctl build .")
    })
}

/// The context and the Dockerfile.
fn sources(request: &Request, offers: &mut Offers, options: &mut Fields) -> Result<()> {
    let mut set = |key: &str, value: &str| drop(options.insert(key.to_owned(), value.to_owned()));
    let is_local = request.context != "-" && !is_url(&request.context);
    let project = if is_local { directory(&request.context)? } else { PathBuf::from(&request.context) };
    let identity = (platform::user_identity(), &project);
    offers.shared_key =
        std::hash::BuildHasherDefault::<std::hash::DefaultHasher>::new().hash_one(identity).to_string();
    let mut file = match &request.dockerfile {
        Some(Dockerfile::Path(path)) => path.clone(),
        Some(Dockerfile::Inline(text)) => {
            let written =
                write_dockerfile(text).map_err(|error| CommandError::file(&std::env::temp_dir(), &error))?;
            offers.temporary.insert(written).path().join("Dockerfile")
        }
        None if is_local => project.join("Dockerfile"),
        None => "Dockerfile".into(),
    };
    match request.context.as_str() {
        "-" if file == Path::new("-") => {
            return Err(usage("file", "-", "standard input is already used for the build context"));
        }
        "-" => {
            offers.has_stdin = true;
            set("context", &format!("{}/stdin", buildkit::UPLOADS));
        }
        _ if is_local => drop(offers.directories.insert("context".to_owned(), project)),
        url => set("context", url),
    }
    // Standard input, a pipe, or a link that may leave its directory.
    if file == Path::new("-") || is_local && file.symlink_metadata().is_ok_and(|found| !found.is_file()) {
        let copy = copy_dockerfile(&file).map_err(|error| CommandError::file(&file, &error))?;
        file = offers.temporary.insert(copy).path().join("Dockerfile");
    }
    if is_local || file.is_absolute() {
        offers
            .directories
            .insert("dockerfile".to_owned(), Path::new(".").join(file.parent().unwrap_or(&file)));
        set("dockerfilekey", "dockerfile");
        file = file.file_name().unwrap_or_default().into();
    }
    set("filename", &file.to_string_lossy());
    Ok(())
}

fn write_dockerfile(text: &str) -> std::io::Result<tempfile::TempDir> {
    let directory = tempfile::tempdir()?;
    platform::private_file()
        .create(true)
        .open(directory.path().join("Dockerfile"))?
        .write_all(text.as_bytes())?;
    Ok(directory)
}

fn copy_dockerfile(file: &Path) -> std::io::Result<tempfile::TempDir> {
    let directory = tempfile::tempdir()?;
    let ignore = file.with_added_extension("dockerignore");
    let mut source: Box<dyn std::io::Read> = if file == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(file)?)
    };
    std::io::copy(&mut source, &mut std::fs::File::create(directory.path().join("Dockerfile"))?)?;
    if ignore.exists() {
        std::fs::copy(ignore, directory.path().join("Dockerfile.dockerignore"))?;
    }
    Ok(directory)
}

fn named_context(name: &str, source: &str, offers: &mut Offers) -> Result<String> {
    if let Some(place) = source.strip_prefix("oci-layout://") {
        let (place, digest) =
            place.split_once('@').map_or((place, None), |(place, digest)| (place, Some(digest.to_owned())));
        let (path, tag) = place.rsplit_once(':').unwrap_or((place, "latest"));
        let layout = Layout(directory(path)?);
        let store = format!("layout{}", offers.layouts.len());
        let digest = digest
            .or_else(|| layout.resolve(tag))
            .ok_or_else(|| usage("build-context", source, "its index.json has no such tag"))?;
        offers.layouts.insert(format!("oci:{store}"), layout);
        return Ok(format!("oci-layout://{store}@{digest}"));
    }
    if is_url(source) {
        return Ok(source.to_owned());
    }
    let key = if matches!(name, "context" | "dockerfile") { format!("_{name}") } else { name.to_owned() };
    offers.directories.insert(key.clone(), directory(source)?);
    Ok(format!("local:{key}"))
}

/// `key` is the field that names a local directory: `src` or `dest`.
fn cache(text: &str, key: &str, offers: &mut Offers) -> CacheOptionsEntry {
    let mut attrs = if text.contains('=') { fields(text) } else { fields(&format!("ref={text}")) };
    let r#type = attrs.remove("type").unwrap_or_else(|| "registry".to_owned());
    if let Some(path) = attrs.get(key).cloned() {
        let layout = Layout(path.clone().into());
        let tag = attrs.remove("tag").unwrap_or_else(|| "latest".to_owned());
        attrs.entry("digest".to_owned()).or_insert_with(|| layout.resolve(&tag).unwrap_or_default());
        offers.pending_tags.extend((key == "dest").then(|| PendingTag {
            layout: layout.clone(),
            tag,
            descriptor: "cache.manifest",
        }));
        offers.layouts.insert(format!("local:{path}"), layout);
    }
    CacheOptionsEntry { r#type, attrs }
}

fn exporters(request: &Request, offers: &mut Offers) -> Result<Vec<Exporter>> {
    let mut common = Fields::from([("name".to_owned(), request.tags.join(","))]);
    for (key, value) in request.annotations.iter().map(|text| pair(text)) {
        let (levels, name) = key.split_once(':').unwrap_or(("manifest", &key));
        common.extend(levels.split(',').map(|level| (format!("annotation-{level}.{name}"), value.clone())));
    }
    let mut all = Vec::new();
    for text in &request.outputs {
        let exporter = exporter(text, common.clone(), all.len(), offers)?;
        all.extend(exporter);
    }
    if request.outputs.is_empty()
        || (request.push || request.load) && all.iter().all(|one| one.r#type != "image")
    {
        all.push(Exporter { r#type: "image".to_owned(), attrs: common });
    }
    all.iter_mut()
        .filter(|one| request.push && one.r#type == "image")
        .for_each(|one| one.attrs.extend([pair("push=true")]));
    Ok(all)
}

fn exporter(text: &str, mut attrs: Fields, number: usize, offers: &mut Offers) -> Result<Option<Exporter>> {
    let short =
        [pair(if text == "-" { "type=tar" } else { "type=local" }), ("dest".to_owned(), text.to_owned())];
    attrs.extend(if text.contains('=') { fields(text) } else { short.into() });
    let kind = attrs.remove("type").unwrap_or_default();
    let dest = attrs.remove("dest");
    attrs.extend((kind == "registry").then(|| pair("push=true")));
    let (kind, destination) = match (kind.as_str(), dest.as_deref()) {
        ("cacheonly", _) => return Ok(None),
        ("image" | "registry", _) | ("docker", None) => ("image", None),
        ("local", None | Some("-")) => return Err(usage("output", text, "add dest=DIRECTORY")),
        // A directory travels as an archive.
        ("local", Some(path)) => ("tar", Some(Destination::Directory(path.into()))),
        (kind @ ("oci" | "docker"), Some(path)) if attrs.get("tar").is_some_and(|tar| tar == "false") => {
            let name = attrs
                .get("name")
                .and_then(|names| names.split(',').next()?.rsplit('/').next()?.split_once(':'));
            offers.pending_tags.push(PendingTag {
                layout: Layout(path.into()),
                tag: name.map_or("latest", |(_, tag)| tag).to_owned(),
                descriptor: "containerimage.descriptor",
            });
            offers.layouts.insert("export".to_owned(), Layout(path.into()));
            (kind, None)
        }
        ("tar" | "oci" | "docker", None | Some("-"))
            if std::io::IsTerminal::is_terminal(&std::io::stdout()) =>
        {
            return Err(usage("output", text, "standard output is a terminal; add dest=FILE"));
        }
        (kind, None | Some("-")) => (kind, Some(Destination::Stdout)),
        (kind, Some(path)) => (kind, Some(Destination::File(path.into()))),
    };
    offers.destinations.extend(destination.map(|destination| (number.to_string(), destination)));
    Ok(Some(Exporter { r#type: kind.to_owned(), attrs }))
}

/// Reads the secret that `id=ID[,src=FILE|,env=NAME]` names, and returns it with its ID. Without `src` or `env`, the ID
/// names a variable or else a file.
pub fn read_secret(text: &str) -> Result<(String, Secret)> {
    let mut all = fields(text);
    let [id, src, source, env, kind] = ["id", "src", "source", "env", "type"].map(|key| all.remove(key));
    let id = id
        .filter(|_| all.is_empty())
        .ok_or_else(|| usage("secret", text, "write id=ID,src=FILE or id=ID,env=NAME"))?;
    let src = src.or(source);
    let is_variable =
        env.is_some() || kind.map_or(src.is_none() && std::env::var_os(&id).is_some(), |kind| kind == "env");
    let name = env.or(src).unwrap_or_else(|| id.clone());
    let value = match is_variable {
        true => std::env::var_os(&name)
            .ok_or_else(|| usage("secret", text, &format!("{name} is not set")))?
            .into_encoded_bytes(),
        false => input::read(&name, input::MAX_BUILD_SECRET_BYTES)
            .map_err(|error| usage("secret", text, &format!("{name}: {error}")))?,
    };
    Ok((id, Secret(value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_come_from_files_and_variables() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "s3").unwrap();
        assert_eq!(
            read_secret(&format!("id=key,src={}", file.path().display())).unwrap(),
            ("key".into(), Secret(b"s3".into()))
        );
        for text in ["id=a,env=PATH", "id=PATH", "type=env,id=a,src=PATH"] {
            assert_eq!(read_secret(text).unwrap().1.0, std::env::var("PATH").unwrap().into_bytes());
        }
        for bad in ["key", "src=/x", "id=PATH,colour=red", "id=no_such_variable_at_all"] {
            assert!(read_secret(bad).is_err(), "{bad}");
        }
    }

    fn remote() -> Request {
        Request {
            context: "https://git.example/app.git".into(),
            tags: vec!["app:1".into()],
            ..Request::default()
        }
    }

    #[test]
    fn options_get_buildkits_names() {
        let request = Request {
            build_args: [("A".into(), "b=c".into())].into(),
            no_cache_filter: vec!["x".into(), "y".into()],
            nano_cpus: Some(500_000_000),
            provenance: Some("false".into()),
            sbom: Some("true".into()),
            query: Some(Query::Check),
            ..remote()
        };
        let options = prepare(&request).unwrap().0.frontend_attrs;
        for text in [
            "build-arg:A=b=c",
            "no-cache=x,y",
            "nano-cpus=500000000",
            "attest:sbom=",
            "requestid=frontend.lint",
        ] {
            let (key, value) = pair(text);
            assert_eq!(options.get(&key), Some(&value), "{text}");
        }
        assert!(!options.contains_key("attest:provenance"));
    }

    #[test]
    fn an_output_replaces_the_image_unless_it_is_loaded_or_pushed() {
        let kinds = |output: &str, load: bool| {
            let request = Request { outputs: vec![output.into()], load, ..remote() };
            prepare(&request).unwrap().0.exporters.into_iter().map(|one| one.r#type).collect::<Vec<_>>()
        };
        assert_eq!(kinds("out", false), ["tar"]);
        assert_eq!(kinds("type=oci,dest=a.tar", true), ["oci", "image"]);
        assert_eq!(kinds("type=docker", true), ["image"]);
        assert!(kinds("type=cacheonly", false).is_empty());
        let pushed = prepare(&Request { push: true, ..remote() }).unwrap().0.exporters.remove(0);
        assert_eq!(pushed.attrs, [pair("name=app:1"), pair("push=true")].into());
    }

    #[test]
    fn an_inline_dockerfile_is_offered_from_a_directory_of_its_own() {
        let dockerfile = Some(Dockerfile::Inline("FROM scratch".into()));
        let (solve, offers) = prepare(&Request { dockerfile, ..remote() }).unwrap();
        let file = offers.directories["dockerfile"].join(&solve.frontend_attrs["filename"]);
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "FROM scratch");
        drop(offers);
        assert!(!file.exists());
    }

    #[test]
    fn contradictory_requests_are_usage_errors() {
        for request in [
            Request { entitlements: vec!["root".into()], ..remote() },
            Request { attestations: vec!["type=other".into()], ..remote() },
            Request { outputs: vec!["type=local".into()], ..remote() },
            Request { context: "-".into(), dockerfile: Some(Dockerfile::Path("-".into())), ..remote() },
        ] {
            assert_eq!(prepare(&request).err().map(|error| error.kind), Some(Kind::Usage), "{request:?}");
        }
    }

    #[test]
    fn a_quoted_field_keeps_its_commas() {
        assert_eq!(fields(r#"type=image,"name=a,b""#), [pair("type=image"), pair("name=a,b")].into());
    }
}
