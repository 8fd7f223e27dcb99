//! The cluster's settings for routes: `ctl route settings` and `update`, which `ctl cluster routing` and `update` share.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use proto::v1::routes_client::RoutesClient;
use proto::v1::{ExternalAccountBinding, GetRouteSettingsRequest, UpdateRouteSettingsRequest};
use serde::Serialize;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format, Row};

/// One byte more than the controller takes of a file of CAs.
const MAX_FILE: u64 = (64 << 10) + 1;

/// The settings that can be changed. The command that has them defines the group `changes`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Settings {
    /// Serve routes only on nodes with this label: KEY or KEY=VALUE; "" for all nodes (initially all)
    #[arg(long, value_name = "LABEL", group = "changes")]
    router_label: Option<String>,
    /// Give routes that name no host, such as `x-route: 3000`, the host STACK.DOMAIN; "" for none (initially none)
    #[arg(long, value_name = "DOMAIN", group = "changes")]
    default_domain: Option<String>,
    /// Get the certificates of routes from this ACME directory, and accept its terms of service: an https URL,
    /// letsencrypt or letsencrypt-staging; "" for none (initially none)
    #[arg(long, value_name = "URL", group = "changes")]
    acme_directory: Option<String>,
    /// Has no effect: --acme-directory accepts the terms of service
    #[arg(long = "acme-accept-terms", hide = true)]
    _acme_accept_terms: bool,
    /// Trust the CAs in this PEM file for the ACME directory, instead of the system's
    #[arg(long, value_name = "FILE", group = "changes")]
    acme_ca: Option<PathBuf>,
    /// Contact address of the ACME account
    #[arg(long, value_name = "ADDRESS", group = "changes")]
    acme_email: Option<String>,
    /// How to prove control of a host name; auto alternates between http-01 and tls-alpn-01 (initially auto)
    #[arg(long, value_name = "TYPE", group = "changes", value_parser = ["auto", "http-01", "tls-alpn-01", "dns-01"])]
    acme_challenge: Option<String>,
    /// Key ID for a directory that requires external account binding; "" for none
    #[arg(long, value_name = "ID", group = "changes")]
    acme_eab_key_id: Option<String>,
    /// File with the HMAC key of --acme-eab-key-id in base64url, or - for standard input
    #[arg(long, value_name = "FILE", requires = "acme_eab_key_id")]
    acme_eab_key_file: Option<PathBuf>,
    /// Keep to Let's Encrypt's rate limits; auto keeps to all of them there, and elsewhere to those for each
    /// host (initially auto)
    #[arg(long, value_name = "MODE", group = "changes", value_parser = ["auto", "on", "off"])]
    acme_rate_limits: Option<String>,
}

fn directory(name: String) -> String {
    match name.as_str() {
        "letsencrypt" => "https://acme-v02.api.letsencrypt.org/directory".to_owned(),
        "letsencrypt-staging" => "https://acme-staging-v02.api.letsencrypt.org/directory".to_owned(),
        _ => name,
    }
}

/// Reads a file, or standard input for `-`.
fn read(path: &Path) -> Result<String, CommandError> {
    let mut text = String::new();
    let read = if path == Path::new("-") {
        std::io::stdin().take(MAX_FILE).read_to_string(&mut text)
    } else {
        std::fs::File::open(path).and_then(|file| file.take(MAX_FILE).read_to_string(&mut text))
    };
    read.map_err(|error| CommandError::new(Kind::Usage, format!("cannot read {}: {error}", path.display())))?;
    Ok(text)
}

fn binding(key_id: String, key_file: Option<&Path>) -> Result<ExternalAccountBinding, CommandError> {
    if !key_id.is_empty() && key_file.is_none() {
        return Err(CommandError::new(
            Kind::Usage,
            "--acme-eab-key-id needs its key: --acme-eab-key-file FILE",
        ));
    }
    Ok(ExternalAccountBinding { key_id, key: key_file.map(read).transpose()?.unwrap_or_default() })
}

