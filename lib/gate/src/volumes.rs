//! What the controllers may do to volumes, and what a node may start a task on, without a request of a user.

use std::time::Duration;

use crate::{Permit, Policy};

/// A volume that its tasks cannot do without, and whose node is down.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnreachableVolume {
    /// The volume's `max-loss`; `None` if it has `on-loss: wait`.
    pub max_loss: Option<Duration>,
    /// The node has confirmed that it kills the volume's containers when their lease ends.
    pub is_lease_confirmed: bool,
}

/// Why a volume does not fail over by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailoverObstacle {
    /// The volume has `on-loss: wait`.
    NotAskedFor,
    /// The old node may go on writing for ever.
    LeaseNotConfirmed,
    /// The newest copy lacks more than `max-loss`.
    CopyTooOld,
}

/// Checks whether a volume's own options allow a failover to a copy that lacks the writes of the last `loss`.
///
/// # Errors
/// Why the volume waits for its node instead.
pub fn check_automatic_failover(volume: UnreachableVolume, loss: Duration) -> Result<(), FailoverObstacle> {
    let Some(max_loss) = volume.max_loss else { return Err(FailoverObstacle::NotAskedFor) };
    if !volume.is_lease_confirmed {
        return Err(FailoverObstacle::LeaseNotConfirmed);
    }
    if loss > max_loss {
        return Err(FailoverObstacle::CopyTooOld);
    }
    Ok(())
}

/// Volumes that fail over together, and whose node gets no more leases.
#[derive(Clone, Copy, Debug, Default)]
pub struct FencedVolumes<'a> {
    /// Those that have data.
    pub volumes: &'a [UnreachableVolume],
    /// A user gave `ctl volume failover`, which showed what the copy lacks.
    pub is_requested: bool,
    /// The copy lacks the writes of so long.
    pub loss: Duration,
    /// How long the leader has itself refused the leases.
    pub fenced_for: Duration,
    /// How long a lease that was given before may last.
    pub lease: Duration,
}

/// Permits making a copy the live data. That the old node is silent is not enough: its last lease must have ended.
#[must_use]
pub fn fail_over(fenced: FencedVolumes<'_>) -> Option<Permit> {
    if fenced.fenced_for < fenced.lease {
        return None;
    }
    if fenced.is_requested {
        return Some(Permit(crate::Reason::Command(crate::Command::FailOver)));
    }

    for volume in fenced.volumes {
        check_automatic_failover(*volume, fenced.loss).ok()?;
    }
    Some(Permit::for_policy(Policy::Failover))
}

/// A volume or host path that a task is about to mount.
#[derive(Clone, Copy, Debug, Default)]
pub struct WantedData {
    /// The cluster knows that a task has been prepared with it before.
    pub has_existed: bool,
    /// A file system was mounted there before, and is not now.
    pub has_lost_its_mount: bool,
}

/// Permits creating an empty volume or folder. What has existed is never new, however it went missing.
#[must_use]
pub fn create_empty(wanted: WantedData) -> Option<Permit> {
    if wanted.has_existed || wanted.has_lost_its_mount {
        return None;
    }
    Some(Permit::for_policy(Policy::FirstUse))
}

/// A volume whose node is down or has reported an error.
#[derive(Clone, Copy, Debug, Default)]
pub struct FailedVolume {
    /// The scheduler chose the node, which never confirmed the volume. No container may use a volume before that.
    pub is_unconfirmed_claim: bool,
    /// A task that mounts the volume is still assigned to the node.
    pub has_tasks: bool,
}

/// Permits giving up a volume that never came to exist, so that the next task may create it on another node.
#[must_use]
pub fn abandon_claim(volume: FailedVolume) -> Option<Permit> {
    if !volume.is_unconfirmed_claim || volume.has_tasks {
        return None;
    }
    Some(Permit::for_policy(Policy::AbandonedClaim))
}

/// A volume that its node has looked for, and has reported as missing.
#[derive(Clone, Copy, Debug, Default)]
pub struct MissingVolume {
    /// The node's own commands, such as `docker volume rm`, can remove this volume.
    pub can_be_removed_on_node: bool,
    /// A service mounts it, with or without a task.
    pub is_mounted: bool,
    /// The node has confirmed the volume before, or the controllers cannot know whether it has.
    pub may_have_existed: bool,
}

