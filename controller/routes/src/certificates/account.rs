//! The cluster's account at an ACME directory: creates it, updates its contact, and notices when it is lost.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use controller_ca::{Ca, CaError};
use controller_core::Sealed;
use controller_core::object::routing::{AcmeAccount, ExternalAccount};
use controller_core::routes::certificates::account::Registration;
use instant_acme::{Account, ExternalAccountKey, NewAccount};
use serde_json::Value;

use super::error::one_line;
use super::http::Https;
use super::{Error, Vault};

/// The purpose under which an account's credentials are encrypted.
const CREDENTIALS: &str = "ACME account";
/// The purpose under which the key of an external account is encrypted.
const BINDING: &str = "ACME external account";
/// The longest key of an external account, in characters.
const MAX_KEY: usize = 1024;

/// The URL of an account.
pub(crate) fn account_url(ca: &Ca, account: &AcmeAccount) -> Option<String> {
    let credentials: Value = serde_json::from_slice(&ca.unseal(CREDENTIALS, &account.credentials.0)?).ok()?;
    credentials["id"].as_str().map(one_line)
}

/// Encrypts the key of an external account; `None` if it is not in base64.
pub(crate) fn seal_binding(ca: &Ca, key: &str) -> Result<Option<Sealed>, CaError> {
    decode(key).map(|key| Ok(Sealed(ca.seal(BINDING, &key)?.into()))).transpose()
}

/// Operators hand out keys in both alphabets of base64, with and without padding.
fn decode(key: &str) -> Option<Vec<u8>> {
    let key = key.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
    URL_SAFE_NO_PAD.decode(&key).ok().filter(|_| (1..=MAX_KEY).contains(&key.len()))
}

/// The account with these stored credentials. Fetches the directory.
pub(super) async fn open(ca: &Ca, https: &Https, stored: &AcmeAccount) -> Result<Account, Error> {
    let json = ca.unseal(CREDENTIALS, &stored.credentials.0);
    let credentials = json.and_then(|json| serde_json::from_slice(&json).ok());
    let credentials = credentials.ok_or_else(|| Error::AccountLost(stored.credentials.clone()))?;
    Ok(Account::builder_with_http(Box::new(https.clone())).from_credentials(credentials).await?)
}

/// Sets the account's contact. The answer also tells whether the directory still accepts the account.
pub(super) async fn set_contact(
    ca: &Ca,
    https: &Https,
    stored: &AcmeAccount,
    email: &str,
) -> Result<(), Error> {
    let account = open(ca, https, stored).await?;
    let contact = contact(email);
    match account.update_contacts(contact.as_deref().as_slice()).await.map_err(Error::from) {
        Err(error) if error.is_about_account() => Err(Error::AccountLost(stored.credentials.clone())),
        other => other,
    }
}

fn contact(email: &str) -> Option<String> {
    (!email.is_empty()).then(|| format!("mailto:{email}"))
}

/// Creates or updates the account, and stores it or the failure.
pub(super) async fn register(vault: Vault, registration: Registration) {
    let Err(error) = Box::pin(try_register(&vault, &registration)).await else { return };
    let fault = error.fault();
    let error = one_line(&format!("cannot register the ACME account: {error}"));
    tracing::warn!(error, "an ACME request failed");
    vault.record_failure(|routing, now| registration.failed(routing, &fault, error, now)).await;
}

async fn try_register(vault: &Vault, registration: &Registration) -> Result<(), Error> {
    let https = Https::new(&registration.settings.acme_ca)?;
    let credentials = match &registration.existing {
        Some(stored) => {
            set_contact(&vault.ca, &https, stored, &registration.settings.acme_email).await?;
            stored.credentials.clone()
        }
        None => create(vault, https, registration).await?,
    };
    vault.decide(|_, now| Ok(registration.registered(credentials, now))).await
}

async fn create(vault: &Vault, https: Https, registration: &Registration) -> Result<Sealed, Error> {
    let settings = &registration.settings;
    // First by itself, so that a wrong URL or an outage uses up none of the limit on new accounts.
    let directory: Value = https.get(&settings.acme_directory).await?;
    if !directory["newAccount"].is_string() {
        return Err(Error::Other(format!("{} is not an ACME directory", settings.acme_directory)));
    }
    if directory["meta"]["externalAccountRequired"] == true && settings.acme_binding.is_none() {
        let text = "the directory requires external account binding; get the credentials from its operator, and set \
                    them with ctl cluster update --acme-eab-key-id ID --acme-eab-key-file FILE";
        return Err(Error::Other(text.into()));
    }
    let open_binding = |ExternalAccount { key_id, key }: &ExternalAccount| {
        let key = vault.ca.unseal(BINDING, &key.0).map(|key| ExternalAccountKey::new(key_id.clone(), &key));
        key.ok_or_else(|| Error::Other("cannot decrypt the key of the external account".into()))
    };
    let binding = settings.acme_binding.as_ref().map(open_binding).transpose()?;
    vault.decide(|routing, now| Ok(registration.creating(routing, now))).await?;
    let contact = contact(&settings.acme_email);
    let contact = contact.as_deref();
    // Whoever names a directory accepts its terms.
    let new = NewAccount {
        contact: contact.as_slice(),
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let builder = Account::builder_with_http(Box::new(https));
    let (account, credentials) =
        builder.create(&new, settings.acme_directory.clone(), binding.as_ref()).await?;
    tracing::info!(account = account.id(), "created an ACME account");
    let json = serde_json::to_vec(&credentials).map_err(|error| Error::Answer(error.to_string()))?;
    Ok(Sealed(vault.ca.seal(CREDENTIALS, &json)?.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_an_external_account_is_read_in_either_alphabet() {
        for key in ["-__-AQ", "+//+AQ==\n"] {
            assert_eq!(decode(key), Some(vec![0xfb, 0xff, 0xfe, 1]), "{key}");
        }
        for key in ["", "=", "two words", &"A".repeat(2000)] {
            assert_eq!(decode(key), None, "{key}");
        }
    }
}
