//! Reads LLB from anybody. Operations are named by their digests and follow their inputs, so there can be no cycle.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use agent_engine::content::Digest;
use agent_engine::image::Platform;
use buildkit::pb::file_action::Action;
use buildkit::pb::op::Op;
use buildkit::pb::{self, Definition};
use prost::Message as _;

use super::llb::{Edge, NAME, platform_from};
use super::{Kind, Node, Output, Read, Selection, State, Step, Work, has_wildcards, is_output};
use crate::error::{Error, Invalid, Result};
use crate::location::{Location, SourceFile};

const MAX_OPERATIONS: usize = 50_000;
/// The longest chain of steps. Nodes are freed recursively.
const MAX_DEPTH: usize = 1000;

type Outputs = BTreeMap<i64, State>;

#[derive(Debug, Default)]
pub(crate) struct Graph {
    outputs: HashMap<String, Outputs>,
    pub(crate) result: State,
}

impl Graph {
    pub(crate) fn load(definition: &Definition) -> Result<Self> {
        if definition.def.len() > MAX_OPERATIONS {
            return Err(Invalid::TooManyOperations(MAX_OPERATIONS).into());
        }
        let infos = definition.source.iter().flat_map(|source| &source.infos);
        let file = |info: &pb::SourceInfo| SourceFile {
            name: info.filename.clone(),
            text: String::from_utf8_lossy(&info.data).into_owned(),
        };
        let files: Vec<_> = infos.map(file).map(Arc::new).collect();
        let mut graph = Self::default();
        for bytes in &definition.def {
            let op = pb::Op::decode(bytes.as_slice()).map_err(malformed)?;
            let inputs =
                op.inputs.into_iter().map(|input| graph.state(&Some(input))).collect::<Result<Vec<_>>>()?;
            let Some(kind) = op.op else {
                graph.result = inputs.into_iter().next().flatten();
                continue;
            };
            let id = Digest::of(bytes).to_string();
            let metadata = definition.metadata.get(&id);
            let location = location(definition, &files, &id);
            let operation =
                Operation { id: &id, metadata, location, platform: platform_from(op.platform), inputs };
            let outputs = operation.outputs(kind)?;
            graph.outputs.insert(id, outputs);
        }
        Ok(graph)
    }

    pub(crate) fn state(&self, edge: &Edge) -> Result<State> {
        let Some(pb::Input { digest, index }) = edge else { return Ok(None) };
        let found = self.outputs.get(digest).and_then(|outputs| outputs.get(index));
        found
            .cloned()
            .ok_or_else(|| malformed(format!("output {index} of {digest} is used before it is defined")))
    }
}

fn malformed(reason: impl std::fmt::Display) -> Error {
    Invalid::Llb(reason.to_string()).into()
}

fn location(definition: &Definition, files: &[Arc<SourceFile>], id: &str) -> Option<Location> {
    let first = definition.source.as_ref()?.locations.get(id)?.locations.first()?;
    let file = files.get(usize::try_from(first.source_index).ok()?)?;
    let start = first.ranges.first()?.start?;
    let line = usize::try_from(start.line).ok()?;
    let column = usize::try_from(start.character).ok()? + 1;
    Some(Location { file: Arc::clone(file), line, column })
}

struct Operation<'a> {
    id: &'a str,
    metadata: Option<&'a pb::OpMetadata>,
    location: Option<Location>,
    platform: Platform,
    inputs: Vec<State>,
}

