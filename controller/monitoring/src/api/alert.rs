//! The service Alerts: what fires, who is told, and what is silenced.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_api::finding;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_consensus::store::ProposeError;
use controller_core::finding::CHECKS;
use controller_core::object::alert::{AlertChange, Receiver, ReceiverKind, Severity, Silence};
use controller_core::{ADMIN, Command, Refusal, SpecError};
use proto::v1::alerts_server::Alerts;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::Context;
use crate::alerts::{self, Endpoint};

const MAX_NAME_BYTES: usize = 63;
const MAX_STACKS: usize = 64;
const MAX_TEXT_BYTES: usize = 1024;
const MAX_DELAY_SECONDS: u32 = 3600;
const MAX_SILENCE_SECONDS: u64 = 366 * 24 * 3600;
const MAX_INTERVAL_SECONDS: u32 = 24 * 3600;
const DEFAULT_INTERVAL_SECONDS: u32 = 60;

impl Context {
    async fn change(&self, caller: &Caller, change: AlertChange) -> Result<(), ApiError> {
        match self.store.propose_as(caller, Command::ChangeAlerts { change, at: clock() }).await {
            Ok(_) => Ok(()),
            // Not a field of a service's specification, as it would be reported.
            Err(ProposeError::Refused(Refusal::Invalid(field))) => Err(ApiError::Field(field)),
            Err(error) => Err(error.into()),
        }
    }

    fn receiver(&self, request: v1::SetReceiverRequest) -> Result<Receiver, ApiError> {
        let wire = request.receiver.unwrap_or_default();
        check_name(&wire.name)?;
        let Some(kind) = ReceiverKind::ALL.into_iter().find(|kind| kind.name() == wire.r#type) else {
            let known = ReceiverKind::ALL.map(ReceiverKind::name).join(", ");
            return Err(invalid("type", &format!("must be one of {known}")));
        };
        let interval_seconds = match (kind, wire.interval_seconds) {
            (ReceiverKind::Heartbeat, 0) => DEFAULT_INTERVAL_SECONDS,
            (ReceiverKind::Heartbeat, seconds @ ..=MAX_INTERVAL_SECONDS) | (_, seconds @ 0) => seconds,
            _ => return Err(invalid("interval", "only a heartbeat has one, of at most a day")),
        };
        if wire.stacks.len() > MAX_STACKS || kind == ReceiverKind::Heartbeat && !wire.stacks.is_empty() {
            return Err(invalid(
                "stack",
                &format!("a receiver can have at most {MAX_STACKS}, and a heartbeat none"),
            ));
        }
        if !wire.stacks.iter().all(|stack| stack == "*" || is_name(stack.strip_suffix('*').unwrap_or(stack)))
        {
            return Err(invalid(
                "stack",
                "must be the name of one stack, or its beginning followed by \"*\"",
            ));
        }
        check_line("cluster_name", &wire.cluster_name, MAX_NAME_BYTES)?;
        let is_critical = wire.min_severity() == v1::Severity::Critical;
        let endpoint = Endpoint::new(
            kind,
            &request.url,
            request.headers.into_iter().collect(),
            wire.template,
            request.mail,
        )?;
        Ok(Receiver {
            kind,
            host: endpoint.host(),
            endpoint: endpoint.seal(&self.ca, &wire.name)?,
            min_severity: if is_critical { Severity::Critical } else { Severity::Warning },
            interval_seconds,
            name: wire.name,
            stacks: wire.stacks,
            cluster_name: wire.cluster_name,
        })
    }
}

#[tonic::async_trait]
impl Alerts for Context {
    async fn list_alerts(&self, _: Request<v1::ListAlertsRequest>) -> Reply<v1::ListAlertsResponse> {
        let state = self.store.state();
        let alerting = state.alerting();
        let now = clock();
        let errors = self.receiver_errors.lock().clone();
        let receivers =
            alerting.receivers.values().map(|one| receiver_to_wire(one, errors.get(&one.name).cloned()));
        let silences = alerting.silences.iter().filter(|(_, silence)| now < silence.until);
        Ok(Response::new(v1::ListAlertsResponse {
            alerts: alerting.firing().map(|alert| finding::to_wire(&state, alert.finding.clone())).collect(),
            receivers: receivers.collect(),
            silences: silences.map(|(id, silence)| silence_to_wire(*id, silence.clone())).collect(),
            delay_seconds: alerting.delay().as_secs().try_into().unwrap_or(u32::MAX),
            now_ms: now.0,
            supports_stacks: true,
        }))
    }

    async fn set_receiver(&self, request: Request<v1::SetReceiverRequest>) -> Reply<v1::SetReceiverResponse> {
        let caller = Caller::of(request.extensions())?;
        self.change(&caller, AlertChange::SetReceiver(self.receiver(request.into_inner())?)).await?;
        Ok(Response::new(v1::SetReceiverResponse {}))
    }

    async fn remove_receiver(
        &self,
        request: Request<v1::RemoveReceiverRequest>,
    ) -> Reply<v1::RemoveReceiverResponse> {
        let caller = Caller::of(request.extensions())?;
        check_name(&request.get_ref().name)?;
        self.change(&caller, AlertChange::RemoveReceiver(request.into_inner().name)).await?;
        Ok(Response::new(v1::RemoveReceiverResponse {}))
    }

