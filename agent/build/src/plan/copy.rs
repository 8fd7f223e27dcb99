//! COPY, ADD and WORKDIR, as file operations.

use buildkit::pb::file_action::Action;
use buildkit::pb::op::Op;
use buildkit::pb::user_opt::User;
use buildkit::pb::{self, FileActionCopy};
use serde_json::json;

use super::stage::Stage;
use super::{Planner, source};
use crate::graph::{Edge, Inputs, clean, has_wildcards};
use crate::language::command::Copy;
use crate::language::words::expand_text;
use crate::language::{ParseError, mode};

impl Planner<'_> {
    pub(super) fn copy(&mut self, stage: &mut Stage, copy: &Copy, written: &str) -> Result<(), ParseError> {
        if let Some(text) = copy.chmod.as_deref().filter(|text| !mode::is_mode(text)) {
            let reason = format!("invalid chmod parameter: {text:?}; write it as 755 or u=rwX,go=rX");
            return Err(ParseError::new(stage.line, reason).near("--chmod"));
        }
        // Names of users are looked up in the image, so such a layer depends on it.
        let is_linked =
            copy.link && !copy.chown.as_ref().is_some_and(|owner| owner.contains(char::is_alphabetic));
        let base = stage.edge.clone().filter(|_| !is_linked);
        let is_directory = matches!(copy.target.rsplit('/').next(), Some("" | "." | ".."));
        let common = FileActionCopy {
            dest: stage.config.absolute(&copy.target) + if is_directory { "/" } else { "" },
            owner: copy.chown.as_deref().and_then(|text| owner(text, &base)),
            mode: -1,
            mode_str: copy.chmod.clone().unwrap_or_default(),
            follow_symlink: true,
            dir_copy_contents: true,
            create_dest_path: true,
            timestamp: -1,
            exclude_patterns: copy.exclude.clone(),
            ..FileActionCopy::default()
        };
        let mut actions = Vec::new();
        for path in &copy.sources {
            let mut action = common.clone();
            let from = self.source(stage, copy, path, &mut action)?;
            actions.push((Action::Copy(action), from));
        }
        for doc in &copy.heredocs {
            let text = if doc.expand {
                expand_text(&doc.content, self.input.file.escape, &|name| stage.value(name))
            } else {
                Ok(doc.content.clone())
            };
            let from = self.llb.inline_file(
                &doc.name,
                text.map_err(|reason| ParseError::new(stage.line, reason))?,
                0o644,
            );
            actions.push((Action::Copy(FileActionCopy { src: doc.name.clone(), ..common.clone() }), from));
        }
        let below = stage.edge.clone();
        let edge = self.llb.files(&base, actions, &stage.title);
        self.advance(stage, edge, &format!("{written} # buildkit"));
        if is_linked && below.is_some() {
            let mut inputs = Inputs::default();
            let both = [&below, &stage.edge].map(|edge| pb::MergeInput { input: inputs.add(edge) });
            stage.edge =
                self.llb.add(Op::Merge(pb::MergeOp { inputs: both.into() }), inputs, None, &stage.title);
        }
        Ok(())
    }

    /// Completes `action` for one source, and returns what it copies from.
    fn source(
        &mut self,
        stage: &Stage,
        copy: &Copy,
        path: &str,
        action: &mut FileActionCopy,
    ) -> Result<Edge, ParseError> {
        let checksum = copy.checksum.as_deref().unwrap_or_default();
        let download = || {
            action.src = source::file_name(path).to_owned();
            action.attempt_unpack_docker_compatibility = copy.unpack == Some(true);
            source::source(path.to_owned(), &[("http.filename", &action.src), ("http.checksum", checksum)])
        };
        let git = source::git(path, copy.keep_git, checksum).map_err(|reason| {
            ParseError::new(stage.line, format!("invalid repository {}: {reason}", source::redacted(path)))
        })?;
        match git.or_else(|| source::is_web(path).then(download)) {
            Some(_) if !copy.adds => {
                return Err(ParseError::new(stage.line, "source can't be a URL for COPY; use ADD").near(path));
            }
            Some(remote) => {
                let edge = self.llb.add(Op::Source(remote), Inputs::default(), None, &stage.title);
                self.llb.locate(&edge, stage.line);
                return Ok(edge);
            }
            None if !checksum.is_empty() => {
                return Err(
                    ParseError::new(stage.line, "--checksum needs a URL as the source").near("--checksum")
                );
            }
            None => {}
        }
        let relative = clean(path);
        let ignored = self.input.ignored;
        if copy.from.is_none()
            && !relative.is_empty()
            && !ignored.have_exceptions()
            && ignored.exclude(&relative)
        {
            self.warn(stage.line, "CopyIgnoredFile", format!("{path:?} is excluded by .dockerignore"));
        }
        action.src = format!("/{relative}");
        action.allow_wildcard = true;
        action.allow_empty_wildcard = true;
        action.attempt_unpack_docker_compatibility = copy.adds && copy.unpack != Some(false);
        if copy.parents {
            let (pivot, kept) = path.split_once("/./").unwrap_or(("", path));
            action.required_paths.extend((!has_wildcards(path)).then(|| action.src.clone()));
            action.src = format!("/{}", clean(pivot));
            action.include_patterns = vec![clean(kept)];
        }
        self.files_of(stage, copy.from.as_deref(), path)
    }

    /// Adds a step that creates a directory and its parents.
    pub(super) fn directory(
        &mut self,
        base: &Edge,
        path: String,
        user: &str,
        mode: u32,
        title: &str,
    ) -> Edge {
        let mkdir = pb::FileActionMkDir {
            path,
            mode: mode.cast_signed(),
            make_parents: true,
            owner: owner(user, base),
            timestamp: -1,
        };
        self.llb.files(base, vec![(Action::Mkdir(mkdir), None)], title)
    }

    pub(super) fn workdir(&mut self, stage: &mut Stage, path: &str) {
        let path = stage.config.absolute(path);
        stage.config.set("WorkingDir", json!(path));
        let created_by = format!("WORKDIR {path}");
        if path == "/" {
            return stage.config.record(&created_by, false);
        }
        let edge = self.directory(&stage.edge, path, &stage.config.text("User"), 0o755, &stage.title);
        self.advance(stage, edge, &created_by);
    }
}

/// `user[:group]`, with names looked up in `base`.
fn owner(text: &str, base: &Edge) -> Option<pb::ChownOpt> {
    let who = |name: &str| {
        let named =
            || User::ByName(pb::NamedUserOpt { name: name.to_owned(), input: Inputs::default().add(base) });
        let id = if name == "root" { Some(0) } else { name.parse().ok() };
        (!name.is_empty()).then(|| pb::UserOpt { user: Some(id.map_or_else(named, User::ById)) })
    };
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    (!text.is_empty()).then(|| pb::ChownOpt { user: who(user), group: who(group) })
}
