//! The Trust service, and the check of a service's image against the rules.
//!
//! A node fetches an image's signatures, and the controller verifies them. Only an image that is new to a service is
//! refused, so a new rule stops nothing: not a restart, nor a change of scale.

use std::sync::Arc;

use container_spec::image::{split, with_digest};
use container_spec::trust::{self, Requirement, Rule, Signer};
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::object::trust::Change;
use controller_core::{Command, Service, ServiceSpec};
use futures::StreamExt as _;
use proto::v1::change_trust_policy_request::Change as Asked;
use proto::v1::trust_server::Trust;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::trust::{admit, judge};
use crate::{Context, login, resolve};

const MAX_CONCURRENT_CHECKS: usize = 16;

#[tonic::async_trait]
impl Trust for Context {
    async fn get_trust_policy(&self, _: Request<v1::GetTrustPolicyRequest>) -> Reply<v1::TrustPolicy> {
        Ok(Response::new(self.store.state().trust_policy().into()))
    }

    async fn change_trust_policy(
        &self,
        request: Request<v1::ChangeTrustPolicyRequest>,
    ) -> Reply<v1::ChangeTrustPolicyResponse> {
        let caller = Caller::of(request.extensions())?;
        let change = checked(request.into_inner().change).map_err(Status::invalid_argument)?;
        if matches!(change, Change::SetRule(_)) {
            super::registry::check_agents(&self.store.state(), "trust rules")?;
        }
        self.store
            .propose_as(&caller, Command::ChangeTrust { change, at: clock() })
            .await
            .map_err(ApiError::from)?;
        let services: Vec<Arc<Service>> = self.store.state().services().cloned().collect();
        let checks = futures::stream::iter(services).map(|service| violations(self, service));
        let mut violations = checks.buffer_unordered(MAX_CONCURRENT_CHECKS).concat().await;
        violations.sort();
        Ok(Response::new(v1::ChangeTrustPolicyResponse { violations }))
    }

    async fn verify_image(&self, request: Request<v1::VerifyImageRequest>) -> Reply<v1::ImageVerdict> {
        let v1::VerifyImageRequest { image, auth } = request.into_inner();
        container_spec::image::parse(&image)
            .map_err(|rule| Status::invalid_argument(format!("image: {rule}")))?;
        let mut spec = ServiceSpec::default();
        spec.container.image.clone_from(&image);
        let resolved = resolve::resolve(self, &spec, auth.clone(), "").await;
        let image = with_digest(&image, resolved.iter().flatten().next().map(|found| found.digest.as_str()));
        let mut shown = v1::ImageVerdict { satisfied: true, ..v1::ImageVerdict::default() };
        split(&image).2.unwrap_or_default().clone_into(&mut shown.digest);
        if let Some(verdict) = judge(self, &spec, &image, auth).await? {
            shown.rule = Some(verdict.rule.into());
            shown.satisfied = verdict.is_satisfied;
            shown.findings = verdict.findings;
        }
        shown.findings.extend(resolved.err().map(|failure| failure.reason));
        Ok(Response::new(shown))
    }
}

fn checked(asked: Option<Asked>) -> Result<Change, String> {
    Ok(match asked.ok_or("change: must be set")? {
        Asked::SetRule(rule) => {
            let mut rule = Rule::from(rule);
            if let Requirement::Signed(signers) = &mut rule.requirement {
                for signer in signers {
                    if let Signer::Key { pem, .. } = signer.author() {
                        *signer = signatures::public_key(pem)
                            .map_err(|why| format!("key: {why}"))?
                            .attesting(signer.predicate());
                    }
                }
            }
            Change::SetRule(Rule::new(&rule.scope, rule.requirement, rule.warn)?)
        }
        Asked::RemoveRule(scope) => Change::RemoveRule(trust::scope(&scope)?),
        Asked::TrustedRoot(root) => signatures::check_trusted_root(&root).map(|()| Change::SetRoot(root))?,
    })
}

async fn violations(context: &Context, service: Arc<Service>) -> Vec<String> {
    let image = service.template.image();
    let auth = login::kept(&context.ca, &service, &image);
    let warnings = admit(context, &service.spec, &image, auth, Some(&service)).await;
    warnings.unwrap_or_else(|error| vec![format!("service {}: {error}", service.spec.name)])
}
