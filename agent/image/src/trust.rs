//! Trust rules on this host: its own, from `registries.toml`, and the cluster's. An image has to satisfy both.
//!
//! Anybody can give an image any name, so a name alone allows nothing. An image is judged by the repositories that it was
//! pulled from, or else as a local one; a name can only add a requirement.

mod fetch;

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_base::now_ms;
use agent_records::Durability;
use container_spec::trust::{Policy, Rule, Signer};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use crate::content::{Digest, Expected};
use crate::store::ImageRecord;
use crate::{Credentials, Found, Image, Images, Inner, PullError, Reference};

/// Its one record is the digest of the cluster's policy, which may be too large for a record itself.
const POLICY_TABLE: &str = "trust-policy";
const POLICY_KEY: &str = "cluster";
const SIGNERS_TABLE: &str = "image-signers";
/// How long the signers of an image are kept that is not on this host, or not yet.
const KEEP_UNUSED_MS: u64 = 24 * 3600 * 1000;

/// What the rules say of an image.
#[derive(Debug, Clone)]
pub struct Verdict {
    /// The rule that decides.
    pub rule: Rule,
    /// Whether the image satisfies it.
    pub is_satisfied: bool,
    /// A line for each signature, or what else matters.
    pub findings: Vec<String>,
}

impl Verdict {
    fn refuses(&self) -> bool {
        !self.is_satisfied && !self.rule.warn
    }
}

/// The ID of an image that has passed the rules; `None` where there are none.
#[derive(Debug, Default)]
pub struct Admitted(Option<Digest>);

impl Admitted {
    /// Makes sure that the name has not been given to another image since.
    ///
    /// # Errors
    /// [`PullError::Forbidden`].
    pub fn check(&self, image: &Image) -> Result<(), PullError> {
        match self.0.as_ref().is_none_or(|id| *id == image.id) {
            true => Ok(()),
            false => Err(PullError::Forbidden(format!(
                "image {} changed while it was verified; try again",
                image.name
            ))),
        }
    }
}

/// Who has signed `REPOSITORY@DIGEST`.
#[derive(Debug, Serialize, Deserialize)]
struct Signers {
    signers: Vec<Signer>,
    /// Of the trusted root that they were verified with.
    root: Digest,
    verified_ms: u64,
}

/// An image that is judged.
struct Subject<'a> {
    /// `None` if it was named by its ID.
    name: Option<&'a Reference>,
    id: &'a Digest,
    pulled_from: BTreeSet<String>,
    login: Option<&'a Credentials>,
}

impl<'a> Subject<'a> {
    fn in_registry(name: &'a Reference, id: &'a Digest, login: Option<&'a Credentials>) -> Self {
        Self { name: Some(name), id, pulled_from: [name.repository()].into(), login }
    }

    fn here(found: &'a Found, login: Option<&'a Credentials>) -> Self {
        let pulled_from = found.records.iter().flat_map(ImageRecord::sources).collect();
        Self { name: found.name.as_ref(), id: &found.id, pulled_from, login }
    }
}

impl Images {
    /// Replaces the cluster's rules. They also hold after a restart, before a controller has been reached.
    ///
    /// # Errors
    /// When they cannot be stored; they apply all the same.
    pub async fn set_cluster_policy(&self, policy: Policy) -> Result<(), PullError> {
        let bytes = serde_json::json!(policy).to_string().into_bytes();
        let digest = (!policy.rules.is_empty()).then(|| Digest::of(&bytes));
        *self.inner.cluster_policy.lock() = Some(Arc::new(policy));
        let table = self.inner.records.table(POLICY_TABLE);
        if table.get::<Digest>(POLICY_KEY).await? == digest {
            return Ok(());
        }
        let Some(digest) = digest else { return Ok(table.delete(POLICY_KEY, Durability::Synced).await?) };
        let hold = self.hold();
        hold.digest(&digest);
        let content = self.content();
        spawn_blocking(move || content.write_all(&bytes, Expected::default())).await??;
        Ok(table.put(POLICY_KEY, &digest, Durability::Synced).await?)
    }

