//! The ImageTrust service: this host's verdict on an image, and signatures for the controller to verify.

use agent_node::error;
use proto::v1::image_trust_server::ImageTrust;
use proto::{Reply, v1};
use tonic::{Request, Response};

use super::login;
use crate::Api;

#[tonic::async_trait]
impl ImageTrust for Api {
    async fn verify_image(&self, request: Request<v1::VerifyImageRequest>) -> Reply<v1::ImageVerdict> {
        let v1::VerifyImageRequest { image, auth } = request.into_inner();
        let login = login(auth.as_ref(), &super::reference(&image)?)?;
        let judged = Box::pin(self.engine.images().verdict(&image, login.as_ref())).await;
        let (digest, verdict) = judged.map_err(|fault| error::pull(&fault))?;
        Ok(Response::new(v1::ImageVerdict {
            digest: digest.to_string(),
            satisfied: verdict.as_ref().is_none_or(|verdict| verdict.is_satisfied),
            rule: verdict.as_ref().map(|verdict| verdict.rule.clone().into()),
            findings: verdict.map(|verdict| verdict.findings).unwrap_or_default(),
        }))
    }

    async fn fetch_signatures(
        &self,
        request: Request<v1::VerifyImageRequest>,
    ) -> Reply<v1::FetchSignaturesResponse> {
        let name = super::reference(&request.get_ref().image)?;
        let login = login(request.get_ref().auth.as_ref(), &name)?;
        let name = &name;
        let ask = |login: Option<agent_engine::image::Credentials>| async move {
            self.engine.images().signatures(name, login.as_ref()).await
        };
        let (found, _) = agent_distribution::login::first_accepted(login, ask)
            .await
            .map_err(|fault| error::pull(&fault))?;
        let signatures = found
            .into_iter()
            .map(|it| v1::ImageSignature { content: it.content, annotations: it.annotations });
        Ok(Response::new(v1::FetchSignaturesResponse { signatures: signatures.collect() }))
    }
}
