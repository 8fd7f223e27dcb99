//! The commands of `ctl user` that change a user's rights. Each changes only what it names, and prints the rights before
//! and after.

use container_spec::notation;
use ctl_client::view::user::rights;
use proto::v1::users_client::UsersClient;
use proto::v1::{Tenancy, TrustedClaims, UpdateUserRequest, User};

use crate::cmd::usage;
use crate::error::{CommandError, Kind};
use crate::output;

/// See the module.
#[derive(Debug, clap::Subcommand)]
pub enum Change {
    /// Change the role of a user; their stacks, services and rules stay
    Role {
        /// Allow the user to change and read the logs of only these services, instead of the earlier list
        #[arg(long = "service", value_name = "PATTERN")]
        services: Vec<String>,
        /// Lift the restriction to some stacks or services
        #[arg(long, conflicts_with = "services")]
        whole_cluster: bool,
        /// User name
        name: String,
        /// New role: viewer, operator or admin
        role: String,
    },
    /// Give stacks to a user, or take them away. The first one restricts a user of the whole cluster
    #[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
    Stacks {
        /// User name
        name: String,
        /// A stack's name, or a prefix followed by "*". STACK=viewer makes it read-only
        #[arg(long, value_name = "STACK[=ROLE]", group = "change")]
        add: Vec<String>,
        /// A name or prefix that the user has
        #[arg(long, value_name = "STACK", group = "change")]
        remove: Vec<String>,
    },
    /// Add, remove or replace the rules for what a user's services may use of hosts and of other teams
    Allow {
        /// User name
        name: String,
        /// Add these rules, and keep the others
        #[arg(long, requires = "rules")]
        add: bool,
        /// Remove these rules, and keep the others
        #[arg(long, requires = "rules", conflicts_with = "add")]
        remove: bool,
        /// Rules such as mount=/srv/data, capability=NET_ADMIN, network=proxy or privileged; a trailing "*" is a
        /// wildcard. node-label=KEY=VALUE restricts the user to nodes with that label; env lets a viewer see the values
        /// of environment variables. Without --add or --remove they replace all earlier rules
        #[arg(value_name = "RULE")]
        rules: Vec<String>,
    },
    /// Limit the memory, CPUs and tasks of a user's stacks together; 0 removes a limit
    #[command(group = clap::ArgGroup::new("limit").required(true).multiple(true))]
    Quota {
        /// User name
        name: String,
        /// The sum of all tasks' memory limits, such as 8g
        #[arg(long, value_name = "SIZE", value_parser = notation::size, group = "limit")]
        memory: Option<u64>,
        /// The sum of all tasks' CPU limits
        #[arg(long, value_name = "CPUS", value_parser = notation::cpus, group = "limit")]
        cpus: Option<u64>,
        /// The number of tasks
        #[arg(long, value_name = "COUNT", group = "limit")]
        tasks: Option<u64>,
    },
    /// Give a user's rights to the people or CI jobs whose ID token has all these claims
    Trust {
        /// User name
        name: String,
        /// The provider, as named in `ctl issuer add`
        #[arg(long, value_name = "NAME")]
        issuer: String,
        /// Stop trusting these claims, and end the logins that depend on them
        #[arg(long)]
        remove: bool,
        /// Such as groups=shop, email=*@example.com, or repository_id=4711 ref=refs/heads/main
        #[arg(required = true, value_name = "CLAIM=VALUE")]
        claims: Vec<String>,
    },
    /// Set the nodes whose Docker socket acts as a user in Swarm commands, replacing the previous list
    DockerSocket {
        /// User name
        name: String,
        /// Node names, or "*" for all nodes that no other user lists. With no nodes, the grant is revoked
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
    },
}

