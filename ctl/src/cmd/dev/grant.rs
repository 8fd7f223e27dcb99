//! Gives the Docker socket of the development node access to its cluster.

use proto::v1::users_client::UsersClient;
use proto::v1::{CreateUserRequest, GetNodeRequest, ListUsersRequest, User};

use crate::client;
use crate::context::Context;
use crate::error::CommandError;

/// The user that the socket acts as. It is an administrator because the socket is root on the only host anyway.
const USER: &str = "docker-dev";

/// Creates the user, unless it exists or somebody has set up grants in another way.
pub(super) async fn docker_socket(context: &Context) -> Result<(), CommandError> {
    let Some(socket) = &context.agent else { return Ok(()) };
    let mut client = UsersClient::new(client::cluster(context, false).await?);
    let users = client.list_users(ListUsersRequest {}).await?.into_inner().users;
    if users.iter().any(|user| user.name == USER || !user.nodes.is_empty()) {
        return Ok(());
    }
    let mut agent = client::Node::new(client::agent(socket).await?);
    let node = agent.get_node(GetNodeRequest {}).await?.into_inner().node_id;
    let user = User { name: USER.into(), role: "admin".into(), nodes: vec![node], ..User::default() };
    client.create_user(CreateUserRequest { user: Some(user), ..CreateUserRequest::default() }).await?;
    Ok(())
}
