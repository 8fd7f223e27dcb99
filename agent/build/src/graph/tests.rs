//! Loading LLB into a graph, and walking it.

use buildkit::pb::file_action::Action;
use buildkit::pb::op::Op;

use super::*;
use crate::error::{Error, Invalid};
use crate::plan::source::source;
use crate::plan::tests::planned;

/// The node that produces the image of a Dockerfile.
pub(crate) fn last_node(dockerfile: &str, options: &str) -> Arc<Node> {
    Graph::load(&planned(dockerfile, options).unwrap().definition).unwrap().result.unwrap().node
}

pub(crate) fn step(node: &Node) -> &Step {
    let Kind::Step(step) = &node.kind else { panic!("{} is not a step", node.name) };
    step
}

/// The sorted names of the nodes that a Dockerfile needs and that pass a filter.
fn names(dockerfile: &str, options: &str, filter: fn(&Node) -> bool) -> Vec<String> {
    let root = Some(Output { node: last_node(dockerfile, options), index: 0 });
    let nodes = reachable([&root]).into_iter().filter(|node| filter(node));
    let mut names: Vec<_> = nodes.map(|node| node.name.split_once("] ").unwrap().1.to_owned()).collect();
    names.sort();
    names
}

fn refusal(definition: &pb::Definition) -> Invalid {
    match Graph::load(definition).unwrap_err().root() {
        Error::Invalid(invalid) => invalid.clone(),
        other => panic!("{other:?}"),
    }
}

const DIAMOND: &str = "\
FROM os AS base
RUN shared
FROM base AS left
RUN left
FROM base AS unused
RUN unused
FROM base
RUN right
COPY --from=left /l /
";

#[test]
fn the_walk_visits_a_shared_stage_once_and_an_unused_one_never() {
    assert_eq!(
        names(DIAMOND, "", |_| true),
        ["COPY --from=left /l /", "FROM os", "RUN left", "RUN right", "RUN shared"]
    );
}

#[test]
fn the_walk_is_linear_in_a_graph_with_exponentially_many_paths() {
    let dockerfile = format!(
        "FROM os AS s0\n{}",
        String::from_iter(
            (0..64).map(|stage| format!("FROM s{stage} AS s{}\nCOPY --from=s{stage} /a /b\n", stage + 1))
        )
    );
    assert_eq!(names(&dockerfile, "", |_| true).len(), 65);
}

#[test]
fn identical_steps_of_two_stages_are_one_node() {
    let dockerfile = "FROM os AS one\nRUN make\nFROM os\nRUN make\nCOPY --from=one /a /b";
    assert_eq!(names(dockerfile, "", |_| true), ["COPY --from=one /a /b", "FROM os", "RUN make"]);
}

#[test]
fn no_cache_reruns_every_step_but_does_not_pull() {
    assert_eq!(names(DIAMOND, "no-cache", |node| !node.ignores_cache), ["FROM os"]);
}

#[test]
fn no_cache_filter_reruns_one_stage_and_makes_its_readers_look_again() {
    assert_eq!(names(DIAMOND, "no-cache=LEFT", |node| node.ignores_cache), ["RUN left"]);
    assert_eq!(
        names(DIAMOND, "no-cache=left", |node| node.is_volatile),
        ["COPY --from=left /l /", "RUN left"]
    );
}

#[test]
fn a_copy_of_several_sources_is_one_layer() {
    let node = last_node("FROM scratch\nCOPY a *.c /src/", "");
    let step = step(&node);
    let reads: Vec<_> =
        step.reads.iter().map(|read| (&*read.selection.path, read.selection.has_wildcards)).collect();
    assert_eq!(reads, [("/a", false), ("/*.c", true)]);
    assert!(step.base.is_none());
}

#[test]
fn other_file_actions_are_a_layer_each() {
    let mkdir =
        |path: &str| (Action::Mkdir(pb::FileActionMkDir { path: path.into(), ..Default::default() }), None);
    let mut llb = Llb::default();
    let edge = llb.files(&None, vec![mkdir("/a"), mkdir("/b")], "");
    let last = Graph::load(&llb.finish(edge)).unwrap().result.unwrap().node;
    assert_eq!(last.name, "mkdir /b");
    assert_eq!(step(&last).base.as_ref().unwrap().node.name, "mkdir /a");
}

#[test]
fn a_step_depends_only_on_the_mounted_part_of_the_context() {
    let node = last_node("FROM os\nRUN --mount=source=go.mod,target=/src/go.mod go mod download", "");
    let reads = step(&node).reads.iter().filter(|read| read.from.is_some());
    assert_eq!(Vec::from_iter(reads.map(|read| &read.selection)), [&Selection::of("go.mod")]);
}

#[test]
fn a_step_knows_its_line() {
    let node = last_node("FROM os\n\n# Compile.\nRUN make \\\n  all", "");
    assert_eq!(node.location.as_ref().unwrap().line, 4);
}

#[test]
fn an_empty_stage_has_no_nodes() {
    let plan = planned("FROM scratch\nENV A=1", "").unwrap();
    assert!(Graph::load(&plan.definition).unwrap().result.is_none());
}

#[test]
fn an_imported_graph_keeps_its_result_and_its_names() {
    let image = Llb::source(source("docker-image://os".into(), &[]), None, "the base");
    let mut llb = Llb::default();
    let edge = llb.import(&image);
    assert_eq!(llb.import(&image), edge);
    assert_eq!(llb.finish(edge), image);
}

#[test]
fn an_operation_before_its_input_is_refused() {
    let mut definition = planned("FROM os\nRUN make", "").unwrap().definition;
    definition.def.swap(0, 1);
    assert!(matches!(refusal(&definition), Invalid::Llb(_)));
}

#[test]
fn incomplete_and_unsupported_operations_are_refused() {
    let only = |op| {
        let mut llb = Llb::default();
        let edge = llb.add(op, Inputs::default(), None, "");
        refusal(&llb.finish(edge))
    };
    let meta = Some(pb::Meta { args: vec!["true".into()], ..Default::default() });
    assert!(matches!(only(Op::Exec(Default::default())), Invalid::NoCommand));
    assert!(matches!(only(Op::Exec(pb::ExecOp { meta, ..Default::default() })), Invalid::Llb(_)));
    assert!(matches!(
        only(Op::Merge(pb::MergeOp { inputs: vec![pb::MergeInput { input: 0 }] })),
        Invalid::Llb(_)
    ));
    assert!(matches!(only(Op::Build(Default::default())), Invalid::UnsupportedOperation));
}

#[test]
fn a_cleaned_path_stays_below_the_root() {
    assert_eq!(["/a//b/./c/", "a/../../b", "..", "a/..b"].map(clean), ["a/b/c", "b", "", "a/..b"]);
}
