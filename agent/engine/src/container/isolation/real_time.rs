//! Budgets of processor time for processes of real-time priority, where cgroups have them: a container's own, and what
//! the cgroups above it must have to hand it down.

use agent_runtime::cgroup::Cgroup;
use container_spec::isolation::REAL_TIME_PERIOD as PERIOD;
use tokio::sync::{Mutex, MutexGuard};

use super::Resources;
use crate::EngineError;
use crate::blocking::blocking;

/// Room is made by one at a time, who holds it until the container has taken it.
static ROOM: Mutex<()> = Mutex::const_new(());

/// Runtime and period in microseconds, if asked for.
pub(super) fn budget(resources: &Resources) -> Option<(u64, u64)> {
    resources.cpu_rt_runtime.map(|runtime| (runtime, resources.cpu_rt_period.unwrap_or(PERIOD)))
}

/// Makes room for a container with these resources in the cgroup `path`. What is answered is held until its own
/// cgroup has the budget.
pub(crate) async fn make_room(
    resources: &Resources,
    path: &str,
) -> Result<Option<MutexGuard<'static, ()>>, EngineError> {
    let Some((runtime, period)) = budget(resources) else { return Ok(None) };
    let held = ROOM.lock().await;
    let path = path.to_owned();
    blocking(move || Ok(Cgroup::open(&path)?.make_room_for_real_time(runtime, period)?)).await?;
    Ok(Some(held))
}

/// What leads from one to the other.
pub(crate) fn change(before: &Resources, after: &Resources) -> Option<(u64, u64)> {
    (budget(before) != budget(after)).then(|| budget(after).unwrap_or((0, PERIOD)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(runtime: Option<u64>, period: Option<u64>) -> Resources {
        Resources { cpu_rt_runtime: runtime, cpu_rt_period: period, ..Resources::default() }
    }

    #[test]
    fn what_is_no_longer_asked_for_is_taken_back() {
        let some = asked(Some(5_000), Some(10_000));
        assert_eq!(change(&asked(None, None), &some), Some((5_000, 10_000)));
        assert_eq!(change(&some, &asked(None, None)), Some((0, PERIOD)));
        assert_eq!(change(&some, &some), None);
    }
}
