//! File actions. They need no container: each becomes entries of the layer's archive.

use agent_engine::content::Digest;
use agent_engine::files::{FileKind, LayerWriter, PackFault, Rewrite, Tree, join};
use agent_engine::image::DraftLayer;
use buildkit::pb::file_action::Action;
use buildkit::pb::user_opt::User;
use buildkit::pb::{ChownOpt, FileActionCopy, UserOpt};

use super::Build;
use super::link::Parents;
use crate::error::{Failure, Result};
use crate::graph::{self, Read, Selection};
use crate::language::mode;
use crate::select::{Match, matches, split};
use crate::snapshot::{Layer, Snapshot};

/// Something to write at a path of the layer.
enum Item {
    Directory(u32),
    File(u32, Vec<u8>),
    Symlink(String),
    Whiteout,
    /// With `true` a directory brings its own mode and owner along, not only its content.
    Copy(Tree, Match, bool),
}

struct Items<'a> {
    build: &'a Build,
    base: Tree,
    owner: Option<(u32, u32)>,
    all: Vec<(Vec<u8>, Item, Rewrite)>,
}

/// Writes the layer of a COPY, ADD or WORKDIR. `sources` are the solved `reads`, and `similar` is what the step made last time.
pub(super) async fn apply(
    build: &Build,
    actions: &[Action],
    reads: &[Read],
    base: &[Layer],
    parents: Parents,
    sources: &[Snapshot],
    similar: Option<Digest>,
) -> Result<DraftLayer> {
    let base = Snapshot::Layers(base.to_vec());
    let owner = match actions.first().and_then(graph::owner) {
        Some(owner) => Some(look_up(build, owner, sources.get(actions.len()).unwrap_or(&base)).await?),
        None => None,
    };
    let mut items = Items { build, base: build.tree(&base).await?, owner, all: Vec::new() };
    for ((action, read), source) in actions.iter().zip(reads).zip(sources) {
        items.add(action, &read.selection, source).await?;
    }
    let Items { base, all, .. } = items;
    let (uid, gid) = owner.unwrap_or_default();
    let now = build.now();
    let written = build.staging().layer_like(similar, move |sink| {
        let mut writer = LayerWriter::new(sink, Some(base), Rewrite::default(), now);
        for (path, item, rewrite) in all {
            writer.rewrite(rewrite);
            parents.write(
                &mut writer,
                &path,
                matches!(&item, Item::Copy(_, found, _) if found.is_directory),
            )?;
            item.write(&mut writer, &path, uid, gid)?;
        }
        Ok(writer.finish()?)
    });
    Ok(written.await?)
}

/// Resolves `--chown` to IDs with the `/etc/passwd` and `/etc/group` of `accounts`.
async fn look_up(build: &Build, owner: &ChownOpt, accounts: &Snapshot) -> Result<(u32, u32)> {
    let text = |who: &Option<UserOpt>| match who.as_ref()?.user.as_ref()? {
        User::ByName(named) => Some(named.name.clone()),
        User::ById(id) => Some(id.to_string()),
    };
    let mut name = text(&owner.user).unwrap_or_else(|| "0".to_owned());
    name.extend(text(&owner.group).map(|group| format!(":{group}")));
    Ok(build.building.owner(&build.directories(accounts).await?, &name).await?)
}

impl Item {
    /// Writes the item and its missing parent directories, which get this owner.
    fn write(&self, writer: &mut LayerWriter<'_>, path: &[u8], uid: u32, gid: u32) -> Result<(), PackFault> {
        writer.directory(
            split(path).0,
            uid,
            gid,
            if let Self::Directory(mode) = self { *mode } else { 0o755 },
        )?;
        match self {
            Self::Directory(mode) => writer.directory(path, uid, gid, *mode),
            Self::File(mode, content) => writer.file(path, *mode, content),
            Self::Symlink(target) => writer.symlink(path, target.as_bytes()),
            Self::Whiteout => writer.whiteout(path),
            Self::Copy(tree, found, is_whole) => {
                if *is_whole {
                    writer.entry(tree, &found.path, path)?;
                }
                found.copy(tree, writer, path)
            }
        }
    }
}

