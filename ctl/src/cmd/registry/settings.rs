//! `ctl registry enable`, `disable`, `retain` and `info`.

use std::time::Duration;

use container_spec::notation;
use container_spec::route::Tls;
use container_spec::settings::{OFF, Seconds};
use proto::v1::{GetRegistryRequest, RegistrySettings};
use serde_json::json;

use super::Client;
use crate::error::{CommandError, Kind};
use crate::output::{self, Format};

/// What is not named stays as it is.
#[derive(Debug, clap::Args)]
pub struct EnableArgs {
    /// DNS name that leads to the routers, with their HTTPS port unless that is 443; needed the first time
    #[arg(value_name = "HOST[:PORT]")]
    host: Option<String>,
    /// How many nodes keep each image in all: with 2, two nodes have the data. A push fails without them [default: 2]
    #[arg(long, value_name = "NUMBER")]
    copies: Option<u32>,
    /// Where the certificate comes from, as for a route: acme, internal or secret:CERTIFICATE[:KEY] [default: acme]
    #[arg(long, value_name = "SOURCE", value_parser = tls)]
    tls: Option<Tls>,
    /// Registries whose public images are cached, such as docker.io,ghcr.io; or "off"
    #[arg(long, value_name = "REGISTRY", value_delimiter = ',')]
    cache: Vec<String>,
    /// How long an image is kept after it has lost its last tag [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = notation::duration)]
    keep_untagged: Option<Duration>,
}

fn tls(text: &str) -> Result<Tls, &'static str> {
    text.parse()
        .ok()
        .filter(|tls| *tls != Tls::Off)
        .ok_or("expected acme, internal or secret:CERTIFICATE[:KEY]")
}

/// The API has 0 for all, which a user would take for none.
pub(super) fn tag_count(text: &str) -> Result<u32, &'static str> {
    match text.parse() {
        Ok(count @ 1..) => Ok(count),
        _ if text == "all" => Ok(0),
        _ => Err("expected a number from 1 up, or all"),
    }
}

pub(super) async fn get(client: &mut Client) -> Result<RegistrySettings, CommandError> {
    Ok(client.get_registry(GetRegistryRequest {}).await?.into_inner())
}

pub(super) async fn change(
    client: &mut Client,
    format: Format,
    edit: impl FnOnce(&mut RegistrySettings),
) -> Result<(), CommandError> {
    let mut settings = get(client).await?;
    edit(&mut settings);
    show(format, client.set_registry(settings).await?.get_ref());
    Ok(())
}

pub(super) async fn enable(
    client: &mut Client,
    format: Format,
    args: EnableArgs,
) -> Result<(), CommandError> {
    let before = get(client).await?.host;
    let host =
        args.host.as_deref().unwrap_or(&before).trim().trim_start_matches("https://").trim_end_matches('/');
    if host.is_empty() {
        return Err(CommandError::new(Kind::Usage, "the registry needs a host name")
            .hint("ctl registry enable registry.example.com"));
    }
    let edit = |settings: &mut RegistrySettings| {
        host.clone_into(&mut settings.host);
        settings.copies = args.copies.unwrap_or(settings.copies);
        settings.keep_untagged_seconds =
            args.keep_untagged.map_or(settings.keep_untagged_seconds, |time| time.as_secs());
        if !args.cache.is_empty() {
            settings.cached =
                args.cache.iter().map(|name| name.trim().to_lowercase()).filter(|name| name != OFF).collect();
        }
        if let Some(tls) = args.tls {
            settings.internal_tls = tls == Tls::Internal;
            settings.certificate_secret.clear();
            if let Tls::Secret { certificate, key } = tls {
                settings.certificate_secret = certificate;
                settings.key_secret = key;
            }
        }
    };
    change(client, format, edit).await?;
    if before.is_empty() {
        output::note(
            "create a token to log in with:  ctl registry token create ci --access push --repository '*'",
        );
    }
    Ok(())
}

pub(super) fn show(format: Format, settings: &RegistrySettings) {
    let RegistrySettings { host, copies, cached, keep_tags, keep_untagged_seconds, .. } = settings;
    output::warnings(&settings.warnings);
    let tls = match &settings.certificate_secret {
        name if !name.is_empty() => format!("secret:{name}:{}", settings.key_secret),
        _ => if settings.internal_tls { "internal" } else { "acme" }.to_owned(),
    };
    let or = |text: String, otherwise: &str| if text.is_empty() { otherwise.to_owned() } else { text };
    let rule = |(scope, count): (&String, &u32)| {
        if *count == 0 { format!("all of {scope}") } else { format!("{count} of {scope}") }
    };
    let lines = [
        format!("Host:           {}", or(host.clone(), "none (disabled)")),
        format!("Certificate:    {tls}"),
        format!(
            "Copies:         {copies} (each image is kept on {})",
            output::rows::node_count(u64::from(*copies))
        ),
        format!("Cache:          {}", or(cached.join(", "), OFF)),
        format!("Tags kept:      {}", or(keep_tags.iter().map(rule).collect::<Vec<_>>().join(", "), "all")),
        format!("Untagged kept:  {}", Seconds(*keep_untagged_seconds)),
    ];
    match format {
        Format::Table => lines.iter().for_each(|line| output::line(line)),
        Format::Json => output::json(&json!({
            "host": host, "tls": tls, "copies": copies, "cache": cached, "keep_tags": keep_tags,
            "keep_untagged_seconds": keep_untagged_seconds,
        })),
    }
}
