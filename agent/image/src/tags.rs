//! All tags of a repository: those that its registry has, for a pull, and those that are here, for a push.

use super::registry::{Access, Credentials};
use super::{Images, PullError, Reference};

impl Images {
    /// Every tag that the registry has in an image's repository. Without credentials the host's own are taken.
    pub async fn tags_in_registry(
        &self,
        repository: &Reference,
        login: Option<&Credentials>,
    ) -> Result<Vec<Reference>, PullError> {
        let access = Access { image: repository, login, mirrors: true, tell: &|_, _| {} };
        let tags = self.inner.registry.tags(access).await?;
        match tags.is_empty() {
            true => Err(PullError::NotFound { image: repository.familiar_repository() }),
            false => Ok(tags),
        }
    }

    /// Every tag of an image's repository that is here.
    ///
    /// # Errors
    /// [`PullError::Absent`] when there is none.
    pub async fn tags_here(&self, repository: &Reference) -> Result<Vec<Reference>, PullError> {
        let names = self.inner.store.records().await?.into_iter().filter_map(|record| record.name);
        let same = |name: &Reference| name.repository() == repository.repository() && name.digest().is_none();
        let tags: Vec<Reference> = names.filter(same).collect();
        match tags.is_empty() {
            true => Err(PullError::Absent { image: repository.familiar_repository() }),
            false => Ok(tags),
        }
    }
}
