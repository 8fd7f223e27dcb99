//! Log targets that `RUST_LOG` may still call by the names they had as modules of the two daemons.

const ALIASES: &[(&str, &str)] = &[
    ("agent::api", "agent_api"),
    ("agent::fabric", "agent_overlay::fabric"),
    ("agent::publish", "agent_overlay::publish"),
    ("agent::membership", "agent_overlay::attach"),
    ("agent::floating", "agent_routes::floating"),
    ("agent::router", "agent_routes::router"),
    ("agent::identity", "agent_identity"),
    ("agent::server", "agent_identity::server"),
    ("agent::tls", "agent_identity::tls"),
    ("agent::peer", "agent_distribution::peer"),
    ("agent::registry", "agent_distribution::registry"),
    ("agent::session", "agent_session"),
    ("agent::swarm", "agent_membership"),
    ("agent::task", "agent_supervisor"),
    ("agent::usage", "agent_monitoring::usage"),
    ("agent::volume", "agent_cluster_volumes"),
    ("controller::alerts", "controller_monitoring::alerts"),
    ("controller::events", "controller_monitoring::events"),
    ("controller::usage", "controller_monitoring::usage"),
    ("controller::ca", "controller_ca"),
    ("controller::tls", "controller_ca::tls"),
    ("controller::node_client", "controller_ca::node_client"),
    ("controller::identity", "controller_ca::identity"),
    ("controller::certificates", "controller_routes::certificates"),
    ("controller::consensus", "controller_consensus"),
    ("controller::dispatch", "controller_dispatch"),
    ("controller::group", "controller_membership::group"),
    ("controller::leader", "controller_services::leader"),
    ("controller::steering", "controller_services::steering"),
    ("controller::stack", "controller_services::deploy"),
    ("controller::api", "controller_services::api"),
    ("controller::protection", "controller_volumes::protection"),
    ("controller::server", "controller_access"),
];

/// The filter, and each of its directives that uses an alias once more with the real target.
pub(crate) fn expand(filter: &str) -> String {
    let real = |directive: &str| {
        ALIASES
            .iter()
            .find_map(|(alias, target)| Some(format!(",{target}{}", directive.strip_prefix(alias)?)))
    };
    filter.to_owned() + &filter.split(',').filter_map(real).collect::<String>()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_former_module_name_selects_its_crate() {
        assert_eq!(
            super::expand("info,agent::session=debug"),
            "info,agent::session=debug,agent_session=debug"
        );
        assert_eq!(super::expand("agent=debug"), "agent=debug");
    }
}
