//! The rules of every call, as its `.proto` file states them. `rules.proto` explains the values.

pub use crate::v1::Daemon;
pub use crate::v1::rules::{Callers, Consistency, Object, Role};

/// All calls, sorted by path.
pub static RPCS: &[Rpc] = include!(concat!(env!("OUT_DIR"), "/rules.rs"));

/// One call and its rules.
#[derive(Debug)]
pub struct Rpc {
    /// As in the HTTP request: `/roadstead.v1.Control/ListNodes`.
    pub path: &'static str,
    /// The daemons that have a handler for it.
    pub served_by: &'static [Daemon],
    /// Who may make it.
    pub callers: &'static [Callers],
    /// The lowest role that may make it, if users may.
    pub role: Option<Role>,
    /// Which controller answers it.
    pub consistency: Consistency,
    /// The kind of object that it reads or changes.
    pub object: Object,
    /// Whether the caller's certificate may be of the previous root, or expired.
    pub accepts_old_certificate: bool,
}

impl Rpc {
    /// The call with exactly this path.
    pub fn find(path: &str) -> Option<&'static Self> {
        RPCS.binary_search_by_key(&path, |rpc| rpc.path).ok().map(|index| &RPCS[index])
    }

    /// The service with its package: `roadstead.v1.Control`.
    pub fn service(&self) -> &'static str {
        self.path.split('/').nth(1).unwrap_or_default()
    }

    /// The method: `ListNodes`.
    pub fn method(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    /// Whether these are among its callers.
    pub fn admits(&self, callers: Callers) -> bool {
        self.callers.contains(&callers)
    }

    /// Whether controllers forward it to a node.
    pub fn is_forwarded_to_node(&self) -> bool {
        self.served_by == [Daemon::Agent] && self.admits(Callers::Users)
    }

    /// Whether this daemon answers or forwards it.
    pub fn is_offered_by(&self, daemon: Daemon) -> bool {
        self.served_by.contains(&daemon) || self.is_forwarded_to_node()
    }

    /// Whether a user's call changes nothing, so that a client can repeat it when the connection breaks.
    pub fn is_read_only(&self) -> bool {
        match self.consistency {
            Consistency::Linearizable | Consistency::PreferLeader | Consistency::LeaderView => {
                self.role.is_some()
            }
            Consistency::Local => self.role == Some(Role::Viewer),
            Consistency::Leader | Consistency::Unspecified => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_is_found_by_its_exact_path_only() {
        for rpc in RPCS {
            let path = format!("/{}/{}", rpc.service(), rpc.method());
            assert_eq!(Rpc::find(&path).unwrap().path, rpc.path);
            for other in [format!("/{path}"), format!("{path}/"), path.to_lowercase()] {
                assert!(Rpc::find(&other).is_none(), "{other}");
            }
        }
    }

    #[test]
    fn only_calls_that_change_nothing_may_be_repeated() {
        let is_read_only = |call| Rpc::find(&format!("/roadstead.v1.{call}")).unwrap().is_read_only();
        assert!(
            ["Stacks/GetStack", "Control/WatchService", "ClusterStatus/GetCaller"]
                .into_iter()
                .all(is_read_only)
        );
        assert!(!["Stacks/ForgetStackVolume", "Users/RenewUser", "Exec/Start"].into_iter().any(is_read_only));
    }

    #[test]
    fn no_grant_leads_to_credentials_or_into_other_nodes() {
        for rpc in RPCS.iter().filter(|rpc| rpc.admits(Callers::GrantedNodes)) {
            assert!(!rpc.is_forwarded_to_node(), "{}", rpc.path);
            match rpc.object {
                Object::Service | Object::Network | Object::Secret | Object::Node => {}
                _ => assert!(rpc.is_read_only() && rpc.role == Some(Role::Viewer), "{}", rpc.path),
            }
        }
    }
}
