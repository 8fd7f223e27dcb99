//! Checks the image of a service against the trust rules.

use std::time::Duration;

use container_spec::image::{pinned, split, with_digest};
use container_spec::trust::{Rule, Signer};
use controller_api::error::ApiError;
use controller_ca::node_client::Destination;
use controller_core::{Refusal, Service, ServiceSpec};
use proto::v1;
use proto::v1::image_trust_client::ImageTrustClient;
use signatures::Signature;

use crate::{Context, candidates, grant, login, signers};

const MAX_RESPONSE_BYTES: usize = 32 << 20;

/// For one node to fetch the signatures of an image.
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);

/// Refuses `image` for a service if it breaks a rule, unless the service had it `before`. Returns warnings.
pub async fn admit(
    context: &Context,
    spec: &ServiceSpec,
    image: &str,
    auth: Option<v1::RegistryAuth>,
    before: Option<&Service>,
) -> Result<Vec<String>, ApiError> {
    let mounted = spec.options.mounted_images().map(|image| (image.as_str(), None));
    let images: Vec<_> = std::iter::once((image, auth)).chain(mounted).collect();
    let mut warnings = Vec::new();
    for (image, auth) in images {
        let verdict = Box::pin(judge(context, spec, image, auth)).await?;
        let Some(verdict) = verdict.filter(|verdict| !verdict.is_satisfied) else { continue };
        let violation = verdict.rule.violation(image, &verdict.findings);
        let has_it = |service: &Service| {
            service.template.image() == image
                || service.spec.options.mounted_images().any(|other| other == image)
        };
        if !verdict.rule.warn && !before.is_some_and(has_it) {
            return Err(ApiError::Denied(format!("{violation}; see `ctl trust ls`")));
        }
        warnings.push(format!("service {}: {violation}", spec.name));
    }
    Ok(warnings)
}

/// As [`admit`], for an earlier revision of a service.
pub async fn admit_rollback(
    context: &Context,
    spec: &ServiceSpec,
    digest: Option<&str>,
) -> Result<Vec<String>, ApiError> {
    let live = context.store.state().service_by_name(&spec.name).cloned();
    let image = with_digest(&spec.container.image, digest);
    let auth = live.as_ref().and_then(|live| login::kept(&context.ca, live, &image));
    admit(context, spec, &image, auth, live.as_deref()).await
}

pub(crate) struct Verdict {
    pub(crate) rule: Rule,
    pub(crate) is_satisfied: bool,
    pub(crate) findings: Vec<String>,
}

/// `None` if no rule covers the image.
pub(crate) async fn judge(
    context: &Context,
    spec: &ServiceSpec,
    image: &str,
    auth: Option<v1::RegistryAuth>,
) -> Result<Option<Verdict>, ApiError> {
    let state = context.store.state();
    let policy = state.trust_policy();
    let rule = policy.rule_for(image);
    let verdict = |rule: &Rule, signers: &[Signer], findings| Verdict {
        rule: rule.clone(),
        is_satisfied: rule.accepts(signers),
        findings,
    };
    let Some(pinned) = pinned(image) else {
        // A node would run whatever it has under this name.
        let broken = rule.into_iter().chain(policy.local_rule()).filter(|rule| !rule.accepts(&[]));
        let findings = vec!["its registry gave no digest for it".to_owned()];
        return Ok(broken.min_by_key(|rule| rule.warn).or(rule).map(|rule| verdict(rule, &[], findings)));
    };
    let Some(rule) = rule else { return Ok(None) };
    let known = state.signers_of(&pinned);
    if rule.signers().is_empty() || rule.accepts(known) {
        return Ok(Some(verdict(
            rule,
            known,
            known.iter().map(|signer| format!("it is signed by {signer}")).collect(),
        )));
    }
    let auth = grant::login_for(&context.ca, &state, image).or(auth);
    let found = match fetch(context, spec, v1::VerifyImageRequest { image: pinned.clone(), auth }).await {
        Ok(found) => found,
        Err(why) => return Ok(Some(verdict(rule, &[], vec![format!("cannot fetch its signatures: {why}")]))),
    };
    let verified = signatures::verify(split(image).2.unwrap_or_default(), &found, rule, &policy.trusted_root);
    if rule.accepts(&verified.signers) {
        if context.store.state().trust_version() != state.trust_version() {
            let have = context.store.state().trust_version();
            return Err(Refusal::Stale {
                object: "the trust policy".to_owned(),
                have,
                read: state.trust_version(),
            }
            .into());
        }
        signers::record_signers(context, pinned, verified.signers.clone()).await?;
    }
    Ok(Some(verdict(rule, &verified.signers, verified.findings)))
}

async fn fetch(
    context: &Context,
    spec: &ServiceSpec,
    request: v1::VerifyImageRequest,
) -> Result<Vec<Signature>, String> {
    let mut why = "no eligible node is ready".to_owned();
    for node in candidates::candidates(&context.store.state(), spec).iter().take(candidates::NODES) {
        let channel = context.nodes.channel(&Destination::of(node)).map_err(|error| error.to_string())?;
        let mut client = ImageTrustClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        match tokio::time::timeout(FETCH_TIMEOUT, client.fetch_signatures(request.clone())).await {
            Ok(Ok(response)) => {
                let signature =
                    |v1::ImageSignature { content, annotations }| Signature { content, annotations };
                return Ok(response.into_inner().signatures.into_iter().map(signature).collect());
            }
            Ok(Err(status)) => status.message().clone_into(&mut why),
            Err(_) => {
                return Err(format!("its registry did not answer within {} s", FETCH_TIMEOUT.as_secs()));
            }
        }
    }
    Err(why)
}
