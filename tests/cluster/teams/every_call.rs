//! Every call of the declared API, aimed at the stack `marked`, by users who may not reach it. The requests are made from
//! the descriptors: each call is sent empty, with each field alone, and with all fields.
//!
//! A call is covered if it is refused for lack of rights, or is answered. Any other outcome says that the request never
//! reached a verdict: then teach [`Planted::text`] its fields.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use prost::Message as _;
use prost::bytes::Bytes;
use proto::rpc::frames;
use proto::rules::{Callers, Daemon, Object, RPCS, Rpc};
use protox::prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value,
};
use tonic::codegen::http;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Status};
use tower::ServiceExt as _;

use super::beside_another_team;
use crate::shell::with_cluster;

/// A stream is read until it has been silent for so long.
const SILENCE: Duration = Duration::from_secs(2);

/// The calls that get no verdict here, and why none is needed.
const WITHOUT_OWNER: [(&str, &str); 6] = [
    ("it needs a forge; `git/bad_input.rs` asks for another team's run", "GetRunOutput"),
    ("they are about the caller's own logins", "RenewUser LogOut CreateLoginLink"),
    (
        "they answer that another's object does not exist",
        "RevokeRegistryToken RemoveSilence ListImageBlobs ReadImageBlob",
    ),
    ("it takes the random ID of an exec", "Kill"),
    ("they make a new image; `work.rs` tests what a build reaches", "ReceiveImage Solve Session Status"),
    ("it describes the API", "ServerReflectionInfo"),
];

/// All that a call could change, as an administrator sees it.
const SNAPSHOT: &str = "ctl service inspect marked_db; ctl service ls -q; ctl secret inspect marked_keys; ctl config inspect marked_app
    ctl secret ls -q; ctl config ls -q; ctl network ls -f scope=swarm; ctl user ls; ctl issuer ls; ctl trust ls; ctl node ls -q
    ctl env history -p marked -o json; ctl env history -p marked --previews -o json
    ctl stack revisions marked -o json; ctl volume trash -o json; ctl volume snapshots marked_data -o json
    ctl alert ls -o json | jq .silences; ctl registry tags marked/db -o json; ctl registry token ls -o json
    on n0 ps -aq; on n0 images -q; on n0 volume ls -q; on n0 diff $(on n0 ps -q); on n0 exec $(on n0 ps -q) ls -l /data";

/// The other team's objects whose names are not known beforehand.
struct Planted {
    container: String,
    exited: String,
    /// A tag on the node.
    image: String,
    task: String,
    trash_key: String,
}

impl Planted {
    /// What a text field is given.
    fn text(&self, rpc: &Rpc, field: &str) -> &str {
        match (field, rpc.object) {
            // Of a running container, its answer would never come.
            ("container", _) if rpc.method() == "WaitContainer" => &self.exited,
            ("image", _) if rpc.is_forwarded_to_node() => &self.image,
            ("container" | "containers", _) => &self.container,
            ("task" | "id", _) => &self.task,
            ("keys" | "from", _) => &self.trash_key,
            ("node" | "to" | "drain", _) => "n0",
            ("stack", _) => "marked",
            ("network", _) | ("name", Object::Network) => "marked_back",
            ("volume", _) | ("name", Object::Volume | Object::Backup) => "marked_data",
            ("name", Object::Secret) => "marked_app",
            ("name", Object::User) => "marked_token",
            ("repository", Object::Image) => "marked/db",
            ("image" | "images", _) => "registry.test/marked/db:1",
            ("service" | "services" | "name" | "names" | "object" | "rebalance", _) => "marked_db",
            ("command", _) => "env",
            _ => "",
        }
    }

    fn value(&self, rpc: &Rpc, field: &FieldDescriptor, depth: usize) -> Option<Value> {
        let value = match (field.kind(), field.name()) {
            (Kind::String, name) => {
                Value::String(Some(self.text(rpc, name)).filter(|text| !text.is_empty())?.to_owned())
            }
            (Kind::Bytes, "path") => {
                Value::Bytes(if rpc.object == Object::Volume { "keys" } else { "/data" }.into())
            }
            (Kind::Message(inner), _) if depth < 2 && !field.is_map() => {
                Value::Message(self.filled(rpc, &inner, depth + 1))
            }
            (Kind::Enum(_), "kind") if rpc.object == Object::Secret => {
                Value::EnumNumber(proto::v1::FileKind::Config.into())
            }
            (Kind::Uint64, "id" | "since_ms" | "since_ns") => Value::U64(1),
            (Kind::Bool, "all" | "with_plain" | "details") => Value::Bool(true),
            _ => return None,
        };
        Some(if field.is_list() { Value::List(vec![value]) } else { value })
    }

