//! COPY, ADD and WORKDIR: layers that are put together from files of the context, of other stages and images, and of the web.
//!
//! What a layer will be is written twice: first into a hash, without any times, which is its key in the cache; then, if nobody has
//! made it before, into the store. So it does not matter what time files have, nor what the image below is.

mod download;
mod plan;

use agent_engine::files::{FileKind, Rewrite, Tree};
use dockerignore::{Patterns, fits};
use serde_json::json;

use self::plan::{Piece, Plan, join};
use crate::build::BuildError;
use crate::language::command::Copy;
use crate::language::lines::{Heredoc, Instruction};
use crate::language::mode;
use crate::language::words::expand;
use crate::stage::{Work, Worker};

pub(crate) use self::plan::content_key;

/// A path without dots and needless slashes, from the root on.
fn clean(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

/// What a source names in a tree, links followed: as it is written, and where it lies.
fn found(tree: &Tree, pattern: &str) -> Result<Vec<(String, Vec<u8>)>, String> {
    let clean = clean(pattern);
    let mut paths = vec![String::new()];
    for part in clean.split('/').filter(|part| !part.is_empty()) {
        let mut next = Vec::new();
        for path in paths {
            let below = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}/{name}") };
            if part.contains(['*', '?', '[', '\\']) {
                let names = tree.names(path.as_bytes()).unwrap_or_default();
                let names = names.iter().filter_map(|name| std::str::from_utf8(name).ok());
                next.extend(names.filter(|name| fits(part, name)).map(below));
            } else {
                next.push(below(part));
            }
        }
        paths = next;
    }
    let mut found = Vec::new();
    for path in paths {
        let real = tree.resolve(path.as_bytes()).map_err(|fault| fault.to_string())?;
        if tree.look(&real, false).map_err(|fault| fault.to_string())?.is_some() {
            found.push((path, real));
        }
    }
    Ok(found)
}

fn is_archive(beginning: &[u8]) -> bool {
    let compressed = [&b"\x1f\x8b"[..], b"BZh", b"\xfd7zXZ\0", b"\x28\xb5\x2f\xfd"];
    compressed.iter().any(|magic| beginning.starts_with(magic)) || beginning.get(257..262) == Some(b"ustar")
}

/// Where things go.
struct Place {
    over: Option<Tree>,
    path: Vec<u8>,
    /// Files keep their names there.
    is_directory: bool,
}

impl Place {
    /// Where a file of this name goes.
    fn of(&self, name: &[u8]) -> Vec<u8> {
        if self.is_directory { join(&self.path, name) } else { self.path.clone() }
    }
}

impl Worker {
    pub(crate) async fn over(&self) -> Result<Option<Tree>, BuildError> {
        Ok(self.shop.building.tree(&self.draft.diff_ids()).await?)
    }

    pub(crate) async fn copy(&mut self, instruction: &Instruction, copy: Copy) -> Result<Work, BuildError> {
        let refuse = |reason: String| self.at(instruction, reason);
        if let Some(text) = copy.chmod.as_deref().filter(|text| !mode::is_mode(text)) {
            return Err(refuse(format!("invalid chmod parameter: {text:?}; write it as 755 or u=rwX,go=rX")));
        }
        let place = self.place(&copy).await.map_err(|error| self.at(instruction, error))?;
        let owner = match &copy.chown {
            Some(text) => {
                let owner = self.shop.building.owner(&self.draft.diff_ids(), text).await;
                Some(owner.map_err(|error| self.at(instruction, error))?)
            }
            None => None,
        };
        let change = Rewrite {
            // Those of the context are nobody's here.
            owner: owner.or_else(|| copy.from.is_none().then_some((0, 0))),
            mode: copy.chmod.as_ref().map(|_| mode::apply as fn(&str, u32, bool) -> u32),
            mode_text: copy.chmod.clone().unwrap_or_default(),
            ..Rewrite::default()
        };
        let mut pieces = Vec::new();
        for doc in &copy.heredocs {
            pieces.push(self.text_piece(doc, &place, &change).map_err(refuse)?);
        }
        let exclude = Patterns::new(&copy.exclude).map_err(refuse)?;
        let (web, files): (Vec<_>, Vec<_>) = copy
            .sources
            .iter()
            .partition(|source| copy.adds && (source.contains("://") || source.starts_with("git@")));
        // Downloads are there until they are in the layer.
        let mut downloads = Vec::new();
        for address in web {
            let brought = self.download(address, &copy, &place, &change).await;
            let (piece, scratch) = brought.map_err(|error| self.at(instruction, error))?;
            pieces.push(piece);
            downloads.push(scratch);
        }
        if !files.is_empty() {
            let layers =
                self.source(copy.from.as_deref()).await.map_err(|error| self.at(instruction, error))?;
            let tree = self.shop.building.tree(&layers).await?;
            for source in files {
                let more = self.pieces(&copy, tree.as_ref(), source, &place, &change, &exclude).await;
                pieces.extend(more.map_err(|reason| self.at(instruction, reason))?);
            }
        }
        let folders = if place.is_directory { vec![place.path.clone()] } else { Vec::new() };
        let plan = Plan {
            over: place.over,
            folders,
            pieces,
            owner: owner.unwrap_or_default(),
            now: self.shop.now,
            epoch: self.shop.epoch,
        };
        let made_by = format!("{} # buildkit", instruction.original);
        self.lay(instruction, plan, &made_by).await
    }

