//! Alerts by mail. A password goes only over TLS, and no error quotes the server, which could repeat it.

use std::time::Duration;

use controller_base::cause::root_cause;
use controller_core::SpecError;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, CertificateStore, Tls, TlsParameters};
use lettre::transport::smtp::{self, SMTP_PORT, SUBMISSION_PORT, SUBMISSIONS_PORT};
use lettre::{AsyncSmtpTransport, AsyncTransport as _, Tokio1Executor};
use percent_encoding::percent_decode_str;
use proto::v1;
use reqwest::Url;
use serde::{Deserialize, Serialize};

/// For the whole exchange. Servers pause on purpose before they greet.
const TIMEOUT: Duration = Duration::from_secs(20);
const MAX_RECIPIENTS: usize = 50;
const MAX_FIELD_BYTES: usize = 512;
const MAX_PASSWORD_BYTES: usize = 4096;
const MAX_CA_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encryption {
    Tls,
    StartTls,
    None,
}

/// A server, its login and the addresses; stored encrypted.
#[derive(Serialize, Deserialize)]
pub(super) struct Mail {
    host: String,
    port: u16,
    encryption: Encryption,
    ca_certificates: String,
    user: String,
    password: String,
    from: String,
    to: Vec<String>,
}

impl Mail {
    /// Checks what a user has given.
    pub(super) fn new(url: &Url, settings: v1::MailSettings) -> Result<Self, SpecError> {
        let v1::MailSettings { from, to, password, ca_certificates } = settings;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let is_server = !host.is_empty() && url.path().len() <= 1 && url.fragment().is_none();
        let (encryption, port) = match (url.scheme(), url.query()) {
            ("smtps", None) if is_server => (Encryption::Tls, SUBMISSIONS_PORT),
            ("smtp", None) if is_server => (Encryption::StartTls, SUBMISSION_PORT),
            ("smtp", Some("tls=none")) if is_server => (Encryption::None, SMTP_PORT),
            _ => return Err(bad_url()),
        };
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let user = decoded(url.username());
        let password =
            if password.is_empty() { decoded(url.password().unwrap_or_default()) } else { password };
        if user.is_empty() != password.is_empty() {
            return Err(invalid("url", "a login needs both a user, as in smtp://USER@HOST, and a password"));
        }
        if encryption == Encryption::None && !user.is_empty() {
            return Err(invalid("url", "a password is sent only over TLS; remove the login or tls=none"));
        }
        if password.len() > MAX_PASSWORD_BYTES || password.contains(char::is_control) {
            return Err(invalid(
                "password",
                &format!("must be one line of at most {MAX_PASSWORD_BYTES} bytes"),
            ));
        }
        if !(1..=MAX_RECIPIENTS).contains(&to.len()) {
            return Err(invalid(
                "to",
                &format!("a receiver of type mail needs 1 to {MAX_RECIPIENTS} addresses"),
            ));
        }
        let mail = Self {
            host,
            port: url.port().unwrap_or(port),
            encryption,
            ca_certificates,
            user,
            password,
            from,
            to,
        };
        let pem = &mail.ca_certificates;
        if !pem.is_empty()
            && (pem.len() > MAX_CA_BYTES || !pem.contains("BEGIN CERTIFICATE") || mail.tls().is_err())
        {
            return Err(invalid(
                "ca_certificates",
                &format!("must be PEM certificates, at most {MAX_CA_BYTES} bytes"),
            ));
        }
        mail.message("", String::new())?;
        Ok(mail)
    }

    fn message(&self, subject: &str, body: String) -> Result<lettre::Message, SpecError> {
        let mut message = lettre::Message::builder()
            .from(mailbox("from", &self.from)?)
            .message_id(None)
            .subject(subject.replace(char::is_control, " "))
            .header(ContentType::TEXT_PLAIN);
        for address in &self.to {
            message = message.to(mailbox("to", address)?);
        }
        message.body(body).map_err(|error| invalid("mail", &error.to_string()))
    }