    /// Checks the image that `text` means, before a container or a build uses it. The controller has judged that
    /// of a task by the cluster's rules, so here it only has to have the digest that the controller named.
    ///
    /// # Errors
    /// [`PullError::Forbidden`].
    pub async fn admit(&self, text: &str, is_task: bool) -> Result<Admitted, PullError> {
        if self.policies(false).await?.is_empty() {
            return Ok(Admitted::default());
        }
        let found = self.find(text).await?;
        let is_it = |digest: &Digest| {
            found.id == *digest
                || found
                    .records
                    .iter()
                    .any(|record| record.manifest == *digest || record.pushed.as_ref() == Some(digest))
        };
        if text.parse::<Reference>().is_ok_and(|name| !name.digest().is_none_or(is_it)) {
            return Err(PullError::Forbidden(format!(
                "{text} stands for another image on this host; remove it, and pull it again"
            )));
        }
        enforce(text, Box::pin(self.judge(&Subject::here(&found, None), is_task)).await?)?;
        Ok(Admitted(Some(found.id)))
    }

    /// As [`Images::admit`], before the layers of an image are pulled.
    pub(crate) async fn admit_pull(
        &self,
        name: &Reference,
        id: &Digest,
        options: &crate::PullOptions,
    ) -> Result<(), PullError> {
        let subject = Subject::in_registry(name, id, options.login.as_ref());
        enforce(&name.to_string(), Box::pin(self.judge(&subject, options.is_task)).await?)
    }