    async fn test_receivers(
        &self,
        request: Request<v1::TestReceiversRequest>,
    ) -> Reply<v1::TestReceiversResponse> {
        let names = request.into_inner().names;
        let state = self.store.state();
        let known = &state.alerting().receivers;
        if let Some(name) = names.iter().find(|name| !known.contains_key(*name)) {
            return Err(ApiError::not_found("receiver", name).into());
        }
        if known.is_empty() {
            let why =
                "there is no receiver of alerts; add one: ctl alert receiver add NAME --type TYPE --url URL";
            return Err(ApiError::Precondition(why.to_owned()).into());
        }
        let mut tests = Vec::new();
        for receiver in known.values().filter(|one| names.is_empty() || names.contains(&one.name)) {
            tests.push(async move { receiver_to_wire(receiver, alerts::test(self, receiver).await.err()) });
        }
        Ok(Response::new(v1::TestReceiversResponse { receivers: futures::future::join_all(tests).await }))
    }

    async fn create_silence(
        &self,
        request: Request<v1::CreateSilenceRequest>,
    ) -> Reply<v1::CreateSilenceResponse> {
        let caller = Caller::of(request.extensions())?;
        let v1::CreateSilenceRequest { check, object, duration_seconds, comment, stack } =
            request.into_inner();
        if !check.is_empty() && !CHECKS.contains(&check.as_str()) {
            return Err(invalid("check", &format!("must be one of {}", CHECKS.join(", "))).into());
        }
        if !(1..=MAX_SILENCE_SECONDS).contains(&duration_seconds) {
            return Err(invalid("duration", "must be between a second and a year").into());
        }
        check_line("object", &object, MAX_TEXT_BYTES)?;
        check_line("comment", &comment, MAX_TEXT_BYTES)?;
        if !stack.is_empty() && !is_name(&stack) {
            return Err(invalid("stack", "must be the name of one stack, without \"*\"").into());
        }
        let user = caller.user(&self.store.state()).map_or(ADMIN, |user| &user.name).to_owned();
        let until = clock().plus(Duration::from_secs(duration_seconds));
        let silence = Silence { check, object, stack, until, comment, user };
        self.change(&caller, AlertChange::Silence(silence.clone())).await?;
        let state = self.store.state();
        let stored = state.alerting().silences.iter().rfind(|(_, stored)| **stored == silence);
        let silence = silence_to_wire(stored.map_or(0, |(id, _)| *id), silence);
        Ok(Response::new(v1::CreateSilenceResponse { silence: Some(silence) }))
    }

    async fn remove_silence(
        &self,
        request: Request<v1::RemoveSilenceRequest>,
    ) -> Reply<v1::RemoveSilenceResponse> {
        self.change(&Caller::of(request.extensions())?, AlertChange::Unsilence(request.get_ref().id)).await?;
        Ok(Response::new(v1::RemoveSilenceResponse {}))
    }

    async fn set_alert_delay(
        &self,
        request: Request<v1::SetAlertDelayRequest>,
    ) -> Reply<v1::SetAlertDelayResponse> {
        let seconds = request.get_ref().seconds;
        if !(1..=MAX_DELAY_SECONDS).contains(&seconds) {
            return Err(invalid("delay", "must be between a second and an hour").into());
        }
        self.change(&Caller::of(request.extensions())?, AlertChange::SetDelay(seconds)).await?;
        Ok(Response::new(v1::SetAlertDelayResponse {}))
    }
}

fn invalid(field: &str, rule: &str) -> ApiError {
    ApiError::Field(SpecError { field: field.to_owned(), rule: rule.to_owned() })
}

fn check_line(field: &str, text: &str, max_bytes: usize) -> Result<(), ApiError> {
    if text.len() > max_bytes || text.contains(char::is_control) {
        return Err(invalid(field, &format!("must be one line of at most {max_bytes} bytes")));
    }
    Ok(())
}

fn is_name(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    name.len() <= MAX_NAME_BYTES && name.starts_with(char::is_alphanumeric) && name.chars().all(is_allowed)
}

fn check_name(name: &str) -> Result<(), ApiError> {
    if is_name(name) {
        return Ok(());
    }
    Err(invalid("name", &format!("must be 1 to {MAX_NAME_BYTES} letters, digits, \"-\", \"_\" or \".\"")))
}

fn receiver_to_wire(receiver: &Receiver, error: Option<String>) -> v1::Receiver {
    v1::Receiver {
        name: receiver.name.clone(),
        r#type: receiver.kind.name().to_owned(),
        // It may hold a key.
        template: String::new(),
        min_severity: finding::severity_to_wire(receiver.min_severity).into(),
        interval_seconds: receiver.interval_seconds,
        host: receiver.host.clone(),
        error: error.unwrap_or_default(),
        stacks: receiver.stacks.clone(),
        cluster_name: receiver.cluster_name.clone(),
    }
}

fn silence_to_wire(id: u64, silence: Silence) -> v1::Silence {
    let Silence { check, object, stack, until, comment, user } = silence;
    v1::Silence { id, check, object, until_ms: until.0, comment, user, stack }
}
