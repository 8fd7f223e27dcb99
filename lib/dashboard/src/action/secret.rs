//! A new value for a secret. The plan is made without it.

use maud::html;
use proto::v1;
use proto::v1::secrets_client::SecretsClient;
use tonic::Status;

use super::{Plan, Step};
use crate::Result;
use crate::objects::{spec, stack_in};
use crate::url::Url;
use crate::view::{View, if_allowed};

pub(super) async fn set(view: &View, plan: &mut Plan) -> Result<Step> {
    // Without a name, neither the script nor the browser can put it into an address.
    plan.input = html! {
        label { "New value" textarea #secret.mono rows="4" autocomplete="off" autocapitalize="off" spellcheck="false" required {} }
    };
    let kind = v1::FileKind::Secret.into();
    let mut client = SecretsClient::new(view.cluster.clone());
    let request = v1::GetFileRequest { kind, name: view.url.get("name").to_owned(), number: 0 };
    let secret = client.get_file(request).await?.into_inner().file.unwrap_or_default();
    let newest = secret.versions.last().map_or(0, |version| version.number);
    let services = view.services().await?;
    let mut volumes = if_allowed(view.volumes().await)?;
    volumes.retain(|volume| volume.options.get("backup-secret") == Some(&secret.name));
    let stack = stack_in(&secret.labels);
    let is_this =
        |file: &&v1::ServiceFile| file.kind == kind && [&secret.name, &secret.id].contains(&&file.source);
    plan.basis = format!("{}-{newest}", secret.id);
    plan.summary =
        format!("Stores the value as version {}. Routes that name the secret use it at once.", newest + 1);
    plan.is_destructive = !secret.env_file_of.is_empty();
    plan.details = html! {
        @for stack in &secret.env_file_of {
            p.notice.warn {
                "Stack " (stack) " reads this secret as an env file, and the new value replaces all of its lines. "
                "To change one variable, use " a href=(Url::object("variables", stack)) { "the stack's variables" } "."
            }
        }
        @for spec in services.iter().map(spec) {
            @match spec.container.iter().flat_map(|it| &it.files).filter(is_this).map(|file| file.version).min() {
                Some(0) => p { "Service " strong { (spec.name) } " gets it in a rolling update." },
                Some(version) => p { "Service " strong { (spec.name) } " does not get it, and stays at version " (version) "." },
                None => {},
            }
        }
        @for volume in &volumes {
            p.notice.warn {
                "The backups of volume " (volume.name) " use it at once, also after a deploy, and fail if it has another "
                "RESTIC_PASSWORD. Change that with ctl backup password."
            }
        }
        @if stack.is_empty() { p.muted { "No Compose file sets this secret, so deploys keep the new value." } } @else {
            p.notice.warn {
                "The Compose file of stack " (stack) " sets this secret, and the next deploy gives services and routes the file's value. "
                "Change it there, or use an external secret to change it here."
            }
        }
    };
    plan.command = view.ctl(&["secret", "update", &secret.name, "-"]);
    let data = plan.secret.to_vec();
    Ok(Step::call(async move {
        if data.is_empty() {
            return Err(Status::invalid_argument("the value is empty; enter the new one"));
        }
        let value = Some(v1::FileValue { data });
        client
            .update_file(v1::UpdateFileRequest {
                kind,
                name: secret.name,
                version: secret.version,
                value,
                ..Default::default()
            })
            .await
    }))
}