/// Permits forgetting a missing volume. Without a permit the volume is lost, and its tasks wait.
#[must_use]
pub fn forget_missing(volume: MissingVolume) -> Option<Permit> {
    if !volume.can_be_removed_on_node {
        return None;
    }
    if !volume.is_mounted {
        return Some(Permit::for_policy(Policy::RemovedOnNode));
    }
    create_empty(WantedData { has_existed: volume.may_have_existed, has_lost_its_mount: false })
}

/// A volume of a stack that is a preview.
#[derive(Clone, Copy, Debug, Default)]
pub struct PreviewVolume {
    /// The preview was removed, and no other stack has taken its name.
    pub has_preview_ended: bool,
    /// The preview created the volume. One that was renamed, or has passed to another stack, is not its own.
    pub is_own: bool,
}

/// Permits deleting a preview's volume, without the trash.
#[must_use]
pub fn delete_with_preview(volume: PreviewVolume) -> Option<Permit> {
    if !volume.has_preview_ended || !volume.is_own {
        return None;
    }
    Some(Permit::for_policy(Policy::PreviewEnded))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Reason};

    const MINUTE: Duration = Duration::from_secs(60);
    const RESTORES: UnreachableVolume =
        UnreachableVolume { max_loss: Some(MINUTE), is_lease_confirmed: true };

    fn fenced(volumes: &[UnreachableVolume]) -> FencedVolumes<'_> {
        FencedVolumes { volumes, is_requested: false, loss: MINUTE, fenced_for: MINUTE, lease: MINUTE }
    }

    #[test]
    fn no_failover_happens_before_the_lease_has_ended_not_even_on_request() {
        for is_requested in [false, true] {
            let early = FencedVolumes { is_requested, fenced_for: MINUTE / 2, ..fenced(&[RESTORES]) };
            assert_eq!(fail_over(early), None);
        }
        assert_eq!(fail_over(fenced(&[RESTORES])).unwrap().reason(), Reason::Policy(Policy::Failover));
    }

    #[test]
    fn every_volume_of_a_group_must_allow_an_automatic_failover() {
        let waits = UnreachableVolume { max_loss: None, ..RESTORES };
        let has_no_lease = UnreachableVolume { is_lease_confirmed: false, ..RESTORES };
        let is_stricter = UnreachableVolume { max_loss: Some(MINUTE / 2), ..RESTORES };

        for other in [waits, has_no_lease, is_stricter] {
            let volumes = [RESTORES, other];
            assert_eq!(fail_over(fenced(&volumes)), None, "{other:?}");

            let requested = FencedVolumes { is_requested: true, ..fenced(&volumes) };
            assert_eq!(fail_over(requested).unwrap().reason(), Reason::Command(Command::FailOver));
        }
    }

    #[test]
    fn what_has_existed_is_never_created_again() {
        assert!(create_empty(WantedData::default()).is_some());
        assert_eq!(create_empty(WantedData { has_existed: true, ..WantedData::default() }), None);
        assert_eq!(create_empty(WantedData { has_lost_its_mount: true, ..WantedData::default() }), None);
    }

    #[test]
    fn a_missing_volume_that_a_service_has_used_is_not_forgotten() {
        let used = MissingVolume { can_be_removed_on_node: true, is_mounted: true, may_have_existed: true };
        assert_eq!(forget_missing(used), None);

        assert!(forget_missing(MissingVolume { is_mounted: false, ..used }).is_some());
        assert!(forget_missing(MissingVolume { may_have_existed: false, ..used }).is_some());
        assert_eq!(forget_missing(MissingVolume::default()), None);
    }

    #[test]
    fn only_a_claim_that_no_task_waits_on_is_abandoned() {
        assert!(abandon_claim(FailedVolume { is_unconfirmed_claim: true, has_tasks: false }).is_some());
        assert_eq!(abandon_claim(FailedVolume { is_unconfirmed_claim: true, has_tasks: true }), None);
        assert_eq!(abandon_claim(FailedVolume::default()), None);
    }

    #[test]
    fn a_preview_takes_only_its_own_volumes_along() {
        assert!(delete_with_preview(PreviewVolume { has_preview_ended: true, is_own: true }).is_some());
        assert_eq!(delete_with_preview(PreviewVolume { has_preview_ended: true, is_own: false }), None);
        assert_eq!(delete_with_preview(PreviewVolume { has_preview_ended: false, is_own: true }), None);
    }
}
