//! `ctl trust`: the rules that say which images may run in the cluster.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::ArgMatches;
use clap::parser::ValueSource;
use container_spec::trust::Rule;
use ctl_client::input;
use proto::v1::change_trust_policy_request::Change;
use proto::v1::trust_rule::Action;
use proto::v1::{self, TrustSigner};
use serde::Serialize;
use serde_json::json;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Row};

/// The controller has lower limits, and says so.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Manage the rules for which images may run
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Allow the images of a scope
    Allow(Scope),
    /// Refuse the images of a scope
    Deny(Restricted),
    /// Require a cosign signature by one of these keys or identities
    Require {
        /// The images.
        #[command(flatten)]
        images: Restricted,
        /// Public key, such as cosign.pub; may be repeated
        #[arg(long, value_name = "FILE", required_unless_present = "identity")]
        key: Vec<PathBuf>,
        /// Identity of a keyless signature, such as a workflow's URL; it may end in *, and be repeated
        #[arg(long, alias = "certificate-identity", value_name = "IDENTITY", requires = "issuer")]
        identity: Vec<String>,
        /// OpenID Connect issuer of those identities
        #[arg(long, alias = "certificate-oidc-issuer", value_name = "URL", requires = "identity")]
        issuer: Option<String>,
        /// Require an attestation with this predicate type instead of a signature, such as that of SLSA provenance
        #[arg(long, value_name = "TYPE")]
        attestation: Option<String>,
    },
    /// List rules
    #[command(visible_alias = "list")]
    Ls,
    /// Remove the rule of a scope
    #[command(visible_alias = "remove")]
    Rm(Scope),
    /// Replace Sigstore's trusted root, against which keyless signatures are verified
    Root {
        /// A trusted_root.json
        #[arg(required_unless_present = "built_in")]
        file: Option<PathBuf>,
        /// Return to the one that this version was released with
        #[arg(long, conflicts_with = "file")]
        built_in: bool,
    },
}

/// The images that a rule is for.
#[derive(Debug, clap::Args)]
pub struct Scope {
    /// REGISTRY[/PATH], *.DOMAIN, "local" for built and loaded images, or * for all others
    scope: String,
}

/// The same, for a rule that images can violate.
#[derive(Debug, clap::Args)]
pub struct Restricted {
    #[command(flatten)]
    scope: Scope,
    /// Only warn of violations
    #[arg(long)]
    warn: bool,
}

/// A rule as it is shown.
#[derive(Debug, Serialize)]
pub(super) struct RuleRow {
    scope: String,
    requirement: String,
    warn: bool,
}

impl From<Rule> for RuleRow {
    fn from(Rule { scope, requirement, warn }: Rule) -> Self {
        Self { scope, requirement: requirement.to_string(), warn }
    }
}

impl Row for RuleRow {
    fn headings() -> Vec<&'static str> {
        vec!["SCOPE", "MODE", "RULE"]
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.scope.clone(),
            if self.warn { "warn" } else { "enforce" }.to_owned(),
            self.requirement.clone(),
        ]
    }
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let mut client = super::Target::from(global).trust().await?;
    let rule = |Restricted { scope: Scope { scope }, warn }, action: Action, signers| {
        (scope.clone(), Change::SetRule(v1::TrustRule { scope, action: action.into(), signers, warn }))
    };
    let (changed, change) = match command {
        Command::Allow(scope) => rule(Restricted { scope, warn: false }, Action::Allow, Vec::new()),
        Command::Deny(images) => rule(images, Action::Deny, Vec::new()),
        Command::Require { images, key, identity, issuer, attestation } => {
            let base = TrustSigner { attestation: attestation.unwrap_or_default(), ..TrustSigner::default() };
            let keys = key.iter().map(|path| read(path).map(|key| TrustSigner { key, ..base.clone() }));
            let signer = |identity| {
                Ok(TrustSigner { identity, issuer: issuer.clone().unwrap_or_default(), ..base.clone() })
            };
            rule(
                images,
                Action::RequireSignature,
                keys.chain(identity.into_iter().map(signer)).collect::<Result<_, _>>()?,
            )
        }
        Command::Rm(Scope { scope }) => (scope.clone(), Change::RemoveRule(scope)),
        Command::Root { file, .. } => (
            "trusted root".to_owned(),
            Change::TrustedRoot(file.as_deref().map(read).transpose()?.unwrap_or_default()),
        ),
        Command::Ls => {
            let rules = client.get_trust_policy(v1::GetTrustPolicyRequest {}).await?.into_inner().rules;
            output::list(
                global.output,
                &rules.into_iter().map(Rule::from).map(RuleRow::from).collect::<Vec<_>>(),
            );
            return Ok(ExitCode::SUCCESS);
        }
    };
    let violations = client
        .change_trust_policy(v1::ChangeTrustPolicyRequest { change: Some(change) })
        .await?
        .into_inner()
        .violations;
    output::result(global.output, &changed, &json!({ "changed": changed, "violations": violations }));
    output::warnings(&violations);
    if !violations.is_empty() {
        output::note("these services keep running; the rules apply to their next images");
    }
    Ok(ExitCode::SUCCESS)
}

fn read(path: &Path) -> Result<String, CommandError> {
    let failed = |error| CommandError::file(path, &error);
    let bytes = input::read(path, MAX_FILE_BYTES).map_err(failed)?;
    match compose::decode(&bytes).map_err(failed)?.trim() {
        "" => Err(CommandError::new(Kind::Invalid, format!("{} is empty", path.display()))),
        text => Ok(text.to_owned()),
    }
}

/// Refuses a command that Docker would verify or sign with `DOCKER_CONTENT_TRUST`, rather than run it unverified.
pub(crate) fn refuse_content_trust(mut matches: &ArgMatches) -> Result<(), CommandError> {
    let value = std::env::var("DOCKER_CONTENT_TRUST").unwrap_or_default().to_lowercase();
    if ["", "0", "f", "false"].contains(&value.as_str()) {
        return Ok(());
    }
    let mut words = Vec::new();
    while let Some((word, inner)) = matches.subcommand() {
        words.push(word);
        matches = inner;
    }
    let is_given = |name: &str| {
        matches.ids().any(|id| id == name) && matches.value_source(name) == Some(ValueSource::CommandLine)
    };
    let takes_image = match words.as_slice() {
        ["service", "update"] => is_given("image"),
        [.., "pull" | "push" | "build" | "deploy"]
        | ["run" | "create"]
        | ["container", "run" | "create"]
        | ["service", "create"] => true,
        _ => false,
    };
    if !takes_image || is_given("disable-content-trust") {
        return Ok(());
    }
    Err(CommandError::new(Kind::Usage, "DOCKER_CONTENT_TRUST is set, but Docker Content Trust is retired and not supported")
        .hint("sign images with cosign, and require that:  ctl trust require REGISTRY/REPOSITORY --key cosign.pub")
        .hint("a host outside a cluster takes such rules from /etc/roadstead/registries.toml; then unset the variable"))
}
