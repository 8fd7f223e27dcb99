//! Where the Dockerfile, the build context and named contexts come from.

use std::collections::HashMap;
use std::sync::Arc;

use agent_engine::files::Tree;
use agent_engine::image::Platform;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use buildkit::pb::file_action::Action;
use buildkit::pb::{Definition, FileActionCopy, SourceOp};
use serde_json::json;

use super::{CONFIG, Inputs};
use crate::error::{Error, Invalid, Result};
use crate::graph::Llb;
use crate::language::lines::MAX_DOCKERFILE_BYTES;
use crate::location::SourceFile;
use crate::options::Options;
use crate::plan::source::{self, source};
use crate::plan::{Config, Origin};
use crate::solve::Build;
use crate::solve::files::is_archive;

/// The name of a context that is downloaded.
const DOWNLOAD: &str = "context";

#[derive(Clone, Copy)]
pub(crate) struct Contexts<'a> {
    pub(crate) build: &'a Arc<Build>,
    pub(crate) options: &'a Options,
    pub(crate) inputs: &'a Inputs,
}

/// What a build begins with.
#[derive(Debug)]
pub(crate) struct Project {
    pub(crate) dockerfile: Arc<SourceFile>,
    pub(super) context: Origin,
    /// The patterns of `.dockerignore`.
    pub(crate) ignored: Vec<String>,
}

impl Contexts<'_> {
    pub(crate) async fn project(self) -> Result<Project> {
        let name = self.options.get("filename").unwrap_or("Dockerfile");
        let key = self.options.get("dockerfilekey");
        let (remote, is_one_file) = match self.options.get("context") {
            Some(address) => {
                self.remote(address).await.map(|(graph, is_one_file)| (Some(graph), is_one_file))?
            }
            None => (self.inputs.get("context").cloned(), false),
        };
        let remote = remote.map(|graph| match self.options.get("contextsubdir") {
            Some(directory) => extract(&graph, directory),
            None => graph,
        });
        let lower = name.replace("Dockerfile", "dockerfile");
        let own_ignore = format!("{name}.dockerignore");
        let (tree, path) = match self.inputs.get("dockerfile").or(remote.as_ref().filter(|_| key.is_none())) {
            Some(graph) => (self.build.open(graph).await?, if is_one_file { DOWNLOAD } else { name }),
            None => {
                let title = format!("[internal] load build definition from {name}");
                (self.peek(key.unwrap_or("dockerfile"), &[name, &lower, &own_ignore], &title).await?, name)
            }
        };
        let missing = || Error::DockerfileNotFound { name: name.to_owned() };
        let text = read(&tree, path)?
            .map_or_else(|| read(&tree, &lower), |text| Ok(Some(text)))?
            .ok_or_else(missing)?;
        let (context, ignored) = match remote {
            Some(graph) => (Origin::Graph(graph, Config::default()), Vec::new()),
            None => {
                self.directory(
                    self.options.get("contextkey").unwrap_or("context"),
                    self.ignore_file(&tree, &own_ignore)?,
                )
                .await?
            }
        };
        Ok(Project { dockerfile: Arc::new(SourceFile { name: name.to_owned(), text }), context, ignored })
    }

    /// What a name after FROM or `--from` stands for, if it is no stage.
    pub(super) async fn origin(self, name: &str, platform: &Platform) -> Result<Origin> {
        let named = source::named(self.options, name, platform);
        let image = match named.map(|value| value.split_once(':').unwrap_or_default()) {
            None => self.build.image(name, platform).await?,
            Some(("docker-image", "//scratch")) => {
                return Ok(Origin::Graph(Definition::default(), Config::default()));
            }
            Some(("docker-image", image)) => {
                self.build.image(image.trim_start_matches('/'), platform).await?
            }
            Some(("oci-layout", rest)) => {
                let store = rest.trim_start_matches('/').split([':', '@']).next().unwrap_or_default();
                self.build
                    .resolve(source(format!("oci-layout:{rest}"), &[("oci.store", store)]), platform)
                    .await?
            }
            Some(("local", directory)) => return Ok(self.directory(directory, None).await?.0),
            Some(("input", input)) => return self.input(input),
            Some(_) => {
                return Ok(Origin::Graph(self.remote(named.unwrap_or_default()).await?.0, Config::default()));
            }
        };
        Ok(Origin::Graph(Llb::source(image.pinned.clone(), Some(platform), ""), image.config.clone()))
    }

    /// The result of another target of `bake`.
    fn input(self, name: &str) -> Result<Origin> {
        let graph = self.inputs.get(name).ok_or_else(|| Invalid::NoSuchInput(name.to_owned()))?;
        let metadata: HashMap<String, String> =
            serde_json::from_str(self.options.get(&format!("input-metadata:{name}")).unwrap_or("{}"))?;
        let config = metadata
            .get(CONFIG)
            .map(|text| BASE64_STANDARD.decode(text))
            .transpose()
            .map_err(Invalid::Base64)?;
        Ok(Origin::Graph(graph.clone(), Config(serde_json::from_slice(config.as_deref().unwrap_or(b"{}"))?)))
    }

    /// A repository or an archive; with `true`, a download that is no archive.
    async fn remote(self, address: &str) -> Result<(Definition, bool)> {
        let title = format!("[internal] load remote build context {}", source::redacted(address));
        let full = match address.split_once('#').unwrap_or((address, "")) {
            (short, fragment) if short.starts_with("github.com/") => {
                format!("https://{}.git#{fragment}", short.trim_end_matches(".git"))
            }
            _ => address.to_owned(),
        };
        let git = source::git(&full, self.options.is_on("build-arg:BUILDKIT_CONTEXT_KEEP_GIT_DIR"), "");
        let invalid =
            |reason| Invalid::Value { what: "context".to_owned(), text: source::redacted(address), reason };
        if let Some(git) = git.map_err(invalid)? {
            return Ok((Llb::source(git, None, &title), false));
        }
        if !source::is_web(address) {
            return Err(Invalid::UnsupportedContext(address.to_owned()).into());
        }
        let download = Llb::source(source(full, &[("http.filename", DOWNLOAD)]), None, &title);
        match is_archive(&self.build.open(&download).await?, DOWNLOAD.as_bytes()).await {
            true => Ok((extract(&download, DOWNLOAD), false)),
            false => Ok((download, true)),
        }
    }

    /// A directory of the client, without what its `.dockerignore` or `ignore` names.
    async fn directory(self, name: &str, mut ignore: Option<String>) -> Result<(Origin, Vec<String>)> {
        if ignore.is_none() {
            ignore = self.ignore_file(
                &self.peek(name, &[".dockerignore"], "[internal] load .dockerignore").await?,
                ".dockerignore",
            )?;
        }
        let patterns = dockerignore::lines(&ignore.unwrap_or_default());
        // Each Dockerfile and target of a repository uses other paths of it, and keeps a copy of its own.
        let hint = json!(
            [&format!("sharedkey:localdir:{name}"), "filename", "target"].map(|key| self.options.get(key))
        );
        let attributes = [
            ("local.excludepatterns", &*json!(patterns).to_string()),
            ("local.sharedkeyhint", &hint.to_string()),
        ];
        Ok((Origin::Local(self.local(name, &attributes)), patterns))
    }

    fn ignore_file(self, tree: &Tree, name: &str) -> Result<Option<String>> {
        super::ignore::read(tree, name, self.build.client.session().is_ok())
    }

    /// A few files of a directory of the client.
    async fn peek(self, directory: &str, paths: &[&str], title: &str) -> Result<Tree> {
        let source = self
            .local(directory, &[("local.followpaths", &json!(paths).to_string()), ("local.differ", "none")]);
        self.build.open(&Llb::source(source, None, title)).await
    }

    fn local(self, name: &str, attributes: &[(&str, &str)]) -> SourceOp {
        let session =
            self.options.get(&format!("local-sessionid:{name}")).unwrap_or(&self.build.request.session);
        source(format!("local://{name}"), &[attributes, &[("local.session", session)]].concat())
    }
}

