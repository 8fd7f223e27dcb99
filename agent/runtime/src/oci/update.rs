//! Changing the resources of a container that runs.

use oci_spec::runtime::LinuxResources;

use super::record::Status;
use super::{OciError, Runtime};
use crate::cgroup::Layout;
use crate::execute::Timings;
use crate::execute::host::Host;
use crate::plan::resources;
use crate::plan::step::HostStep;

impl Runtime {
    /// Sets what `asked` mentions; what it does not stays as it is. Device rules stay too.
    pub fn update(&self, id: &str, asked: &LinuxResources) -> Result<(), OciError> {
        let record = self.load(id)?;
        let status = self.status_of(&record)?;
        if matches!(status, Status::Stopped | Status::Creating) {
            return Err(OciError::State { id: id.to_owned(), status, verb: "update" });
        }
        let mut steps = resources::plan(asked, Layout::detect()?.is_v1())?;
        steps.retain(|step| !matches!(step, HostStep::LimitDevices(_)));
        let cgroup = record.cgroup()?;
        let directory = self.directory(id);
        let mut host = Host::new(&cgroup, &directory, 0, crate::process::users::with_maps);
        // Version 1 wants memory within memory and swap together, whichever is raised: what does not fit yet
        // is tried again behind the others.
        steps.retain(|step| host.run(std::slice::from_ref(step), &mut Timings::default()).is_err());
        Ok(host.run(&steps, &mut Timings::default())?)
    }
}
