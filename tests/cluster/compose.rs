//! What works under Compose on one host works on several nodes.

mod first_start;
mod folders;
mod names;
mod one_host;
mod ports;
mod waits;

use itest::{programs, wait};

use crate::app::{App, TIMEOUT};

/// For `<<: *web`: a server whose page `/hostname` says who it is.
const WEB: &str = "x-web: &web {image: busybox, command: httpd -f -h /etc, init: true}\n";

impl App<'_> {
    /// Waits until a script in a task prints this.
    #[track_caller]
    fn sees(&self, task: &str, script: &str, expected: &str) {
        wait::until(&format!("{script} prints {expected}"), TIMEOUT, || {
            let said = programs::said(&programs::output(
                self.command(&format!("exec {task} timeout 10 sh -ec")).arg(script),
            ));
            if said.trim() == expected { Ok(()) } else { Err(said) }
        });
    }

    /// Deploys a file as this stack, and returns what `ctl` has said.
    #[track_caller]
    fn deploy_as(&self, stack: &str, file: &str) -> String {
        self.write(&format!("{stack}.yaml"), format!("{WEB}{file}"));
        self.said(&format!("deploy --yes -p {stack} -f {stack}.yaml"))
    }
}
