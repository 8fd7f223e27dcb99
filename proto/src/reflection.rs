//! gRPC server reflection, with which tools such as grpcurl need no `.proto` files.

use std::collections::BTreeSet;

use tonic::Status;
use tonic::body::Body;
use tonic::service::{AxumBody, Routes};
use tonic_reflection::server::{Builder, Error};
use tower::{ServiceExt as _, service_fn};

use crate::rules::{Daemon, RPCS};

/// All `.proto` files, as an encoded `FileDescriptorSet`.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors"));

/// Adds both versions of reflection to the services of a daemon.
pub fn add_to(routes: Routes, daemon: Daemon) -> Routes {
    // The descriptors are decoded for each call: few daemons are ever asked, and the others keep that memory.
    let serve = service_fn(move |request: http::Request<AxumBody>| async move {
        match services(daemon) {
            Ok(services) => services.oneshot(request.map(Body::new)).await,
            Err(error) => Ok(Status::internal(error.to_string()).into_http()),
        }
    });
    let calls = RPCS.iter().filter(|rpc| rpc.service().starts_with("grpc.reflection."));
    calls.fold(routes.into_axum_router(), |router, rpc| router.route_service(rpc.path, serve)).into()
}

fn services(daemon: Daemon) -> Result<Routes, Error> {
    let offered = RPCS.iter().filter(|rpc| rpc.is_offered_by(daemon)).map(|rpc| rpc.service());
    let names: BTreeSet<&str> = offered.filter(|name| name.starts_with("roadstead.")).collect();
    let builder = || {
        let builder = Builder::configure().register_encoded_file_descriptor_set(DESCRIPTORS);
        names.iter().copied().fold(builder, Builder::with_service_name)
    };
    Ok(Routes::new(builder().build_v1()?).add_service(builder().build_v1alpha()?))
}