impl Operation<'_> {
    fn input(&self, index: i64) -> Result<State> {
        let Ok(index) = usize::try_from(index) else { return Ok(None) };
        self.inputs.get(index).cloned().ok_or_else(|| malformed(format!("{} has no input {index}", self.id)))
    }

    fn node(&self, id: String, default_name: &str, kind: Kind) -> Result<Arc<Node>> {
        self.describe(id, default_name, kind).map(Arc::new)
    }

    fn describe(&self, id: String, default_name: &str, kind: Kind) -> Result<Node> {
        let inputs: Vec<&Node> = kind.inputs().into_iter().flatten().map(|output| &*output.node).collect();
        let depth = inputs.iter().map(|node| node.depth + 1).max().unwrap_or_default();
        if depth > MAX_DEPTH {
            return Err(Invalid::TooManySteps(MAX_DEPTH).into());
        }
        let ignores_cache = self.metadata.is_some_and(|metadata| metadata.ignore_cache);
        let name =
            self.metadata.and_then(|metadata| metadata.description.get(NAME)).filter(|name| !name.is_empty());
        Ok(Node {
            id,
            name: format!("{:.2000}", name.map_or(default_name, String::as_str)),
            location: self.location.clone(),
            platform: self.platform.clone(),
            ignores_cache,
            is_volatile: ignores_cache || inputs.iter().any(|node| node.is_volatile),
            depth,
            kind,
        })
    }

    fn outputs(self, op: Op) -> Result<Outputs> {
        let (name, kind) = match op {
            Op::Exec(exec) => return self.exec(&exec),
            Op::File(file) => return self.files(&file.actions),
            Op::Source(source) => (source.identifier.clone(), Kind::Source(source)),
            Op::Merge(merge) => {
                let all = merge.inputs.iter().map(|input| self.input(input.input));
                let all = all.collect::<Result<Vec<_>>>()?;
                if let [below, Some(top)] = all.as_slice()
                    && let Some(step) = linked_copy(below, &top.node)
                {
                    let mut node = self.describe(self.id.to_owned(), &top.node.name, Kind::Step(step))?;
                    node.location.clone_from(&top.node.location);
                    node.ignores_cache |= top.node.ignores_cache;
                    node.is_volatile |= top.node.is_volatile;
                    return Ok([(0, Some(Output { node: Arc::new(node), index: 0 }))].into());
                }
                ("merge".to_owned(), Kind::Merge(all))
            }
            Op::Diff(diff) => {
                let lower = diff.lower.map_or(-1, |it| it.input);
                let upper = diff.upper.map_or(-1, |it| it.input);
                ("diff".to_owned(), Kind::Diff(self.input(lower)?, self.input(upper)?))
            }
            Op::Build(_) | Op::Passthrough(_) => {
                return Err(Invalid::UnsupportedOperation.into());
            }
        };
        Ok([(0, Some(Output { node: self.node(self.id.to_owned(), &name, kind)?, index: 0 }))].into())
    }

    fn exec(&self, exec: &pb::ExecOp) -> Result<Outputs> {
        let command =
            exec.meta.as_ref().map(|meta| meta.args.join(" ")).filter(|command| !command.is_empty());
        let command = command.ok_or_else(|| Error::from(Invalid::NoCommand).at(self.location.clone()))?;
        let root = exec
            .mounts
            .iter()
            .find(|mount| mount.dest == "/")
            .ok_or_else(|| malformed("a command has no root mount"))?;
        let reads = exec.mounts.iter().map(|mount| match mount.mount_type() {
            pb::MountType::Bind | pb::MountType::Cache if mount.dest != "/" => {
                // An output has all of its input, whichever part is mounted.
                let selection = Selection::of(if is_output(mount) { "" } else { &mount.selector });
                Ok(Read { from: self.input(mount.input)?, selection })
            }
            _ => Ok(Read::default()),
        });
        let step = Step {
            base: self.input(root.input)?,
            is_linked: false,
            reads: reads.collect::<Result<_>>()?,
            work: Work::Exec(Box::new(exec.clone())),
        };
        let node = self.node(self.id.to_owned(), &command, Kind::Step(step))?;
        let results =
            [root].into_iter().chain(exec.mounts.iter().filter(|mount| is_output(mount))).enumerate();
        let mut outputs: Outputs = results
            .map(|(index, mount)| (mount.output, Some(Output { node: Arc::clone(&node), index })))
            .collect();
        for mount in exec.mounts.iter().filter(|mount| mount.readonly && mount.dest != "/") {
            outputs.insert(mount.output, self.input(mount.input)?);
        }
        Ok(outputs)
    }

    /// Each action becomes a step, but for a chain of copies to one destination: `COPY a b c/` is one layer.
    fn files(mut self, actions: &[pb::FileAction]) -> Result<Outputs> {
        let mut uses = HashMap::<i64, usize>::new();
        for index in actions.iter().flat_map(|action| [action.input, action.secondary_input]) {
            *uses.entry(index).or_default() += 1;
        }
        let numbered: Vec<_> = (self.inputs.len() as i64..).zip(actions).collect();
        let chains = numbered.chunk_by(|(number, one), (_, next)| match (&one.action, &next.action) {
            (Some(Action::Copy(a)), Some(Action::Copy(b))) => {
                (&a.dest, &a.owner) == (&b.dest, &b.owner)
                    && one.output < 0
                    && next.input == *number
                    && uses.get(number) == Some(&1)
            }
            _ => false,
        });
        let mut outputs = Outputs::new();
        for chain in chains {
            let (number, first) = chain[0];
            let (_, last) = chain[chain.len() - 1];
            let all = chain.iter().map(|(_, action)| action.action.clone()).collect::<Option<Vec<_>>>();
            let all = all.ok_or_else(|| malformed("a file action is of an unknown kind"))?;
            let mut reads = chain.iter().map(|(_, action)| self.read(action)).collect::<Result<Vec<_>>>()?;
            if let Some(input) = accounts(&all[0]).filter(|input| *input != first.input) {
                reads.push(Read { from: self.input(input)?, selection: Selection::of("/etc") });
            }
            let id = Digest::of(format!("{} {number}", self.id).as_bytes()).to_string();
            let name = describe(&all[0]);
            let step =
                Step { base: self.input(first.input)?, is_linked: false, reads, work: Work::Files(all) };
            let state = Some(Output { node: self.node(id, &name, Kind::Step(step))?, index: 0 });
            self.inputs.extend(chain.iter().map(|_| state.clone()));
            outputs.insert(last.output, state);
        }
        Ok(outputs)
    }

    fn read(&self, action: &pb::FileAction) -> Result<Read> {
        let Some(Action::Copy(copy)) = &action.action else { return Ok(Read::default()) };
        let selection = Selection {
            path: copy.src.clone(),
            has_wildcards: copy.allow_wildcard && has_wildcards(&copy.src),
            keeps_link: !copy.follow_symlink,
            include: copy.include_patterns.clone(),
            exclude: copy.exclude_patterns.clone(),
        };
        Ok(Read { from: self.input(action.secondary_input)?, selection })
    }
}

