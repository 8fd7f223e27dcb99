//! Writes LLB.

use agent_engine::content::Digest;
use agent_engine::image::Platform;
use buildkit::pb::file_action::Action;
use buildkit::pb::op::Op;
use buildkit::pb::{self, Definition};
use prost::Message as _;

use crate::location::SourceFile;

/// The key of an operation's name in its description.
pub(super) const NAME: &str = "llb.customname";

/// An output of an operation; `None` is the empty file system.
pub(crate) type Edge = Option<pb::Input>;

/// The inputs of one operation, which refers to them by position.
#[derive(Debug, Default)]
pub(crate) struct Inputs(Vec<pb::Input>);

impl Inputs {
    pub(crate) fn add(&mut self, edge: &Edge) -> i64 {
        let Some(input) = edge else { return -1 };
        let known = self.0.iter().position(|known| known == input);
        known.unwrap_or_else(|| {
            self.0.push(input.clone());
            self.0.len() - 1
        }) as i64
    }
}

/// Operations so far, each after its inputs.
#[derive(Debug, Default)]
pub(crate) struct Llb {
    definition: Definition,
    /// Bytes of them.
    pub(crate) size: usize,
}

impl Llb {
    /// With line numbers in this file.
    pub(crate) fn of(file: &SourceFile) -> Self {
        let info = file.info();
        let source = Some(pb::Source { infos: vec![info], ..pb::Source::default() });
        Self { definition: Definition { source, ..Definition::default() }, size: 0 }
    }

    /// The graph of one source.
    pub(crate) fn source(source: pb::SourceOp, platform: Option<&Platform>, name: &str) -> Definition {
        let mut llb = Self::default();
        let edge = llb.add(Op::Source(source), Inputs::default(), platform, name);
        llb.finish(edge)
    }

    /// An operation that is there already keeps its name.
    pub(crate) fn add(&mut self, op: Op, inputs: Inputs, platform: Option<&Platform>, name: &str) -> Edge {
        let op =
            pb::Op { inputs: inputs.0, platform: platform.map(platform_to), constraints: None, op: Some(op) };
        let description = [(NAME.to_owned(), name.to_owned())].into();
        let digest =
            self.insert(op.encode_to_vec(), |_| pb::OpMetadata { description, ..pb::OpMetadata::default() });
        Some(pb::Input { digest, index: 0 })
    }

    fn insert(&mut self, bytes: Vec<u8>, metadata: impl FnOnce(&str) -> pb::OpMetadata) -> String {
        let digest = Digest::of(&bytes).to_string();
        self.definition.metadata.entry(digest.clone()).or_insert_with(|| {
            self.size += bytes.len();
            self.definition.def.push(bytes);
            metadata(&digest)
        });
        digest
    }

    /// File actions on `base`, which is input 0, each with what it copies from.
    pub(crate) fn files(&mut self, base: &Edge, actions: Vec<(Action, Edge)>, name: &str) -> Edge {
        let mut inputs = Inputs::default();
        let first = inputs.add(base);
        let unchained = |(action, from)| pb::FileAction {
            input: first,
            secondary_input: inputs.add(&from),
            output: -1,
            action: Some(action),
        };
        let mut actions: Vec<_> = actions.into_iter().map(unchained).collect();
        // Results of actions are numbered after the inputs.
        for (action, previous) in actions.iter_mut().skip(1).zip(inputs.0.len() as i64..) {
            action.input = previous;
        }
        actions.last_mut()?.output = 0;
        self.add(Op::File(pb::FileOp { actions }), inputs, None, name)
    }

    /// A file system of one file.
    pub(crate) fn inline_file(&mut self, name: &str, text: String, mode: i32) -> Edge {
        let file = pb::FileActionMkFile {
            path: format!("/{name}"),
            mode,
            data: text.into(),
            owner: None,
            timestamp: -1,
        };
        self.files(&None, vec![(Action::Mkfile(file), None)], "[internal] preparing inline document")
    }

    /// Takes over another graph, and returns its result.
    pub(crate) fn import(&mut self, other: &Definition) -> Edge {
        let (terminal, ops) = other.def.split_last()?;
        for op in ops {
            self.insert(op.clone(), |digest| other.metadata.get(digest).cloned().unwrap_or_default());
        }
        pb::Op::decode(terminal.as_slice()).ok()?.inputs.pop()
    }

    fn metadata(&mut self, edge: &Edge) -> Option<&mut pb::OpMetadata> {
        self.definition.metadata.get_mut(&edge.as_ref()?.digest)
    }

    /// Names an operation that has no name yet.
    pub(crate) fn name(&mut self, edge: &Edge, name: String) {
        if let Some(known) =
            self.metadata(edge).and_then(|it| it.description.get_mut(NAME)).filter(|it| it.is_empty())
        {
            *known = name;
        }
    }

    pub(crate) fn ignore_cache(&mut self, edge: &Edge) {
        if let Some(metadata) = self.metadata(edge) {
            metadata.ignore_cache = true;
        }
    }

    /// Notes the line that an operation comes from.
    pub(crate) fn locate(&mut self, edge: &Edge, line: usize) {
        if let (Some(input), Some(source)) = (edge, &mut self.definition.source) {
            let location = pb::Location { source_index: 0, ranges: vec![SourceFile::range(line)] };
            source.locations.entry(input.digest.clone()).or_default().locations.push(location);
        }
    }

    /// Ends with the operation that does nothing but name the result.
    pub(crate) fn finish(mut self, result: Edge) -> Definition {
        let Some(result) = result else { return Definition::default() };
        self.definition.def.push(pb::Op { inputs: vec![result], ..pb::Op::default() }.encode_to_vec());
        self.definition
    }
}

impl SourceFile {
    pub(crate) fn info(&self) -> pb::SourceInfo {
        pb::SourceInfo {
            filename: self.name.clone(),
            data: self.text.clone().into(),
            definition: None,
            language: "Dockerfile".to_owned(),
        }
    }

    pub(crate) fn range(line: usize) -> pb::Range {
        let start = Some(pb::Position { line: i32::try_from(line).unwrap_or_default(), character: 0 });
        pb::Range { start, end: start }
    }
}

pub(crate) fn platform_to(platform: &Platform) -> pb::Platform {
    let Platform { os, architecture, variant } = platform.clone();
    pb::Platform { architecture, os, variant, ..pb::Platform::default() }
}

/// The host's if there is none.
pub(crate) fn platform_from(platform: Option<pb::Platform>) -> Platform {
    platform.map_or_else(Platform::host, |pb::Platform { os, architecture, variant, .. }| Platform {
        os,
        architecture,
        variant,
    })
}