    /// A text that stands in the Dockerfile itself.
    fn text_piece(&self, doc: &Heredoc, place: &Place, change: &Rewrite) -> Result<Piece, String> {
        let values = |name: &str| self.value(name);
        let content = match doc.expand {
            true => expand_text(&doc.content, self.shop.escape, &values)?,
            false => doc.content.clone(),
        };
        let (target, change) = (place.of(doc.name.as_bytes()), change.clone());
        Ok(Piece::Text { target, change, content: content.into_bytes() })
    }

    /// Where a copy goes, in the image as it is.
    async fn place(&self, copy: &Copy) -> Result<Place, BuildError> {
        let target = match copy.target.starts_with('/') {
            true => copy.target.clone(),
            false => format!("{}/{}", self.working_dir(), copy.target),
        };
        let over = if copy.link { None } else { self.over().await? };
        let path = match &over {
            Some(over) => over.resolve(target.as_bytes()).map_err(agent_engine::EngineError::from)?,
            None => clean(&target).into_bytes(),
        };
        let is_there = match &over {
            Some(over) => over.look(&path, false).map_err(agent_engine::EngineError::from)?,
            None => None,
        };
        let several = copy.sources.len() + copy.heredocs.len() > 1;
        let says_so =
            target.ends_with('/') || target.ends_with("/.") || target.ends_with("/..") || copy.parents;
        if several && !says_so {
            let name = if copy.adds { "ADD" } else { "COPY" };
            return Err(BuildError::Fault(crate::Fault {
                line: 0,
                reason: format!(
                    "When using {name} with more than one source file, the destination must be a directory and end with a /"
                ),
            }));
        }
        let is_directory = says_so || is_there.is_some_and(|found| found.info.kind == FileKind::Directory);
        Ok(Place { over, path, is_directory })
    }

    /// What one source brings.
    async fn pieces(
        &self,
        copy: &Copy,
        tree: Option<&Tree>,
        source: &str,
        place: &Place,
        change: &Rewrite,
        exclude: &Patterns,
    ) -> Result<Vec<Piece>, String> {
        let missing = || match &copy.from {
            Some(from) => format!("\"/{}\" is not in {from}", clean(source)),
            None => format!(
                "file not found in build context or excluded by a .dockerignore file: stat {}: file does not exist",
                clean(source)
            ),
        };
        let tree = tree.ok_or_else(missing)?;
        let found = found(tree, source)?;
        // A pattern may fit nothing: `COPY package.json yarn.lock* ./`.
        if found.is_empty() && !source.contains(['*', '?', '[']) {
            return Err(missing());
        }
        let mut pieces = Vec::new();
        for (written, real) in found {
            let kind =
                tree.look(&real, false).map_err(|fault| fault.to_string())?.map(|found| found.info.kind);
            let is_directory = kind == Some(FileKind::Directory);
            let name = written.rsplit('/').next().unwrap_or_default().as_bytes();
            if copy.adds && !is_directory && copy.unpack != Some(false) {
                let beginning = tree.beginning(&real, 512).map_err(|fault| fault.to_string())?;
                // What only looks like an archive is a file.
                if is_archive(&beginning)
                    && let Ok(piece) = self.unpacked(tree, &real, place, change).await
                {
                    pieces.push(piece);
                    continue;
                }
            }
            let target = match (is_directory, copy.parents) {
                (_, true) => join(&place.path, pivoted(source, &written).as_bytes()),
                (true, false) => place.path.clone(),
                (false, false) => place.of(name),
            };
            let (change, exclude) = (change.clone(), exclude.clone());
            pieces.push(Piece::Tree { tree: tree.clone(), source: real, target, change, exclude });
        }
        Ok(pieces)
    }

    /// An archive, as the files that are in it.
    async fn unpacked(
        &self,
        tree: &Tree,
        path: &[u8],
        place: &Place,
        change: &Rewrite,
    ) -> Result<Piece, BuildError> {
        let archive = tree.pieces(path).map_err(agent_engine::EngineError::from)?;
        let unpacked = self.shop.building.take_in(archive).await?;
        let tree = self.shop.building.tree(&[unpacked]).await?.ok_or(BuildError::GivenUp)?;
        // It says itself whose they are.
        let is_given = self.shop.request.context.is_some() && change.owner == Some((0, 0));
        let change = Rewrite { owner: change.owner.filter(|_| !is_given), ..change.clone() };
        let (source, target) = (Vec::new(), place.path.clone());
        Ok(Piece::Tree { tree, source, target, change, exclude: Patterns::default() })
    }