    fn filled(&self, rpc: &Rpc, kind: &MessageDescriptor, depth: usize) -> DynamicMessage {
        let mut message = DynamicMessage::new(kind.clone());
        for (field, value) in
            kind.fields().filter_map(|field| Some((field.clone(), self.value(rpc, &field, depth)?)))
        {
            message.set_field(&field, value);
        }
        message
    }

    /// Calls that other projects define get a malformed one: an empty build would wait for its client.
    fn requests(&self, pool: &DescriptorPool, rpc: &Rpc) -> BTreeSet<Vec<u8>> {
        let mut all = BTreeSet::from([Vec::new()]);
        let Some(service) = pool.get_service_by_name(rpc.service()) else { return [vec![0xff]].into() };
        let kind = service.methods().find(|method| method.name() == rpc.method()).unwrap().input();
        all.insert(self.filled(rpc, &kind, 0).encode_to_vec());
        for field in kind.fields() {
            let choices = field
                .kind()
                .as_enum()
                .filter(|_| !field.is_list())
                .map(|all| Vec::from_iter(all.values().map(|it| Value::EnumNumber(it.number()))));
            for value in choices.unwrap_or_else(|| Vec::from_iter(self.value(rpc, &field, 0))) {
                let mut alone = DynamicMessage::new(kind.clone());
                alone.set_field(&field, value);
                all.insert(alone.encode_to_vec());
            }
        }
        all
    }
}

#[derive(Debug)]
struct Outcome {
    code: Code,
    /// All messages, and the words of the error that the request does not have.
    said: String,
}

async fn call(channel: Channel, rpc: &Rpc, message: Vec<u8>) -> Outcome {
    let sent = String::from_utf8_lossy(&message).into_owned();
    let body = frames::request_body(stream::iter([Ok(Box::new(Bytes::from(message)) as _)]).boxed());
    let request = http::Request::post(rpc.path)
        .header("content-type", "application/grpc")
        .header("roadstead-node", "n0");
    let mut said = String::new();
    let read = async {
        let response = channel.oneshot(request.body(body).unwrap()).await.unwrap();
        Status::from_header_map(response.headers()).map_or(Ok(()), Err)?;
        let mut messages = frames::of_response(response.into_body(), 64 << 20).take(20);
        while let Ok(Some(message)) = tokio::time::timeout(SILENCE, messages.next()).await {
            said += &String::from_utf8_lossy(&message?);
        }
        Ok::<_, Status>(())
    };
    let read = tokio::time::timeout(4 * crate::SOON, read).await.expect(rpc.path);
    let status = read.err().unwrap_or(Status::ok(""));
    let words =
        status.message().split(' ').filter(|word| !sent.contains(word.trim_matches(['"', ':', ';', ','])));
    said.extend(words.flat_map(|word| [" ", word]));
    Outcome { code: status.code(), said }
}

async fn connect(address: &str, bundle: &Path) -> Channel {
    let [root, cert, key] =
        ["root.pem", "cert.pem", "key.pem"].map(|name| std::fs::read(bundle.join(name)).unwrap());
    let tls = ClientTlsConfig::new()
        .domain_name("controller.roadstead")
        .ca_certificate(Certificate::from_pem(root))
        .identity(Identity::from_pem(cert, key));
    Endpoint::from_shared(format!("https://{address}"))
        .unwrap()
        .tls_config(tls)
        .unwrap()
        .connect()
        .await
        .unwrap()
}

/// The outcomes of all requests of one user, by call.
async fn call_all(channel: Channel, planted: &Planted) -> BTreeMap<&'static str, Vec<Outcome>> {
    let pool = DescriptorPool::decode(proto::reflection::DESCRIPTORS).unwrap();
    let calls = RPCS.iter().map(async |rpc| {
        let requests =
            planted.requests(&pool, rpc).into_iter().map(|request| call(channel.clone(), rpc, request));
        (rpc.path, futures::future::join_all(requests).await)
    });
    stream::iter(calls).buffer_unordered(16).collect().await
}