impl Items<'_> {
    fn is_directory(&self, path: &[u8]) -> Result<bool> {
        Ok(self.base.look(path, false)?.is_some_and(|found| found.info.kind == FileKind::Directory))
    }

    fn resolve(&self, path: &str, makes_parents: bool) -> Result<Vec<u8>> {
        let resolved = self.base.resolve(path.as_bytes())?;
        match makes_parents || self.is_directory(split(&resolved).0)? {
            true => Ok(resolved),
            false => Err(Failure::NoParentDirectory(path.to_owned()).into()),
        }
    }

    /// `nanoseconds` is negative for no particular time.
    fn rewrite(&self, nanoseconds: i64) -> Rewrite {
        Rewrite {
            owner: self.owner,
            time: (nanoseconds >= 0).then_some(nanoseconds / 1_000_000_000),
            ..self.build.rewrite()
        }
    }

    async fn add(&mut self, action: &Action, selection: &Selection, source: &Snapshot) -> Result<()> {
        let bits = |mode: i32| mode.cast_unsigned() & 0o7777;
        let (path, item, time) = match action {
            Action::Copy(copy) => return self.copy(copy, selection, source).await,
            Action::Mkdir(it) => {
                (self.resolve(&it.path, it.make_parents)?, Item::Directory(bits(it.mode)), it.timestamp)
            }
            Action::Mkfile(it) => {
                (self.resolve(&it.path, false)?, Item::File(bits(it.mode), it.data.clone()), it.timestamp)
            }
            Action::Symlink(it) => {
                (self.resolve(&it.newpath, false)?, Item::Symlink(it.oldpath.clone()), it.timestamp)
            }
            Action::Rm(rm) => {
                let all = matches(
                    &self.base,
                    &Selection {
                        has_wildcards: rm.allow_wildcard,
                        keeps_link: true,
                        ..Selection::of(&rm.path)
                    },
                )?;
                if all.is_empty() && !rm.allow_not_found && !rm.allow_wildcard {
                    return Err(Failure::PathNotFound(rm.path.clone()).into());
                }
                self.all
                    .extend(all.into_iter().map(|found| (found.path, Item::Whiteout, Rewrite::default())));
                return Ok(());
            }
        };
        if !(matches!(item, Item::Directory(_)) && self.is_directory(&path)?) {
            self.all.push((path, item, self.rewrite(time)));
        }
        Ok(())
    }

    async fn copy(&mut self, copy: &FileActionCopy, selection: &Selection, source: &Snapshot) -> Result<()> {
        let tree = self.build.tree(source).await?;
        let is_context = matches!(source, Snapshot::Files(_));
        let searched = tree.clone();
        let wanted = selection.clone();
        let all = tokio::task::spawn_blocking(move || matches(&searched, &wanted)).await??;
        let is_missing = all.is_empty() && !(selection.has_wildcards && copy.allow_empty_wildcard);
        let required =
            copy.required_paths.iter().find(|path| !matches!(tree.look(path.as_bytes(), false), Ok(Some(_))));
        match required.or(is_missing.then_some(&copy.src)) {
            Some(path) if is_context => {
                return Err(Failure::NotInContext(path.clone()).into());
            }
            Some(path) => return Err(Failure::PathNotFound(path.clone()).into()),
            None => {}
        }
        let mut rewrite = self.rewrite(copy.timestamp);
        rewrite.mode_text = if copy.mode_str.is_empty() && copy.mode >= 0 {
            format!("{:04o}", copy.mode)
        } else {
            copy.mode_str.clone()
        };
        rewrite.mode = mode::is_mode(&rewrite.mode_text).then_some(mode::apply);
        let dest = self.resolve(&copy.dest, copy.create_dest_path)?;
        // An earlier source of the same instruction may have made the destination a directory.
        let is_made = self.all.iter().any(|(path, item, _)| {
            *path == dest && matches!(item, Item::Copy(_, found, _) if found.is_directory)
        });
        let mut into_directory = copy.dest.ends_with('/') || self.is_directory(&dest)? || is_made;
        for found in all {
            if copy.attempt_unpack_docker_compatibility
                && let Some(unpacked) = self.unpack(&tree, &found).await?
            {
                let root = Match { name: Vec::new(), path: Vec::new(), is_directory: true, only: None };
                self.all.push((dest.clone(), Item::Copy(unpacked, root, false), rewrite.clone()));
                continue;
            }
            let is_content = found.is_directory && copy.dir_copy_contents;
            let target = if into_directory && !is_content { join(&dest, &found.name) } else { dest.clone() };
            let is_whole = found.is_directory && !is_content && self.base.look(&target, false)?.is_none();
            into_directory |= found.is_directory;
            // Owners on the client's machine mean nothing in the image.
            let owner = self.owner.or(is_context.then_some((0, 0)));
            self.all.push((
                target,
                Item::Copy(tree.clone(), found, is_whole),
                Rewrite { owner, ..rewrite.clone() },
            ));
        }
        Ok(())
    }

    /// For ADD: the content of a source if it is an archive.
    async fn unpack(&self, tree: &Tree, found: &Match) -> Result<Option<Tree>> {
        if !is_archive(tree, &found.path).await {
            return Ok(None);
        }
        let id = self.build.building.take_in(tree.pieces(&found.path)?).await?;
        self.build.mount(&[id]).await.map(Some)
    }
}

/// Whether a file is a tar archive, compressed or not. Its name does not count.
pub(crate) async fn is_archive(tree: &Tree, path: &[u8]) -> bool {
    let Ok(chunks) = tree.pieces(path) else { return false };
    let reading = tokio::task::spawn_blocking(move || {
        let mut archive = tar::Archive::new(agent_engine::image::plain_archive(chunks).ok()?);
        archive.entries().ok()?.raw(true).next()?.ok().map(drop)
    });
    matches!(reading.await, Ok(Some(())))
}
