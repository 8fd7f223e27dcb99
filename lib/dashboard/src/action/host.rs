//! Actions on the containers, images and volumes of one host.

use maud::html;
use proto::v1;
use proto::v1::images_client::ImagesClient;
use proto::v1::node_control_client::NodeControlClient;
use proto::v1::volumes_client::VolumesClient;

use super::{APPLY_TIMEOUT, Plan, Step};
use crate::ui::list;
use crate::url::Url;
use crate::view::View;
use crate::{Result, Transport, shell};

fn agent(view: &View) -> Transport {
    view.agent(view.url.get("node")).with_timeout(APPLY_TIMEOUT)
}

/// Describes `ctl VERB CONTAINER`, and returns the container's ID.
async fn describe(view: &View, plan: &mut Plan, verb: &str, summary: &str) -> Result<String> {
    let node = view.url.get("node");
    let container = view.container(node, view.url.get("name")).await?.container.unwrap_or_default();
    plan.summary = summary.to_owned();
    plan.command = view.ctl_on(node, &[verb], &[&container.name]);
    plan.subject = Some(container.name);
    plan.basis.clone_from(&container.id);
    Ok(container.id)
}

pub(super) async fn open_terminal(view: &View, plan: &mut Plan) -> Result<Step> {
    describe(view, plan, "exec", "Runs a shell in the container, in a new tab. Closing the tab ends it.")
        .await?;
    let name = view.url.get("name");
    let shell = shell::shell(&view.url);
    plan.command = shell::command(view, name);
    plan.input = html! {
        label { "Shell" select name="value" { @for it in shell::SHELLS { (list::option(it, it, shell)) } } }
    };
    Ok(Step::Open(Url::object("terminal", name).with("node", view.url.get("node")).with("value", shell)))
}

pub(super) async fn start(view: &View, plan: &mut Plan) -> Result<Step> {
    let container =
        describe(view, plan, "start", "Starts the container, with the files that it had.").await?;
    let mut client = NodeControlClient::new(agent(view));
    Ok(Step::call(async move { client.start_container(v1::StartContainerRequest { container }).await }))
}

pub(super) async fn stop(view: &View, plan: &mut Plan) -> Result<Step> {
    let summary =
        "Sends the container its stop signal, and kills it if it still runs after its grace period.";
    let request = v1::StopContainerRequest {
        container: describe(view, plan, "stop", summary).await?,
        ..Default::default()
    };
    let mut client = NodeControlClient::new(agent(view));
    Ok(Step::call(async move { client.stop_container(request).await }))
}

pub(super) async fn restart(view: &View, plan: &mut Plan) -> Result<Step> {
    let container = describe(view, plan, "restart", "Stops the container and starts it again.").await?;
    let request = v1::RestartContainerRequest { container, ..Default::default() };
    let mut client = NodeControlClient::new(agent(view));
    Ok(Step::call(async move { client.restart_container(request).await }))
}

pub(super) async fn remove(view: &View, plan: &mut Plan) -> Result<Step> {
    let container =
        describe(view, plan, "rm", "Deletes the container with its files and its log. Volumes stay.").await?;
    plan.is_destructive = true;
    let request = v1::RemoveContainerRequest { container, ..Default::default() };
    let mut client = NodeControlClient::new(agent(view));
    Ok(Step::call(async move { client.remove_container(request).await }))
}

pub(super) async fn remove_image(view: &View, plan: &mut Plan) -> Result<Step> {
    let image = view.url.get("name").to_owned();
    let mut client = ImagesClient::new(agent(view));
    client.inspect_image(v1::InspectImageRequest { image: image.clone(), ..Default::default() }).await?;
    plan.summary = "Removes this name from the host, and the image too if it has no other.".to_owned();
    plan.command = view.ctl_on(view.url.get("node"), &["image", "rm"], &[&image]);
    plan.is_destructive = true;
    Ok(Step::call(async move { client.remove_image(v1::RemoveImageRequest { image, force: false }).await }))
}

pub(super) async fn remove_volume(view: &View, plan: &mut Plan) -> Result<Step> {
    let name = view.url.get("name").to_owned();
    let mut client = VolumesClient::new(agent(view));
    let volume = client.get_volume(v1::GetVolumeRequest { name: name.clone() }).await?.into_inner().volume;
    plan.basis = volume.unwrap_or_default().created_at_ms.to_string();
    plan.summary = "Deletes the volume and all data in it. This cannot be undone.".to_owned();
    plan.command = view.ctl_on(view.url.get("node"), &["volume", "rm"], &[&name]);
    plan.is_destructive = true;
    Ok(Step::call(async move { client.remove_volume(v1::RemoveVolumeRequest { now: false, name }).await }))
}
