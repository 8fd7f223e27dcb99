//! The cluster's settings for routes: `ctl cluster routing`, and their options of `ctl cluster update`.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use proto::v1::routes_client::RoutesClient;
use proto::v1::{GetRouteSettingsRequest, UpdateRouteSettingsRequest};
use serde::Serialize;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Row};

/// One byte more than the controller takes of a file of CAs.
const MAX_CA: u64 = (64 << 10) + 1;

/// The settings that can be changed. They belong to the group of options of `ctl cluster update`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct Settings {
    /// Serve routes only on nodes with this label: KEY or KEY=VALUE; "" for all nodes (initially all)
    #[arg(long, value_name = "LABEL", group = "changes")]
    router_label: Option<String>,
    /// Get the certificates of routes from this ACME directory: an https URL, letsencrypt or
    /// letsencrypt-staging; "" for none (initially none)
    #[arg(long, value_name = "URL", group = "changes")]
    acme_directory: Option<String>,
    /// Accept the terms of service of the directory's operator; required with --acme-directory
    #[arg(long, requires = "acme_directory")]
    acme_accept_terms: bool,
    /// Trust the CAs in this PEM file for the ACME directory, instead of the system's
    #[arg(long, value_name = "FILE", group = "changes")]
    acme_ca: Option<PathBuf>,
    /// Contact address of the ACME account
    #[arg(long, value_name = "ADDRESS", group = "changes")]
    acme_email: Option<String>,
    /// How to prove control of a host name; auto alternates between http-01 and tls-alpn-01 (initially auto)
    #[arg(long, value_name = "TYPE", group = "changes", value_parser = ["auto", "http-01", "tls-alpn-01", "dns-01"])]
    acme_challenge: Option<String>,
}

fn directory(name: String) -> String {
    match name.as_str() {
        "letsencrypt" => "https://acme-v02.api.letsencrypt.org/directory".to_owned(),
        "letsencrypt-staging" => "https://acme-staging-v02.api.letsencrypt.org/directory".to_owned(),
        _ => name,
    }
}

fn read(path: &Path) -> Result<String, CommandError> {
    let mut text = String::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(MAX_CA).read_to_string(&mut text));
    read.map_err(|error| CommandError::new(Kind::Usage, format!("cannot read {}: {error}", path.display())))?;
    Ok(text)
}

/// Changes the settings that are given, if any.
pub(super) async fn update(global: &Global, settings: Settings) -> Result<(), CommandError> {
    let request = UpdateRouteSettingsRequest {
        router_label: settings.router_label,
        acme_directory: settings.acme_directory.map(directory),
        accept_terms: settings.acme_accept_terms,
        acme_ca: settings.acme_ca.as_deref().map(read).transpose()?,
        acme_email: settings.acme_email,
        acme_challenge: settings.acme_challenge,
    };
    if request != UpdateRouteSettingsRequest::default() {
        RoutesClient::new(crate::cmd::controller(global).await?).update_route_settings(request).await?;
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
}

impl Row for SettingsRow {
    fn headings() -> Vec<&'static str> {
        vec!["ROUTERS", "ACME DIRECTORY", "E-MAIL", "CHALLENGE"]
    }

    fn cells(&self) -> Vec<String> {
        let or = |text: &str, empty: &str| if text.is_empty() { empty } else { text }.to_owned();
        vec![
            or(&self.router_label, "all nodes"),
            or(&self.acme_directory, "none"),
            self.acme_email.clone(),
            self.acme_challenge.clone(),
        ]
    }
}

/// Shows the settings, or the root certificate of the internal CA.
pub(super) async fn show(global: &Global, root_certificate: bool) -> Result<(), CommandError> {
    let mut client = RoutesClient::new(crate::cmd::controller(global).await?);
    let settings = client.get_route_settings(GetRouteSettingsRequest {}).await?.into_inner();
    if !root_certificate {
        let row = SettingsRow {
            router_label: settings.router_label,
            acme_directory: settings.acme_directory,
            acme_ca: settings.acme_ca,
            acme_email: settings.acme_email,
            acme_challenge: settings.acme_challenge,
        };
        output::list(global.output, &[row]);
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
