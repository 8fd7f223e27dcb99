//! Removes distributed images from the nodes, for `ctl image rm --cluster`.

use std::time::Duration;

use ctl_client::ship::{self, Withdrawn};

use crate::error::CommandError;
use crate::global::Global;

pub(super) async fn withdraw(
    global: &Global,
    image: &str,
    force: bool,
    timeout: Duration,
) -> Result<Withdrawn, CommandError> {
    ship::withdraw(&global.into(), image, force, timeout).await
}
