//! Silences, and testing a receiver.

use maud::html;
use proto::v1;
use proto::v1::alerts_client::AlertsClient;
use tonic::Status;

use super::{APPLY_TIMEOUT, Plan, Step};
use crate::ui::list;
use crate::view::View;
use crate::{Result, format};

const HOURS: [(u64, &str); 5] =
    [(1, "1 hour"), (4, "4 hours"), (12, "12 hours"), (24, "1 day"), (168, "1 week")];
const MAX_FINDINGS: usize = 10;

fn alerts(check: &str, object: &str, stack: &str) -> String {
    let which = if check.is_empty() { "all alerts".to_owned() } else { format!("the alert “{check}”") };
    match (object, stack) {
        ("", "") => format!("{which} of the whole cluster"),
        ("", _) => format!("{which} of stack {stack}"),
        (_, "") => format!("{which} of {object}"),
        _ => format!("{which} of {object} in stack {stack}"),
    }
}

pub(super) async fn silence(view: &View, plan: &mut Plan) -> Result<Step> {
    let [check, object, stack, comment] =
        ["check", "name", "stack", "comment"].map(|key| view.url.get(key).trim());
    let (hours, length) =
        HOURS.into_iter().find(|it| Some(it.0) == view.url.number("value")).unwrap_or(HOURS[0]);
    plan.input = html! {
        label { "Reason" input name="comment" maxlength="200" autocomplete="off"; }
        label { "Object" input name="name" value=(object) placeholder="All; or a name, which may end with *" maxlength="200"; }
        label {
            "For"
            select name="value" { @for (value, label) in HOURS { (list::option(&value.to_string(), label, &hours.to_string())) } }
        }
    };
    let is_covered = |it: &&v1::Finding| {
        it.severity() > v1::Severity::Info
            && ["", &it.stack].contains(&stack)
            && ["", &it.check].contains(&check)
            && (["", &it.object].contains(&object)
                || object.strip_suffix('*').is_some_and(|start| it.object.starts_with(start)))
    };
    let covered = Vec::from_iter(view.findings().iter().filter(is_covered));
    plan.summary = format!(
        "Silences {} for {length}. That covers {} now.",
        alerts(check, object, stack),
        format::count(covered.len(), "problem")
    );
    plan.details = html! { @for it in covered.iter().take(MAX_FINDINGS) { p.muted { (format::truncate(&it.summary, 200)) } } };
    let duration = format!("{hours}h");
    let flags = [
        ["--stack", stack],
        ["--check", check],
        ["--object", object],
        ["--for", &duration],
        ["--comment", comment],
    ];
    let flags = flags.into_iter().filter(|[_, value]| !value.is_empty()).flatten();
    plan.command = view.ctl(&Vec::from_iter(["alert", "silence"].into_iter().chain(flags)));
    let request = v1::CreateSilenceRequest {
        check: check.to_owned(),
        object: object.to_owned(),
        duration_seconds: hours * 3600,
        comment: comment.to_owned(),
        stack: stack.to_owned(),
    };
    let mut client = AlertsClient::new(view.cluster.clone());
    if !stack.is_empty() && !client.list_alerts(v1::ListAlertsRequest {}).await?.get_ref().supports_stacks {
        return Err(Status::failed_precondition(
            "the controllers are too old to silence one stack; upgrade them first",
        ));
    }
    Ok(Step::call(async move { client.create_silence(request).await }))
}

pub(super) async fn unsilence(view: &View, plan: &mut Plan) -> Result<Step> {
    let mut client = AlertsClient::new(view.cluster.clone());
    let silences = client.list_alerts(v1::ListAlertsRequest {}).await?.into_inner().silences;
    let silence = silences.into_iter().find(|silence| Some(silence.id) == view.url.number("name"));
    let v1::Silence { id, check, object, stack, .. } =
        silence.ok_or_else(|| Status::not_found("this silence has already ended"))?;
    plan.summary =
        format!("Receivers get {} again, unless another silence applies.", alerts(&check, &object, &stack));
    plan.command = view.ctl(&["alert", "unsilence", &id.to_string()]);
    plan.subject = Some(object);
    Ok(Step::call(async move { client.remove_silence(v1::RemoveSilenceRequest { id }).await }))
}

pub(super) async fn test_receiver(view: &View, plan: &mut Plan) -> Result<Step> {
    let name = view.url.get("name");
    plan.summary = "Sends a test message to this receiver.".to_owned();
    plan.command = view.ctl(&["alert", "test", name]);
    let request = v1::TestReceiversRequest { names: vec![name.to_owned()] };
    let mut client = AlertsClient::new(view.cluster.clone().with_timeout(APPLY_TIMEOUT));
    Ok(Step::call(async move {
        let tested = client.test_receivers(request).await?.into_inner().receivers;
        let failed = tested.iter().find(|receiver| !receiver.error.is_empty());
        failed.map_or(Ok(()), |it| {
            Err(Status::failed_precondition(format!("the message was not delivered: {}", it.error)))
        })
    }))
}
