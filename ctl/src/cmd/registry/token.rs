//! `ctl registry token`.

use std::time::Duration;

use container_spec::notation;
use proto::v1::{self, RegistryAccess};
use serde::Serialize;
use serde_json::json;

use super::Client;
use crate::error::CommandError;
use crate::output::{self, Format, Row, time};

/// Manage tokens: the passwords for `docker login`
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a token and print it; it cannot be shown again
    Create {
        /// Token name
        name: String,
        /// Repository, namespace, or * for all; may be repeated
        #[arg(long, required = true, value_name = "REPOSITORY", value_delimiter = ',')]
        repository: Vec<String>,
        /// What it allows: pull, push (and pull), or delete (and both)
        #[arg(long, value_name = "ACCESS", default_value = "pull", value_parser = access)]
        access: RegistryAccess,
        /// The user whom it acts for, and with whom it ends [default: you]
        #[arg(long, value_name = "USER")]
        user: Option<String>,
        /// How long it is valid, such as 90d [default: until it is revoked]
        #[arg(long, value_name = "DURATION", value_parser = notation::duration)]
        expires: Option<Duration>,
    },
    /// List tokens
    #[command(visible_alias = "list")]
    Ls,
    /// Revoke a token, on all nodes at once
    #[command(visible_aliases = ["remove", "revoke"])]
    Rm {
        /// Token name
        #[arg(value_name = "NAME")]
        token: String,
    },
}

fn access_name(access: RegistryAccess) -> &'static str {
    match access {
        RegistryAccess::Pull => "pull",
        RegistryAccess::Push => "push",
        RegistryAccess::Delete => "delete",
    }
}

fn access(text: &str) -> Result<RegistryAccess, &'static str> {
    let mut all = [RegistryAccess::Pull, RegistryAccess::Push, RegistryAccess::Delete].into_iter();
    all.find(|access| access_name(*access) == text).ok_or("expected pull, push or delete")
}

#[derive(Debug, Serialize)]
struct TokenRow {
    name: String,
    user: String,
    access: &'static str,
    repositories: Vec<String>,
    expires_at: Option<String>,
}

impl Row for TokenRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "USER", "ACCESS", "REPOSITORIES", "EXPIRES"]
    }

    fn cells(&self) -> Vec<String> {
        let expires = self.expires_at.as_deref().unwrap_or("never");
        [&self.name, &self.user, self.access, &self.repositories.join(","), expires].map(str::to_owned).into()
    }
}

pub(super) async fn run(client: &mut Client, format: Format, command: Command) -> Result<(), CommandError> {
    match command {
        Command::Create { name, repository, access, user, expires } => {
            let end = |valid: Duration| time::now_ms().saturating_add(valid.as_secs().saturating_mul(1000));
            let request = v1::RegistryToken {
                name: name.clone(),
                user: user.unwrap_or_default(),
                repositories: repository,
                access: access.into(),
                expires_at_ms: expires.map_or(0, end),
            };
            let token = client.create_registry_token(request).await?.into_inner().secret;
            output::result(format, &token, &json!({ "name": name, "token": token }));
        }
        Command::Ls => {
            let listed =
                client.list_registry_tokens(v1::ListRegistryTokensRequest {}).await?.into_inner().tokens;
            let row = |token: v1::RegistryToken| TokenRow {
                access: access_name(token.access()),
                expires_at: (token.expires_at_ms != 0).then(|| time::rfc3339(token.expires_at_ms)),
                name: token.name,
                user: token.user,
                repositories: token.repositories,
            };
            output::list(format, &listed.into_iter().map(row).collect::<Vec<_>>());
        }
        Command::Rm { token } => {
            client.revoke_registry_token(v1::RevokeRegistryTokenRequest { name: token.clone() }).await?;
            output::result(format, &token, &json!({ "name": token }));
        }
    }
    Ok(())
}
