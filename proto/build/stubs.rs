//! Generates a client and a server trait for each service, shaped like tonic's. They only name types and paths:
//! `src/rpc` does the work, so tonic's generic code is compiled once and not for each call.

use std::collections::BTreeSet;

use heck::ToSnakeCase as _;
use prost_build::{Comments, Method, Service, ServiceGenerator};

#[derive(Default)]
pub(crate) struct Stubs {
    /// The requests and responses of all services so far.
    messages: BTreeSet<String>,
}

impl ServiceGenerator for Stubs {
    fn generate(&mut self, service: Service, out: &mut String) {
        out.push_str(&client(&service));
        out.push_str(&server(&service));
        self.messages.extend(service.methods.into_iter().flat_map(|one| [one.input_type, one.output_type]));
    }

    fn finalize_package(&mut self, _: &str, out: &mut String) {
        out.extend(self.messages.iter().map(|message| format!("crate::rpc::impl_payload!({message});\n")));
    }
}

fn docs(comments: &Comments) -> String {
    let mut text = String::new();
    comments.append_with_indent(0, &mut text);
    text
}

fn client(service: &Service) -> String {
    let name = &service.name;
    let module = name.to_snake_case();
    let docs = docs(&service.comments);
    let methods: String = service.methods.iter().map(|method| client_method(service, method)).collect();
    format!(
        "pub mod {module}_client {{
            {docs}#[derive(Clone, Debug)]
            pub struct {name}Client(crate::rpc::Client);
            impl {name}Client {{
                pub fn new(transport: impl crate::rpc::Transport) -> Self {{ Self(transport.into_client()) }}
                pub fn max_decoding_message_size(self, bytes: usize) -> Self {{ Self(self.0.with_limit(bytes)) }}
                {methods}
            }}
        }}\n"
    )
}

fn client_method(service: &Service, method: &Method) -> String {
    let Method { name, input_type, output_type, .. } = method;
    let path = format!("/{}.{}/{}", service.package, service.proto_name, method.proto_name);
    let docs = docs(&method.comments);
    let (request, send) = match method.client_streaming {
        true => (format!("IntoStreamingRequest<Message = super::{input_type}>"), "send_stream"),
        false => (format!("IntoRequest<super::{input_type}>"), "send_one"),
    };
    let (response, receive) = match method.server_streaming {
        true => (format!("crate::Streaming<super::{output_type}>"), "receive_stream"),
        false => (format!("super::{output_type}"), "receive_one"),
    };
    format!(
        "{docs}pub fn {name}(&mut self, request: impl tonic::{request}) -> crate::rpc::Call<'_, {response}> {{
            self.0.{receive}({path:?}, crate::rpc::{send}(request))
        }}\n"
    )
}

fn server(service: &Service) -> String {
    let Service { name, package, proto_name, methods, .. } = service;
    let module = name.to_snake_case();
    let docs = docs(&service.comments);
    let signatures: String = methods.iter().map(signature).collect();
    let arms: String = methods.iter().map(match_arm).collect();
    format!(
        "pub mod {module}_server {{
            {docs}#[tonic::async_trait]
            pub trait {name}: Send + Sync + 'static {{ {signatures} }}
            /// Serves the calls with `handler`.
            pub fn service(handler: impl {name}) -> crate::Service {{
                let handler = std::sync::Arc::new(handler);
                crate::Service::new(\"{package}.{proto_name}\", Box::new(move |method, request| {{
                    let handler = handler.clone();
                    Box::pin(async move {{ match method {{ {arms} _ => Err(tonic::Status::unimplemented(method)) }} }})
                }}))
            }}
        }}\n"
    )
}

fn signature(method: &Method) -> String {
    let Method { name, input_type, output_type, .. } = method;
    let docs = docs(&method.comments);
    let request = match method.client_streaming {
        true => format!("crate::Streaming<super::{input_type}>"),
        false => format!("super::{input_type}"),
    };
    let response = match method.server_streaming {
        true => format!("crate::Responses<super::{output_type}>"),
        false => format!("super::{output_type}"),
    };
    format!("{docs}async fn {name}(&self, request: tonic::Request<{request}>) -> crate::Reply<{response}>;\n")
}

fn match_arm(method: &Method) -> String {
    let Method { name, proto_name, .. } = method;
    let request = match method.client_streaming {
        true => "read_stream(request)",
        false => "read_one(crate::rpc::first_message(request).await?)?",
    };
    let reply = if method.server_streaming { "reply_stream" } else { "reply_one" };
    format!("{proto_name:?} => crate::rpc::{reply}(handler.{name}(crate::rpc::{request}).await),\n")
}
