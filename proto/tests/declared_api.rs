//! The `.proto` files keep all that was released, and `docs/reference/grpc.md` describes them.

use cli_reference::released::Surface;
use prost::Message as _;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, FileDescriptorSet, MethodDescriptorProto,
};
use proto::rules::{Callers, RPCS, Rpc};

const HEAD: &str = "\
<!-- Generated from proto/; UPDATE_EXPECT=1 cargo test --workspace --test declared_api rewrites it. -->

# gRPC calls

All are in the package `roadstead.v1`. [The guide](api.md) says how to connect, and
[`rules.proto`](../../proto/roadstead/v1/rules.proto) what the callers and consistencies mean. A role is the lowest that may call.
";
const TABLE: &str = "| call | callers | consistency | object | |\n|---|---|---|---|---|\n";

fn files() -> Vec<FileDescriptorProto> {
    let mut files = FileDescriptorSet::decode(proto::reflection::DESCRIPTORS).unwrap().file;
    files.retain(|file| file.package() == "roadstead.v1");
    files.sort_by(|one, other| one.name.cmp(&other.name));
    files
}

fn short(name: &str) -> &str {
    name.trim_start_matches(".roadstead.v1.")
}

fn signature(method: &MethodDescriptorProto) -> String {
    let side = |is_stream, name| format!("{}{}", if is_stream { "stream:" } else { "" }, short(name));
    let request = side(method.client_streaming(), method.input_type());
    format!("{}({request})->{}", method.name(), side(method.server_streaming(), method.output_type()))
}

fn add_types(
    surface: &mut Surface,
    outer: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
) {
    for kind in enums {
        for value in &kind.value {
            surface.add(&format!("{outer}{}", kind.name()), format!("{}={}", value.name(), value.number()));
        }
    }
    for message in messages {
        let name = format!("{outer}{}", message.name());
        for field in &message.field {
            let kind = field
                .type_name
                .as_deref()
                .map_or_else(|| format!("{:?}", field.r#type()), |name| short(name).to_owned());
            let repeated = if field.label().as_str_name() == "LABEL_REPEATED" { "[]" } else { "" };
            let oneof = field
                .oneof_index
                .map(|index| format!("@{}", message.oneof_decl[usize::try_from(index).unwrap()].name()));
            surface.add(
                &name,
                format!("{}={}:{kind}{repeated}{}", field.name(), field.number(), oneof.unwrap_or_default()),
            );
        }
        add_types(surface, &format!("{name}."), &message.nested_type, &message.enum_type);
    }
}

#[test]
fn released_calls_and_fields_stay() {
    let mut surface = Surface::default();
    for file in files() {
        // Generated clients import by file, so moving a type to another one breaks them too.
        let prefix = format!("{} ", file.name().trim_start_matches("roadstead/v1/"));
        add_types(&mut surface, &prefix, &file.message_type, &file.enum_type);
        for service in &file.service {
            for method in &service.method {
                surface.add(&format!("{prefix}{}", service.name()), signature(method));
            }
        }
    }
    surface.check("grpc");
}

/// The comment above the element with this path of field numbers and indexes, on one line.
fn comment(file: &FileDescriptorProto, path: &[i32]) -> String {
    let location = file.source_code_info.as_ref().unwrap().location.iter().find(|one| one.path == path);
    let words: Vec<_> = location.unwrap().leading_comments().split_whitespace().collect();
    words.join(" ").replace('|', r"\|").replace('<', "&lt;")
}

fn row(name: &str, rpc: &Rpc, comment: &str) -> String {
    let caller = |callers: &Callers| match callers {
        Callers::Users => rpc.role.unwrap().as_str_name(),
        others => others.as_str_name(),
    };
    let callers = rpc.callers.iter().map(caller).collect::<Vec<_>>().join(", ");
    let rules = [&callers, rpc.consistency.as_str_name(), rpc.object.as_str_name()].join(" | ");
    format!("| `{name}` | {} | {comment} |\n", rules.to_lowercase().replace('_', " "))
}

#[test]
fn the_reference_is_current() {
    // In descriptor.proto.
    const SERVICE: i32 = 6;
    const METHOD: i32 = 2;
    let mut sections = Vec::new();
    for file in files() {
        for (service, index) in file.service.iter().zip(0..) {
            let rpc = |method: &MethodDescriptorProto| {
                Rpc::find(&format!("/roadstead.v1.{}/{}", service.name(), method.name())).unwrap()
            };
            let daemons: Vec<_> =
                rpc(&service.method[0]).served_by.iter().map(|one| format!("{one:?}")).collect();
            let about = format!(
                "{}, [{1}](../../proto/{1}). {2}",
                daemons.join(" and "),
                file.name(),
                comment(&file, &[SERVICE, index])
            );
            let mut section = format!("\n## {}\n\n{}\n\n{TABLE}", service.name(), about.trim());
            for (method, place) in service.method.iter().zip(0..) {
                section +=
                    &row(method.name(), rpc(method), &comment(&file, &[SERVICE, index, METHOD, place]));
            }
            sections.push(section);
        }
    }
    sections.sort();
    sections.push(format!("\n## Calls that other projects define\n\n{TABLE}"));
    sections.extend(
        RPCS.iter().filter(|rpc| !rpc.path.starts_with("/roadstead.")).map(|rpc| row(rpc.path, rpc, "")),
    );
    expect_test::expect_file![cli_reference::folder().with_file_name("grpc.md")]
        .assert_eq(&(HEAD.to_owned() + &sections.concat()));
}