/// LLB writes `COPY --link` as a copy onto nothing that is then merged. This makes one step of the two.
fn linked_copy(below: &State, top: &Node) -> Option<Step> {
    let Kind::Step(Step { base: None, reads, work: Work::Files(actions), .. }) = &top.kind else {
        return None;
    };
    let is_copy = actions.iter().all(|action| matches!(action, Action::Copy(copy) if copy.create_dest_path));
    is_copy.then(|| Step {
        base: below.clone(),
        is_linked: true,
        reads: reads.clone(),
        work: Work::Files(actions.clone()),
    })
}

pub(crate) fn owner(action: &Action) -> Option<&pb::ChownOpt> {
    match action {
        Action::Copy(it) => it.owner.as_ref(),
        Action::Mkfile(it) => it.owner.as_ref(),
        Action::Mkdir(it) => it.owner.as_ref(),
        Action::Symlink(it) => it.owner.as_ref(),
        Action::Rm(_) => None,
    }
}

/// The input whose `/etc/passwd` and `/etc/group` an action needs.
fn accounts(action: &Action) -> Option<i64> {
    let owner = owner(action)?;
    [&owner.user, &owner.group].into_iter().find_map(|who| match who.as_ref()?.user.as_ref()? {
        pb::user_opt::User::ByName(named) => Some(named.input),
        pb::user_opt::User::ById(_) => None,
    })
}

fn describe(action: &Action) -> String {
    match action {
        Action::Copy(it) => format!("copy {} {}", it.src, it.dest),
        Action::Mkfile(it) => format!("mkfile {}", it.path),
        Action::Mkdir(it) => format!("mkdir {}", it.path),
        Action::Symlink(it) => format!("symlink {} -> {}", it.newpath, it.oldpath),
        Action::Rm(it) => format!("rm {}", it.path),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::planned;

    #[test]
    fn the_longest_chain_loads_and_a_longer_one_is_refused() {
        let load = |steps| {
            Graph::load(&planned(&format!("FROM a\n{}", "RUN b\n".repeat(steps)), "").unwrap().definition)
                .map(drop)
        };
        load(MAX_DEPTH).unwrap();
        assert!(load(MAX_DEPTH + 1).unwrap_err().to_string().contains("at most 1000 steps"));
    }

    #[test]
    fn no_changed_byte_of_an_operation_causes_a_panic() {
        let text = "FROM a\nCOPY --chown=b c d /e/\nRUN --mount=target=/f --mount=type=cache,target=/g h\nCOPY --link i /";
        let whole = planned(text, "").unwrap().definition;
        let mut refused = 0;
        for (op, bytes) in whole.def.iter().enumerate() {
            for (at, value) in (0..bytes.len()).flat_map(|at| [(at, 0), (at, 3), (at, 255)]) {
                let mut def = whole.def[..=op].to_vec();
                def[op][at] = value;
                refused += usize::from(Graph::load(&Definition { def, ..Definition::default() }).is_err());
            }
        }
        assert!(refused > 1000, "{refused}");
    }
}
