//! `ctl issuer`: the OpenID Connect providers with which people and CI jobs log in.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ctl_client::input;
use proto::v1;
use proto::v1::issuers_client::IssuersClient;
use serde::Serialize;

use super::context::login::{DEFAULT_PORT, redirect_url};
use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Row};

/// The hosted services for CI, by their kind.
const HOSTED: [(&str, &str); 2] =
    [("github", "https://token.actions.githubusercontent.com"), ("gitlab", "https://gitlab.com")];

/// Manage the providers of single sign-on
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Add an OpenID Connect provider, or replace its settings. Nobody gets access before `ctl user trust`
    Add(AddArgs),
    /// List providers, with the root hash and the audience that a login needs
    #[command(visible_alias = "list")]
    Ls,
    /// Remove a provider; its people and jobs are logged out
    #[command(visible_alias = "remove")]
    Rm {
        /// Its name
        name: String,
    },
}

/// Add an OpenID Connect provider, or replace its settings
#[derive(Debug, clap::Args)]
pub struct AddArgs {
    /// A name for it; github and gitlab need nothing else, for the CI of those hosted services
    name: String,
    /// Its issuer URL
    url: Option<String>,
    /// For people: the client's ID at the provider
    #[arg(long, value_name = "ID", requires = "url")]
    client_id: Option<String>,
    /// File with the client's secret, or - for standard input; a public client has none
    #[arg(long, value_name = "FILE", requires = "client_id")]
    client_secret_file: Option<PathBuf>,
    /// Scopes to ask for (default: profile, email and groups, as far as it offers them)
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',', requires = "client_id")]
    scopes: Vec<String>,
    /// For CI jobs: the kind of their server (default: the name)
    #[arg(long, value_name = "KIND", value_parser = ["github", "gitlab"], conflicts_with = "client_id")]
    ci: Option<String>,
    /// PEM file with the private CA of its HTTPS certificate
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

#[derive(Debug, Serialize)]
struct IssuerRow {
    name: String,
    kind: String,
    url: String,
    audience: String,
    root: String,
}

impl Row for IssuerRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "KIND", "URL", "AUDIENCE", "ROOT"]
    }
    fn cells(&self) -> Vec<String> {
        [&self.name, &self.kind, &self.url, &self.audience, &self.root].map(Clone::clone).into()
    }
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Add(args) => add(global, args).await?,
        Command::Ls => {
            let v1::ListIssuersResponse { issuers, root, audience } = list(global).await?;
            let row = |v1::Issuer { name, kind, url, client_id, .. }| IssuerRow {
                name,
                kind,
                url,
                audience: if client_id.is_empty() { audience.clone() } else { client_id },
                root: root.clone(),
            };
            output::list(global.output, &Vec::from_iter(issuers.into_iter().map(row)));
        }
        Command::Rm { name } => {
            client(global).await?.remove_issuer(v1::RemoveIssuerRequest { name: name.clone() }).await?;
            output::line(&name);
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn client(global: &Global) -> Result<IssuersClient, CommandError> {
    Ok(IssuersClient::new(super::controller(global).await?))
}

pub(super) async fn list(global: &Global) -> Result<v1::ListIssuersResponse, CommandError> {
    Ok(client(global).await?.list_issuers(v1::ListIssuersRequest {}).await?.into_inner())
}

async fn add(global: &Global, args: AddArgs) -> Result<(), CommandError> {
    let name = args.name;
    let (kind, hosted_url) = match args.client_id {
        Some(_) => ("oidc", ""),
        None => HOSTED.into_iter().find(|(kind, _)| kind == args.ci.as_ref().unwrap_or(&name)).ok_or_else(
            || super::usage("give --client-id for a provider of people, or --ci for one of CI jobs"),
        )?,
    };
    let issuer = v1::Issuer {
        name: name.clone(),
        kind: kind.to_owned(),
        url: args.url.unwrap_or_else(|| hosted_url.to_owned()),
        client_id: args.client_id.unwrap_or_default(),
        ca: read(args.ca.as_deref())?,
        scopes: args.scopes,
    };
    let request = v1::SetIssuerRequest {
        issuer: Some(issuer),
        client_secret: read(args.client_secret_file.as_deref())?,
    };
    let added = client(global).await?.set_issuer(request).await?.into_inner();
    output::line(&name);
    output::warnings(&added.warnings);
    let claims = match kind {
        "github" => "repository_id=NUMBER ref=refs/heads/main",
        "gitlab" => {
            output::note(&format!(
                "a job needs:  id_tokens: {{ROADSTEAD_ID_TOKEN: {{aud: {}}}}}",
                added.audience
            ));
            "project_id=NUMBER ref=main"
        }
        _ => {
            let urls = [vec![redirect_url(DEFAULT_PORT)], added.redirect_urls].concat();
            output::note(&format!("register these redirect URLs with the provider:  {}", urls.join("  ")));
            "groups=GROUP"
        }
    };
    output::note(&format!("give access:  ctl user trust USER --issuer {name} {claims}"));
    output::note(&format!("log in:  ctl context login HOST:7443 --root {}", added.root));
    Ok(())
}

/// The text of a file, without what editors add around it.
fn read(path: Option<&Path>) -> Result<String, CommandError> {
    let Some(path) = path else { return Ok(String::new()) };
    let bytes =
        input::read_or_stdin(path, input::MAX_BYTES).map_err(|error| CommandError::file(path, &error))?;
    match str::from_utf8(&bytes).map(|text| text.trim_start_matches('\u{feff}').trim()) {
        Ok(text) if !text.is_empty() && !text.contains('\0') => Ok(text.to_owned()),
        _ => Err(super::usage(format!("{} is empty, or is not saved as UTF-8", path.display()))),
    }
}
