//! From flags to a request, and to what the builder may ask this machine for.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::path::{Path, PathBuf};

use buildkit::control::{CacheOptions, CacheOptionsEntry, Exporter, SolveRequest};

use super::layout::Layout;
use super::session::{Destination, Offers};
use super::{Args, file_error};
use crate::error::{CommandError, Kind};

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
        || ["git@", "github.com/"].iter().any(|start| text.starts_with(start)) && !Path::new(text).exists()
}

pub(super) fn prepare(args: &Args) -> Result<(SolveRequest, Offers)> {
    let mut offers = Offers::default();
    let mut options = options(args)?;
    sources(args, &mut offers, &mut options)?;
    for text in &args.build_context {
        let (name, source) =
            text.split_once('=').ok_or_else(|| usage("build-context", text, "write NAME=SOURCE"))?;
        options.insert(format!("context:{name}"), named_context(name, source, &mut offers)?);
    }
    offers.secrets = args.secret.iter().map(|text| secret(text)).collect::<Result<_>>()?;
    offers.agents =
        args.ssh.iter().map(|text| super::ssh::agent(text, &mut offers.own_agents)).collect::<Result<_>>()?;
    if let Some(unknown) = args
        .allow
        .iter()
        .find(|text| !matches!(&*pair(text).0, "security.insecure" | "network.host" | "device"))
    {
        return Err(usage("allow", unknown, "expected security.insecure, network.host or device"));
    }
    let imports = args.cache_from.iter().map(|text| cache(text, "src", &mut offers)).collect();
    let exports = args.cache_to.iter().map(|text| cache(text, "dest", &mut offers)).collect();
    let id = [0, 1].map(|half| format!("{:016x}", RandomState::new().hash_one(half))).concat();
    let request = SolveRequest {
        r#ref: id.clone(),
        session: id,
        frontend: "dockerfile.v0".to_owned(),
        frontend_attrs: options,
        exporters: exporters(args, &mut offers)?,
        cache: Some(CacheOptions { imports, exports, ..CacheOptions::default() }),
        entitlements: args.allow.clone(),
        ..SolveRequest::default()
    };
    Ok((request, offers))
}

fn options(args: &Args) -> Result<Fields> {
    let list = |all: &[String]| (!all.is_empty()).then(|| all.join(","));
    let call = if args.check { Some("check") } else { args.call.as_deref().filter(|call| *call != "build") };
    let attest = |text: &Option<String>| {
        text.clone()
            .filter(|text| !matches!(text.as_str(), "false" | "0"))
            .map(|text| if text.contains('=') { text } else { String::new() })
    };
    let plain = [
        ("target", args.target.clone()),
        ("platform", list(&args.platform)),
        ("no-cache", args.no_cache.then(String::new).or(list(&args.no_cache_filter))),
        ("image-resolve-mode", args.pull.then(|| "pull".to_owned())),
        ("force-network-mode", args.network.clone()),
        ("add-hosts", list(&args.add_host)),
        ("ulimit", list(&args.ulimit)),
        ("cgroup-parent", args.cgroup_parent.clone()),
        ("memory", args.memory.map(|bytes| bytes.to_string())),
        ("shm-size", args.shm_size.map(|bytes| bytes.to_string())),
        ("requestid", call.map(|call| format!("frontend.{}", call.replace("check", "lint")))),
        ("attest:provenance", attest(&args.provenance)),
        ("attest:sbom", attest(&args.sbom)),
    ];
    let mut options: Fields =
        plain.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect();
    for text in ["SOURCE_DATE_EPOCH"].into_iter().chain(args.build_arg.iter().map(String::as_str)) {
        let (name, value) = pair(text);
        let value = if text.contains('=') { Some(value) } else { std::env::var(text).ok() };
        options.extend(value.map(|value| (format!("build-arg:{name}"), value)));
    }
    options.extend(args.label.iter().map(|text| pair(&format!("label:{text}"))));
    for text in &args.attest {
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
        file_error(Path::new(path), &error)
            .hint("name the directory of the build context, for example:  ctl build .")
    })
}

/// The context and the Dockerfile.
fn sources(args: &Args, offers: &mut Offers, options: &mut Fields) -> Result<()> {
    let mut set = |key: &str, value: &str| drop(options.insert(key.to_owned(), value.to_owned()));
    let is_local = args.path != "-" && !is_url(&args.path);
    let project = if is_local { directory(&args.path)? } else { PathBuf::from(&args.path) };
    let identity =
        (rustix::system::uname().nodename().to_owned(), rustix::process::getuid().as_raw(), &project);
    offers.shared_key =
        std::hash::BuildHasherDefault::<std::hash::DefaultHasher>::new().hash_one(identity).to_string();
    let mut file = args
        .file
        .clone()
        .unwrap_or_else(|| if is_local { project.join("Dockerfile") } else { "Dockerfile".into() });
    match args.path.as_str() {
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
        let copy = copy_dockerfile(&file).map_err(|error| file_error(&file, &error))?;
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
        offers.written.extend((key == "dest").then(|| (layout.clone(), tag, "cache.manifest")));
        offers.layouts.insert(format!("local:{path}"), layout);
    }
    CacheOptionsEntry { r#type, attrs }
}

fn exporters(args: &Args, offers: &mut Offers) -> Result<Vec<Exporter>> {
    let mut common = Fields::from([("name".to_owned(), args.tag.join(","))]);
    for (key, value) in args.annotation.iter().map(|text| pair(text)) {
        let (levels, name) = key.split_once(':').unwrap_or(("manifest", &key));
        common.extend(levels.split(',').map(|level| (format!("annotation-{level}.{name}"), value.clone())));
    }
    let mut all = Vec::new();
    for text in &args.export {
        let exporter = exporter(text, common.clone(), all.len(), offers)?;
        all.extend(exporter);
    }
    if args.export.is_empty() || (args.push || args.load) && all.iter().all(|one| one.r#type != "image") {
        all.push(Exporter { r#type: "image".to_owned(), attrs: common });
    }
    all.iter_mut()
        .filter(|one| args.push && one.r#type == "image")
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
            offers.written.push((
                Layout(path.into()),
                name.map_or("latest", |(_, tag)| tag).to_owned(),
                "containerimage.descriptor",
            ));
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

/// Without `src` or `env`, the id names a variable or else a file.
fn secret(text: &str) -> Result<(String, Vec<u8>)> {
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
        false => std::fs::read(&name).map_err(|error| usage("secret", text, &format!("{name}: {error}")))?,
    };
    Ok((id, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_come_from_files_and_variables() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "s3").unwrap();
        assert_eq!(
            secret(&format!("id=key,src={}", file.path().display())).unwrap(),
            ("key".into(), b"s3".into())
        );
        for text in ["id=a,env=PATH", "id=PATH", "type=env,id=a,src=PATH"] {
            assert_eq!(secret(text).unwrap().1, std::env::var("PATH").unwrap().into_bytes());
        }
        for bad in ["key", "src=/x", "id=PATH,colour=red", "id=no_such_variable_at_all"] {
            assert!(secret(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_quoted_field_keeps_its_commas() {
        assert_eq!(fields(r#"type=image,"name=a,b""#), [pair("type=image"), pair("name=a,b")].into());
    }
}