/// The content of a directory or of an archive, as a file system of its own.
fn extract(graph: &Definition, path: &str) -> Definition {
    let mut llb = Llb::default();
    let copy = FileActionCopy {
        src: path.to_owned(),
        dest: "/".to_owned(),
        mode: -1,
        timestamp: -1,
        dir_copy_contents: true,
        attempt_unpack_docker_compatibility: true,
        ..FileActionCopy::default()
    };
    let from = llb.import(graph);
    let edge = llb.files(&None, vec![(Action::Copy(copy), from)], "");
    llb.finish(edge)
}

fn read(tree: &Tree, path: &str) -> Result<Option<String>> {
    Ok(tree.read(path.as_bytes(), MAX_DOCKERFILE_BYTES as u64)?.map(|bytes| decode(&bytes)))
}

/// Windows tools save text as UTF-16 with a byte order mark, or in a code page, which is taken for Latin-1.
pub(super) fn decode(bytes: &[u8]) -> String {
    let wide = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        String::from_utf16_lossy(&rest.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        _ => bytes
            .utf8_chunks()
            .flat_map(|chunk| chunk.valid().chars().chain(chunk.invalid().iter().copied().map(char::from)))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn text_is_read_as_windows_saves_it() {
        assert_eq!(
            [&b"\xff\xfeF\0\xfc\0"[..], b"\xfe\xff\0F\0\xfc", b"F\xfc", "Fü".as_bytes()].map(super::decode),
            ["Fü"; 4]
        );
    }
}