/// Changes the settings that are given, if any.
pub(in crate::cmd) async fn update(global: &Global, settings: Settings) -> Result<(), CommandError> {
    let key_file = settings.acme_eab_key_file.as_deref();
    let request = UpdateRouteSettingsRequest {
        router_label: settings.router_label,
        accept_terms: settings.acme_directory.is_some(),
        acme_directory: settings.acme_directory.map(directory),
        acme_ca: settings.acme_ca.as_deref().map(read).transpose()?,
        acme_email: settings.acme_email,
        acme_challenge: settings.acme_challenge,
        acme_binding: settings.acme_eab_key_id.map(|key_id| binding(key_id, key_file)).transpose()?,
        acme_rate_limits: settings.acme_rate_limits,
        default_domain: settings.default_domain,
    };
    if request == UpdateRouteSettingsRequest::default() {
        return Ok(());
    }
    let names_directory = request.acme_directory.as_ref().is_some_and(|url| !url.is_empty());
    let mut client = RoutesClient::new(crate::cmd::controller(global).await?);
    // An older controller would ignore these, and reports no such setting.
    if (request.acme_binding.is_some() || request.acme_rate_limits.is_some())
        && client.get_route_settings(GetRouteSettingsRequest {}).await?.get_ref().acme_rate_limits.is_empty()
    {
        let text = "the controllers are too old for --acme-eab-key-id and --acme-rate-limits";
        return Err(CommandError::new(Kind::Conflict, text).hint("upgrade them first"));
    }

    let names_domain = request.default_domain.as_ref().is_some_and(|domain| !domain.is_empty());
    let stored = client.update_route_settings(request).await?.into_inner();
    if names_domain && stored.default_domain.is_empty() {
        return Err(CommandError::new(Kind::Conflict, "the controllers are too old for --default-domain")
            .hint("upgrade them first"));
    }
    if names_domain && matches!(global.output, Format::Table) {
        output::note(&format!(
            "point the DNS name *.{} at the cluster's nodes; stacks get their hosts at their next deploy",
            stored.default_domain
        ));
    }

    let url = stored.acme_directory;
    if names_directory && matches!(global.output, Format::Table) {
        output::note(&format!(
            "certificates now come from {url}, under its operator's terms of service; valid ones from an earlier \
             directory stay until they are due\n  to follow them:  ctl route ls"
        ));
    }
    Ok(())
}

#[derive(Debug, Serialize)]
struct SettingsRow {
    router_label: String,
    acme_directory: String,
    acme_ca: String,
    acme_email: String,
    acme_challenge: String,
    acme_account: String,
    acme_account_error: String,
    acme_eab_key_id: String,
    acme_rate_limits: String,
    default_domain: String,
}

impl Row for SettingsRow {
    fn headings() -> Vec<&'static str> {
        vec!["ROUTERS", "ACME DIRECTORY", "E-MAIL", "CHALLENGE", "ACCOUNT", "DEFAULT DOMAIN"]
    }

    fn cells(&self) -> Vec<String> {
        let or = |text: &str, empty: &str| if text.is_empty() { empty } else { text }.to_owned();
        vec![
            or(&self.router_label, "all nodes"),
            or(&self.acme_directory, "none"),
            self.acme_email.clone(),
            self.acme_challenge.clone(),
            self.acme_account.clone(),
            self.default_domain.clone(),
        ]
    }
}

/// Shows the settings, or the root certificate of the internal CA.
pub(in crate::cmd) async fn show(global: &Global, root_certificate: bool) -> Result<(), CommandError> {
    let mut client = RoutesClient::new(crate::cmd::controller(global).await?);
    let settings = client.get_route_settings(GetRouteSettingsRequest {}).await?.into_inner();
    if !root_certificate {
        let row = SettingsRow {
            router_label: settings.router_label,
            acme_directory: settings.acme_directory,
            acme_ca: settings.acme_ca,
            acme_email: settings.acme_email,
            acme_challenge: settings.acme_challenge,
            acme_account: settings.acme_account,
            acme_account_error: settings.acme_account_error.clone(),
            acme_eab_key_id: settings.acme_eab_key_id,
            acme_rate_limits: settings.acme_rate_limits,
            default_domain: settings.default_domain,
        };
        output::list(global.output, &[row]);
        if !settings.acme_account_error.is_empty() && matches!(global.output, Format::Table) {
            output::warnings(&[settings.acme_account_error]);
        }
    } else if settings.root_certificate.is_empty() {
        let error = CommandError::new(Kind::NotFound, "this cluster has no internal CA for routes yet");
        return Err(
            error.hint("it is created with the first route:  ctl service create --route HOST=PORT IMAGE")
        );
    } else {
        output::line(settings.root_certificate.trim_end());
    }
    Ok(())
}
