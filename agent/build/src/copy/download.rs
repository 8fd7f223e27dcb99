//! Files of the web that an `ADD` names.

use agent_engine::content::{Algorithm, Hasher};
use agent_engine::files::{Rewrite, Tree};
use agent_engine::web;
use dockerignore::Patterns;

use super::Place;
use super::plan::Piece;
use crate::build::BuildError;
use crate::language::command::Copy;
use crate::repository::Repository;
use crate::scratch::Scratch;
use crate::stage::Worker;

/// The secret that opens repositories which are not for everybody.
const TOKEN: &str = "GIT_AUTH_TOKEN";

impl Worker {
    /// What an address brings; it is there as long as the second value is.
    pub(super) async fn download(
        &self,
        address: &str,
        copy: &Copy,
        place: &Place,
        change: &Rewrite,
    ) -> Result<(Piece, Option<Scratch>), BuildError> {
        if let Some(repository) = Repository::parse(address) {
            let tree = self.repository(&repository, copy).await?;
            let (source, target) = (Vec::new(), place.path.clone());
            let change = Rewrite { owner: change.owner.or(Some((0, 0))), ..change.clone() };
            return Ok((Piece::Tree { tree, source, target, change, exclude: Patterns::default() }, None));
        }
        let (tree, name, scratch) = self.fetch(address, copy).await?;
        if copy.unpack == Some(true) {
            return Ok((self.unpacked(&tree, name.as_bytes(), place, change).await?, Some(scratch)));
        }
        let (target, source) = (place.of(name.as_bytes()), name.into_bytes());
        let change = Rewrite { owner: change.owner.or(Some((0, 0))), ..change.clone() };
        Ok((Piece::Tree { tree, source, target, change, exclude: Patterns::default() }, Some(scratch)))
    }

    async fn repository(&self, repository: &Repository, copy: &Copy) -> Result<Tree, BuildError> {
        let (engine, building) = (&self.shop.engine, &self.shop.building);
        let token = self.shop.secret(TOKEN).await;
        let (tree, commit) = repository.fetch(engine, building, token.as_deref(), copy.keep_git).await?;
        if let Some(wanted) = copy.checksum.as_ref().filter(|wanted| !commit.starts_with(wanted.as_str())) {
            let rule = format!("its commit is {commit}, not {wanted}");
            return Err(agent_engine::EngineError::Invalid { field: "checksum", rule }.into());
        }
        building.tree(&[tree]).await?.ok_or(BuildError::GivenUp)
    }

    /// A file of the web, in a directory of its own.
    async fn fetch(&self, address: &str, copy: &Copy) -> Result<(Tree, String, Scratch), BuildError> {
        let refuse = |reason: String| agent_engine::EngineError::Invalid {
            field: "address",
            rule: format!("{address}: {reason}"),
        };
        let mut download = web::download(address).await?;
        let name = download.name.clone().unwrap_or_else(|| "download".to_owned());
        let failed = |error: std::io::Error| refuse(error.to_string());
        let scratch = Scratch::new(&self.shop.engine).map_err(failed)?;
        let folder = scratch.path();
        let mut file = tokio::fs::File::create(folder.join(&name)).await.map_err(failed)?;
        let mut hasher = Hasher::new(Algorithm::Sha256);
        while let Some(piece) = download.pieces.recv().await {
            let piece = piece.ok_or_else(|| refuse("it broke off".to_owned()))?;
            hasher.update(&piece);
            tokio::io::AsyncWriteExt::write_all(&mut file, &piece).await.map_err(failed)?;
        }
        tokio::io::AsyncWriteExt::flush(&mut file).await.map_err(failed)?;
        let digest = hasher.finish();
        if let Some(wanted) = copy.checksum.as_ref().filter(|wanted| **wanted != digest.to_string()) {
            return Err(refuse(format!("digest mismatch {digest} : {wanted}")).into());
        }
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o600);
        std::fs::set_permissions(folder.join(&name), mode).map_err(failed)?;
        if let Some(time) = download.modified.as_deref().and_then(http_time) {
            let file = file.into_std().await;
            file.set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(time))
                .map_err(failed)?;
        }
        Ok((Tree::open(folder).map_err(failed)?, name, scratch))
    }
}

/// Seconds since 1970 of a date as HTTP has them.
fn http_time(text: &str) -> Option<u64> {
    let time = jiff::fmt::rfc2822::parse(text).ok()?;
    u64::try_from(time.timestamp().as_second()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_http() {
        assert_eq!(http_time("Tue, 14 Nov 2023 22:13:20 GMT"), Some(1_700_000_000));
        assert_eq!(http_time("yesterday"), None);
    }
}
