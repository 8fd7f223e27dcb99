//! `ctl image verify`.

use std::process::ExitCode;

use container_spec::trust::Rule;
use ctl_client::view::printable;
use proto::v1::image_trust_client::ImageTrustClient;
use proto::v1::{ImageVerdict, VerifyImageRequest};
use serde_json::json;

use crate::cmd::Target;
use crate::cmd::trust::RuleRow;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format};

/// Explain whether the trust rules let an image run
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Judge it as `ctl run` on this host would, not as a deploy; the default with --node, or without a cluster
    #[arg(long)]
    local: bool,
    /// Image name
    image: String,
}

/// Prints the verdict.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let image = &args.image;
    let request =
        VerifyImageRequest { image: image.clone(), auth: crate::credentials::for_image(image).await };
    let target = Target::from(global);
    let verdict = match args.local || global.node.is_some() || !target.has_cluster() {
        true => ImageTrustClient::new(target.host().await?).verify_image(request).await?,
        false => target.trust().await?.verify_image(request).await?,
    };
    let ImageVerdict { digest, rule, satisfied, findings } = verdict.into_inner();
    let rule = rule.map(Rule::from);
    let outcome = match &rule {
        _ if satisfied => "allowed",
        Some(rule) if rule.warn => "allowed with a warning",
        _ => "refused",
    };
    match global.output {
        Format::Json => {
            let rule = rule.clone().map(RuleRow::from);
            output::json(
                &json!({ "image": image, "digest": digest, "rule": rule, "satisfied": satisfied, "findings": findings }),
            );
        }
        Format::Table => {
            let line = |title: &str, text: &str| output::line(&printable(&format!("{title:10}{text}")));
            line("Digest:", if digest.is_empty() { "unknown" } else { &digest });
            line(
                "Rule:",
                &rule.as_ref().map_or("none, so no signature was checked".to_owned(), Rule::to_string),
            );
            findings.iter().for_each(|finding| line("Found:", finding));
            line("Verdict:", outcome);
        }
    }
    match rule.filter(|_| !satisfied) {
        Some(rule) => Err(CommandError::new(Kind::Denied, rule.violation(image, &[]))),
        None => Ok(ExitCode::SUCCESS),
    }
}