/// What is wrong with the outcomes of one call.
fn fault(user: &str, rpc: &Rpc, outcomes: &[Outcome]) -> Option<&'static str> {
    let has = |code| outcomes.iter().any(|outcome| outcome.code == code);
    let all = |code| outcomes.iter().all(|outcome| outcome.code == code);
    let shows = |marker| outcomes.iter().any(|outcome| outcome.said.contains(marker));
    let is_exempt = rpc.path != "/roadstead.v1.Exec/Session"
        && WITHOUT_OWNER.iter().any(|(_, calls)| calls.split(' ').any(|name| name == rpc.method()));
    let is_build = rpc.object == Object::Build && is_exempt && user != "viewer";
    let is_covered = match user {
        _ if !rpc.is_offered_by(Daemon::Controller) => all(Code::Unimplemented),
        // A certificate makes no difference to them.
        _ if rpc.admits(Callers::Anyone) => !has(Code::Ok) || rpc.method() == "GetLoginOptions",
        _ if !rpc.admits(Callers::Users) => all(Code::PermissionDenied),
        "removed" => all(Code::Unauthenticated),
        // A viewer of the whole cluster may list them, and this cluster has no destination. Teams are refused below.
        "viewer" if rpc.method() == "ListStateBackups" => all(Code::FailedPrecondition),
        _ if has(Code::Ok) && !rpc.is_read_only() && !is_build => return Some("a change was accepted"),
        _ => has(Code::PermissionDenied) || has(Code::Ok) || is_exempt,
    };
    if shows("sesame") || !user.ends_with("viewer") && shows("marked") {
        return Some("a marker came back");
    }
    (!is_covered).then_some("it is not covered")
}

#[test]
fn no_call_changes_or_shows_another_teams_objects() {
    with_cluster(1, |shell, cluster| {
        beside_another_team(shell);
        shell.run("ctl user create viewer --out viewer; ctl user create stack-viewer --role operator --stack shop --stack marked=viewer --out stack-viewer");
        shell.run("ctl user create removed --role admin --out removed; ctl user rm removed; ctl user create env --allow env --out env");
        shell.run("ctl volume backup marked_data; ctl volume clone marked_data marked_old; ctl volume rm marked_old");
        shell.run("ctl alert silence --for 1h --stack marked; ctl registry token create marked_token --repository marked");
        shell.run("ctl service update --force marked_db");
        let planted = Planted {
            container: shell.run("on n0 ps -q"),
            exited: shell.run("on n0 run --name marked_done $UP/busybox:1 echo marked_done"),
            image: shell
                .run("on n0 tag $(on n0 inspect -f {{.Image}} $(on n0 ps -q)) marked-db; echo marked-db"),
            task: cluster.running("marked_db")[0]["id"].as_str().unwrap().to_owned(),
            trash_key: shell.run("ctl volume trash -o json | jq -er '.[0].key'"),
        };
        let before = shell.run(SNAPSHOT);

        let address = cluster.controllers.address(0);
        let root = shell.root.to_owned();
        let users = ["team", "viewer", "stack-viewer", "removed"];
        let calling = shell.host.spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();

            // All connect first: making one user's requests can keep this thread from another's handshake until it times out.
            let mut calls = Vec::new();
            for user in users.into_iter().chain(["env"]) {
                let channel = runtime.block_on(connect(&address, &root.join(user)));
                calls.push(call_all(channel, &planted));
            }
            runtime.block_on(futures::future::join_all(calls))
        });
        let mut results = calling.join().unwrap();

        // The same requests do find the markers, for a user who may see them.
        let control = results.pop().unwrap();
        let count = |marker| {
            control
                .values()
                .filter(|all| all.iter().any(|it| it.code == Code::Ok && it.said.contains(marker)))
                .count()
        };
        assert!(count("marked") >= 25 && count("sesame") >= 8, "{} {}", count("marked"), count("sesame"));
        let mut faults = String::new();
        for (user, calls) in users.into_iter().zip(results) {
            for (rpc, why) in RPCS.iter().filter_map(|rpc| Some((rpc, fault(user, rpc, &calls[rpc.path])?))) {
                faults +=
                    &format!("{user} {}: {why}: {:.1500}\n", rpc.path, format!("{:?}", calls[rpc.path]));
            }
        }
        assert!(faults.is_empty(), "{faults}");
        assert_eq!(shell.run(SNAPSHOT), before);
        let changes = "ctl audit ls --limit 5000 -o json | jq -c '.[] | select(.refused == \"\" and .user != \"admin\" and .object != \"node n0\")'";
        assert_eq!(shell.run(changes), "");
    });
}