    /// The digest of an image and its verdict, if a rule covers it. For one that is not here, its registry is asked.
    pub async fn verdict(
        &self,
        text: &str,
        login: Option<&Credentials>,
    ) -> Result<(Digest, Option<Verdict>), PullError> {
        match (self.find(text).await, text.parse::<Reference>()) {
            (Ok(found), _) => Ok((found.id.clone(), self.judge(&Subject::here(&found, login), false).await?)),
            (Err(PullError::Absent { .. }), Ok(name)) => {
                let id = self.resolve(&name, login).await?;
                Ok((id.clone(), self.judge(&Subject::in_registry(&name, &id, login), false).await?))
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Those that have rules.
    async fn policies(&self, is_task: bool) -> Result<Vec<Arc<Policy>>, PullError> {
        if self.inner.cluster_policy.lock().is_none() {
            let stored = self.stored_policy().await?;
            self.inner.cluster_policy.lock().get_or_insert(Arc::new(stored));
        }
        let of_cluster = self.inner.cluster_policy.lock().clone().filter(|_| !is_task);
        Ok(of_cluster
            .into_iter()
            .chain([self.inner.registry.host_policy()])
            .filter(|policy| !policy.rules.is_empty())
            .collect())
    }

    async fn stored_policy(&self) -> Result<Policy, PullError> {
        let Some(digest) = self.inner.records.table(POLICY_TABLE).get::<Digest>(POLICY_KEY).await? else {
            return Ok(Policy::default());
        };
        let content = self.content();
        serde_json::from_slice(&spawn_blocking(move || content.read_all(&digest, u64::MAX)).await??).map_err(
            |fault| {
                PullError::Forbidden(format!(
                    "cannot read the cluster's trust rules until a controller sends them: {fault}"
                ))
            },
        )
    }

    /// The worst verdict of the policies.
    async fn judge(&self, subject: &Subject<'_>, is_task: bool) -> Result<Option<Verdict>, PullError> {
        let mut verdicts = Vec::new();
        for policy in self.policies(is_task).await? {
            let name = subject.name.filter(|name| {
                subject.pulled_from.contains(&name.repository()) || policy.restricts_name(&name.repository())
            });
            let by_name = match name {
                Some(name) => self.judge_as(&policy, name, subject).await?,
                None => None,
            };
            // A signature vouches for an image wherever it came from.
            let is_settled = by_name.as_ref().is_some_and(|verdict| verdict.is_satisfied)
                || name.is_some_and(|name| subject.pulled_from.contains(&name.repository()));
            if !is_settled {
                verdicts.extend(self.judge_by_origin(&policy, subject).await?);
            }
            verdicts.extend(by_name);
        }
        Ok(verdicts.into_iter().max_by_key(|verdict| (verdict.refuses(), !verdict.is_satisfied)))
    }

    /// The best verdict of the repositories that it was pulled from.
    async fn judge_by_origin(
        &self,
        policy: &Policy,
        subject: &Subject<'_>,
    ) -> Result<Option<Verdict>, PullError> {
        let mut verdicts = Vec::new();
        for name in subject.pulled_from.iter().flat_map(|name| name.parse::<Reference>()) {
            let Some(mut verdict) = self.judge_as(policy, &name, subject).await? else { return Ok(None) };
            verdict.findings.insert(0, format!("it was pulled from {}", name.repository()));
            verdicts.push(verdict);
        }
        let local = |rule: &Rule| {
            let findings = vec!["it was built or loaded here (scope local), not pulled".to_owned()];
            Verdict { rule: rule.clone(), is_satisfied: rule.accepts(&[]), findings }
        };
        let best = verdicts.into_iter().min_by_key(|verdict| (verdict.refuses(), !verdict.is_satisfied));
        Ok(best.or_else(|| policy.local_rule().map(local)))
    }

    /// By the rule for the repository of `name`.
    async fn judge_as(
        &self,
        policy: &Policy,
        name: &Reference,
        subject: &Subject<'_>,
    ) -> Result<Option<Verdict>, PullError> {
        let Some(rule) = policy.rule_for(&name.repository()) else { return Ok(None) };
        let verdict = |signers: &[Signer], findings| {
            Some(Verdict { rule: rule.clone(), is_satisfied: rule.accepts(signers), findings })
        };
        let table = self.inner.records.table(SIGNERS_TABLE);
        let pinned = name.pinned(subject.id);
        let root = Digest::of(policy.trusted_root.as_bytes());
        let known = table.get::<Signers>(&pinned.full()).await?.filter(|known| known.root == root);
        let mut signers = known.map(|known| known.signers).unwrap_or_default();
        if rule.signers().is_empty() || rule.accepts(&signers) {
            return Ok(verdict(
                &signers,
                signers.iter().map(|signer| format!("it is signed by {signer}")).collect(),
            ));
        }
        let login =
            subject.login.filter(|_| subject.name.is_some_and(|asked| asked.domain() == name.domain()));
        let found = match Box::pin(self.signatures(&pinned, login)).await {
            Ok(found) => found,
            Err(error) => {
                return Ok(verdict(
                    &[],
                    vec![format!("cannot fetch its signatures (pull it to try with your login): {error}")],
                ));
            }
        };
        let verified = signatures::verify(&subject.id.to_string(), &found, rule, &policy.trusted_root);
        if rule.accepts(&verified.signers) {
            signers.retain(|signer| !verified.signers.contains(signer));
            signers.extend(verified.signers.clone());
            table
                .put(&pinned.full(), &Signers { signers, root, verified_ms: now_ms() }, Durability::Synced)
                .await?;
        }
        Ok(verdict(&verified.signers, verified.findings))
    }
}

fn enforce(image: &str, verdict: Option<Verdict>) -> Result<(), PullError> {
    let Some(verdict) = verdict.filter(|verdict| !verdict.is_satisfied) else { return Ok(()) };
    let violation = verdict.rule.violation(image, &verdict.findings);
    if verdict.refuses() {
        return Err(PullError::Forbidden(violation));
    }
    tracing::warn!(violation, "an image is used although it violates a trust rule");
    Ok(())
}

/// The stored policy, for a collection to keep. Forgets the signers of images that are gone.
pub(crate) async fn kept(inner: &Inner, records: &[ImageRecord]) -> Result<Option<Digest>, PullError> {
    let table = inner.records.table(SIGNERS_TABLE);
    let here: BTreeSet<&str> = records.iter().map(|record| record.id().hex()).collect();
    for (key, known) in table.scan::<Signers>().await? {
        if known.verified_ms + KEEP_UNUSED_MS < now_ms()
            && !here.contains(key.rsplit(':').next().unwrap_or_default())
        {
            table.delete(&key, Durability::Volatile).await?;
        }
    }
    Ok(inner.records.table(POLICY_TABLE).get(POLICY_KEY).await?)
}
