//! The user whose rights a followed stack's runs have. It must be an operator, so an administrator's command makes one.

use ctl_client::Target;
use proto::v1::git_client::GitClient;
use proto::v1::users_client::UsersClient;
use proto::v1::{
    CreateUserRequest, FollowBranchRequest, FollowBranchResponse, GetCallerRequest, ListUsersRequest,
    RemoveUserRequest, Tenancy, User,
};

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Sends the request. If an administrator names no user, it is for `git-STACK`, who may change only the stack and its previews.
pub(super) async fn follow(
    global: &Global,
    git: &mut GitClient,
    mut request: FollowBranchRequest,
) -> Result<FollowBranchResponse, CommandError> {
    let target = Target::from(global);
    if !request.user.is_empty() || !is_admin(&target).await? {
        return Ok(git.follow_branch(request).await?.into_inner());
    }

    let mut users = UsersClient::new(target.cluster().await?);
    let wanted = operator_of(&request.stack);
    let name = wanted.name.clone();
    let existing = users
        .list_users(ListUsersRequest {})
        .await?
        .into_inner()
        .users
        .into_iter()
        .find(|user| user.name == name);
    match &existing {
        None => drop(
            users
                .create_user(CreateUserRequest { user: Some(wanted), csr_der: Vec::new(), days: 90 })
                .await?,
        ),
        Some(user) if user.role == wanted.role && stacks_of(user) == stacks_of(&wanted) => {}
        // Whoever can push would get that user's rights.
        Some(_) => {
            return Err(CommandError::new(
                Kind::Conflict,
                format!("a user {name} exists, and has other stacks or another role"),
            )
            .hint("name the operator whose rights the deploys are to have:  --as USER"));
        }
    }

    request.user.clone_from(&name);
    let answer = git.follow_branch(request).await.map_err(CommandError::from);
    match &answer {
        _ if existing.is_some() => {}
        Ok(_) => output::note(&format!("created the user {name}, whose rights the deploys have")),
        // Without an answer, the stack may be following as that user.
        Err(error) if error.kind == Kind::Unavailable => {}
        Err(_) => drop(users.remove_user(RemoveUserRequest { name }).await),
    }
    answer.map(tonic::Response::into_inner)
}

async fn is_admin(target: &Target) -> Result<bool, CommandError> {
    let caller = target.status().await?.get_caller(GetCallerRequest {}).await?.into_inner().user;
    Ok(caller.is_some_and(|user| user.role == "admin"))
}

fn operator_of(stack: &str) -> User {
    let stacks = [stack.to_owned(), format!("{stack}-pr-*")].map(|pattern| (pattern, "operator".to_owned()));
    let tenancy = Tenancy { is_restricted: true, stacks: stacks.into(), ..Tenancy::default() };

    User {
        name: format!("git-{stack}"),
        role: "operator".to_owned(),
        tenancy: Some(tenancy),
        ..User::default()
    }
}

/// `None` for a user of the whole cluster.
fn stacks_of(user: &User) -> Option<Vec<&String>> {
    Some(user.tenancy.as_ref().filter(|tenancy| tenancy.is_restricted)?.stacks.keys().collect())
}