pub(super) async fn change(client: &mut UsersClient, change: Change) -> Result<(), CommandError> {
    let (Change::Role { name, .. }
    | Change::Stacks { name, .. }
    | Change::Allow { name, .. }
    | Change::Quota { name, .. }
    | Change::Trust { name, .. }
    | Change::DockerSocket { name, .. }) = &change;
    let before = super::find(client, name).await?;
    let mut wanted = before.clone();
    edit(&mut wanted, change)?;
    if before.tenancy.is_none() && wanted.tenancy != Some(Tenancy::default()) {
        return Err(CommandError::new(
            Kind::Environment,
            "the controllers are too old for stacks, quotas and single sign-on",
        )
        .hint("upgrade them first"));
    }
    let request = UpdateUserRequest {
        user: Some(wanted.clone()),
        expected: Some(before.clone()),
        ..UpdateUserRequest::default()
    };
    let response = client.update_user(request).await?.into_inner();
    output::note(&format!("before: {}", rights(&before)));
    output::note(&format!("after:  {}", rights(response.user.as_ref().unwrap_or(&wanted))));
    for token in response.revoked_tokens {
        output::note(&format!("revoked the registry token {token}, which allowed more than the new role"));
    }
    super::check_granted(&wanted.nodes, response.user)
}

fn edit(user: &mut User, change: Change) -> Result<(), CommandError> {
    let lacks = |what: &str| {
        CommandError::new(Kind::NotFound, format!("user {} has no {what}", user.name))
            .hint("see what it has:  ctl user ls")
    };
    let tenancy = user.tenancy.get_or_insert_default();
    match change {
        Change::Role { services, whole_cluster, role, .. } => {
            user.role = role;
            if whole_cluster || !services.is_empty() {
                user.services = services;
            }
            if whole_cluster {
                *tenancy = Tenancy { trusts: std::mem::take(&mut tenancy.trusts), ..Tenancy::default() };
            }
        }
        Change::Stacks { add, remove, .. } => {
            for stack in remove.iter().map(|stack| stack.split('=').next().unwrap_or_default()) {
                tenancy.stacks.remove(stack).ok_or_else(|| lacks(&format!("stack {stack}")))?;
            }
            add_stacks(tenancy, &user.role, &add)?;
            user.services.clear();
        }
        Change::Allow { add: true, rules, .. } => {
            user.allowed.retain(|rule| !rules.contains(rule));
            user.allowed.extend(rules);
        }
        Change::Allow { remove: true, rules, .. } => {
            if let Some(rule) = rules.iter().find(|rule| !user.allowed.contains(rule)) {
                return Err(lacks(&format!("rule {rule}")));
            }
            user.allowed.retain(|rule| !rules.contains(rule));
        }
        Change::Allow { rules, .. } => user.allowed = rules,
        Change::Quota { memory, cpus, tasks, .. } => {
            let quota = tenancy.quota.get_or_insert_default();
            quota.memory_bytes = memory.unwrap_or(quota.memory_bytes);
            quota.nano_cpus = cpus.unwrap_or(quota.nano_cpus);
            quota.tasks = tasks.unwrap_or(quota.tasks);
        }
        Change::Trust { issuer, remove, claims, .. } => {
            let trusted = trusted_claims(issuer, &claims)?;
            if remove && !tenancy.trusts.contains(&trusted) {
                return Err(lacks("trust in exactly these claims"));
            }
            tenancy.trusts.retain(|other| *other != trusted);
            tenancy.trusts.extend((!remove).then_some(trusted));
        }
        Change::DockerSocket { nodes, .. } => user.nodes = nodes,
    }
    Ok(())
}

/// A stack without a role of its own follows the user's, which is also the highest in any stack.
pub(super) fn add_stacks(
    tenancy: &mut Tenancy,
    user_role: &str,
    stacks: &[String],
) -> Result<(), CommandError> {
    for stack in stacks {
        if user_role == "viewer" && stack.ends_with("=operator") {
            return Err(usage(format!("{stack} is more than the user's role, viewer"))
                .hint("write the read-only stacks as STACK=viewer, and give the user the role operator"));
        }
        let (name, role) = stack.split_once('=').unwrap_or((stack, "operator"));
        tenancy.stacks.insert(name.to_owned(), role.to_owned());
    }
    tenancy.is_restricted = true;
    Ok(())
}

fn trusted_claims(issuer: String, claims: &[String]) -> Result<TrustedClaims, CommandError> {
    let mut trusted = TrustedClaims { issuer, ..TrustedClaims::default() };
    for claim in claims {
        let (name, value) =
            claim.split_once('=').ok_or_else(|| usage(format!("expected CLAIM=VALUE, not {claim:?}")))?;
        if trusted.claims.insert(name.to_owned(), value.to_owned()).is_some() {
            return Err(usage(format!("the claim {name} is given twice"))
                .hint("to accept either value, run the command once for each"));
        }
    }
    Ok(trusted)
}