    fn tls(&self) -> Result<TlsParameters, smtp::Error> {
        let tls = TlsParameters::builder(self.host.clone());
        if self.ca_certificates.is_empty() {
            return tls.build();
        }
        let roots = Certificate::from_pem(self.ca_certificates.as_bytes())?;
        tls.certificate_store(CertificateStore::None).add_root_certificate(roots).build()
    }

    pub(super) async fn send(&self, subject: &str, body: String) -> Result<(), String> {
        let message = self.message(subject, body).map_err(|error| error.rule)?;
        let tls = match self.encryption {
            Encryption::Tls => self.tls().map(Tls::Wrapper),
            Encryption::StartTls => self.tls().map(Tls::Required),
            Encryption::None => Ok(Tls::None),
        };
        let mut server = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(&self.host)
            .port(self.port)
            .tls(tls.map_err(|error| describe(&error))?);
        if !self.user.is_empty() {
            server = server.credentials(Credentials::new(self.user.clone(), self.password.clone()));
        }
        match tokio::time::timeout(TIMEOUT, server.build::<Tokio1Executor>().send(message)).await {
            Ok(sent) => sent.map(drop).map_err(|error| describe(&error)),
            Err(_) => Err(format!(
                "no answer within {} s; a port with TLS from the start needs smtps://",
                TIMEOUT.as_secs()
            )),
        }
    }
}

fn describe(error: &smtp::Error) -> String {
    match error.status().map(u16::from) {
        Some(code @ (530 | 534 | 535)) => format!("it answered {code}; check the user and the password"),
        Some(code @ (550 | 551 | 553 | 554)) => {
            format!("it answered {code}; check the sender and the recipients")
        }
        Some(code) => format!("it answered {code}"),
        None if error.is_response() => "its answer is not SMTP; check the port".to_owned(),
        None => root_cause(error),
    }
}

fn mailbox(field: &str, text: &str) -> Result<Mailbox, SpecError> {
    let line = Some(text).filter(|text| text.len() <= MAX_FIELD_BYTES && !text.contains(char::is_control));
    line.and_then(|text| text.trim().parse().ok()).ok_or_else(|| {
        invalid(field, "must be one address, such as ops@example.com or Ops <ops@example.com>")
    })
}

pub(super) fn bad_url() -> SpecError {
    invalid(
        "url",
        "must be smtp://[USER@]HOST[:PORT] for STARTTLS, smtps://... for TLS, or smtp://HOST?tls=none",
    )
}

fn invalid(field: &str, rule: &str) -> SpecError {
    SpecError { field: field.to_owned(), rule: rule.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mail(url: &str, to: &str) -> Result<Mail, SpecError> {
        let settings =
            v1::MailSettings { from: "Ops <a@a.test>".into(), to: vec![to.into()], ..Default::default() };
        Mail::new(&url.parse().unwrap(), settings)
    }

    #[test]
    fn a_url_gives_port_and_login_and_never_a_login_in_plain() {
        let found = mail("smtps://me@a.test:p%2Fw@[::1]", "b@a.test").unwrap();
        assert_eq!(
            (&*found.host, found.port, &*found.user, &*found.password),
            ("::1", 465, "me@a.test", "p/w")
        );
        for url in [
            "smtp://u:p@a.test?tls=none",
            "smtp://u@a.test",
            "smtp://a.test?tls=no",
            "https://a.test",
            "smtp://u:1/2@a.test",
        ] {
            assert_eq!(mail(url, "b@a.test").err().unwrap().field, "url", "{url}");
        }
    }

    #[test]
    fn no_text_becomes_a_header() {
        for to in ["b@a.test\r\nBcc: c@a.test", "\"b\r\nBcc: c\" <b@a.test>", "b@a.test, c@a.test", ""] {
            assert_eq!(mail("smtp://a.test", to).err().unwrap().field, "to", "{to}");
        }
        let message = mail("smtp://a.test", "b@a.test").unwrap().message("x\r\nBcc: c@a.test", String::new());
        let text = String::from_utf8(message.unwrap().formatted()).unwrap();
        assert!(text.contains("Subject: x  Bcc: c@a.test\r\n"), "{text}");
    }
}