    /// Adds the layer, from the cache if it is there.
    async fn lay(
        &mut self,
        instruction: &Instruction,
        plan: Plan,
        made_by: &str,
    ) -> Result<Work, BuildError> {
        let planned = plan.clone();
        let hashed = tokio::task::spawn_blocking(move || planned.key()).await;
        let hashed = hashed.map_err(|error| self.at(instruction, error))?;
        let (key, has_content) = hashed.map_err(|error| self.at(instruction, error))?;
        if !has_content {
            self.note(made_by, None);
            return Ok(Work::Done);
        }
        // Files of the same layer have other times then.
        let epoch = self.shop.epoch.map(|epoch| format!("{epoch}:")).unwrap_or_default();
        let (key, building) = (format!("copy:{epoch}{}", key.hex()), &self.shop.building);
        let known = if self.uses_cache() { building.cached(&key).await? } else { None };
        let known = known.and_then(|step| Some((step.layer?, step.created_ms)));
        let (layer, made_ms, work) = match known {
            Some((layer, made_ms)) => (layer, made_ms, Work::Cached),
            None => {
                let layer = building.layer(move |sink| plan.write(sink, false).map(drop)).await?;
                let made_ms = building.remember(&key, &instruction.original, Some(layer.clone())).await?;
                (layer, made_ms, Work::Done)
            }
        };
        self.draft.layers.push(layer);
        self.note(made_by, Some(made_ms));
        Ok(work)
    }

    pub(crate) async fn go_to(&mut self, instruction: &Instruction, path: &str) -> Result<Work, BuildError> {
        let before = self.working_dir();
        let path = if path.starts_with('/') { clean(path) } else { clean(&format!("{before}/{path}")) };
        self.config().insert("WorkingDir".to_owned(), json!(format!("/{path}")));
        let over = self.over().await?;
        let real = match &over {
            Some(over) => over.resolve(path.as_bytes()).map_err(|error| self.at(instruction, error))?,
            None => path.into_bytes(),
        };
        let found = over.as_ref().map(|over| over.look(&real, false)).transpose();
        let is_there = found.map_err(|error| self.at(instruction, error))?.flatten().is_some();
        let made_by = format!("WORKDIR /{}", String::from_utf8_lossy(&real));
        if is_there || real.is_empty() {
            self.note(&made_by, None);
            return Ok(Work::Done);
        }
        let user = self.text("User");
        let owner = match user.is_empty() {
            true => (0, 0),
            false => self
                .shop
                .building
                .owner(&self.draft.diff_ids(), &user)
                .await
                .map_err(|error| self.at(instruction, error))?,
        };
        let (folders, pieces) = (vec![real], Vec::new());
        let plan = Plan { over, folders, pieces, owner, now: self.shop.now, epoch: self.shop.epoch };
        self.lay(instruction, plan, &made_by).await
    }
}

/// What of a source's path is kept with `--parents`: all of it, or what stands behind `/./`.
fn pivoted(source: &str, written: &str) -> String {
    match source.split_once("/./") {
        Some((before, _)) => {
            let before = clean(before);
            written.strip_prefix(&before).unwrap_or(written).trim_start_matches('/').to_owned()
        }
        None => written.to_owned(),
    }
}

/// Variables of a whole text; quotes in it are text.
fn expand_text(text: &str, escape: char, values: &dyn Fn(&str) -> Option<String>) -> Result<String, String> {
    let quoted: String = text
        .chars()
        .map(|letter| if letter == '"' { format!("{escape}\"") } else { letter.to_string() })
        .collect();
    expand(&format!("\"{quoted}\""), escape, values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_found_by_patterns_and_links() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a/one.c", "a/two.h", "b/three.c", ".hidden"] {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, name).unwrap();
        }
        std::os::unix::fs::symlink("a", folder.path().join("link")).unwrap();
        let tree = Tree::open(folder.path()).unwrap();
        let names = |pattern: &str| {
            found(&tree, pattern).unwrap().into_iter().map(|(path, _)| path).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(names("*/*.c"), "a/one.c b/three.c link/one.c");
        assert_eq!(
            (names("./a/../.h*"), names("/"), names("none")),
            (".hidden".into(), String::new(), String::new())
        );
        assert_eq!(found(&tree, "link").unwrap(), [("link".to_owned(), b"a".to_vec())]);
        assert_eq!(found(&tree, ".").unwrap().len(), 1);
    }

    #[test]
    fn texts_keep_their_quotes() {
        let values = |name: &str| (name == "a").then(|| "1".to_owned());
        assert_eq!(
            expand_text("say \"$a\" 'it' \\$a\n", '\\', &values).as_deref(),
            Ok("say \"1\" 'it' $a\n")
        );
    }

    #[test]
    fn a_pivot_cuts_what_is_before_it() {
        assert_eq!(pivoted("x/./y/*.c", "x/y/a.c"), "y/a.c");
        assert_eq!(pivoted("x/y", "x/y"), "x/y");
    }
}
