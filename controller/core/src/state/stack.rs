//! Questions about stacks.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    ids::ServiceId,
    object::variables::{Owner, Variables},
    object::{STACK_LABEL, Service, Stack, git::Follow, preview::Preview, start_check::StartCheck},
    spec::ContainerSpec,
    state::State,
};

impl State {
    /// A stack by its name.
    #[must_use]
    pub fn stack(&self, name: &str) -> Option<&Arc<Stack>> {
        self.stacks.get(name)
    }

    /// The stack that the controllers deployed a container as part of. `docker stack deploy` makes none.
    #[must_use]
    pub fn stack_of(&self, container: &ContainerSpec) -> Option<&Arc<Stack>> {
        self.stack(container.labels.get(STACK_LABEL)?)
    }

    /// All stacks, by name.
    pub fn stacks(&self) -> impl Iterator<Item = &Arc<Stack>> {
        self.stacks.values()
    }

    /// The names of all stacks, with those that `docker stack deploy` made, which are only labels on services.
    #[must_use]
    pub fn stack_names(&self) -> BTreeSet<&str> {
        let labels = self.services().filter_map(|service| service.spec.labels.get(STACK_LABEL));
        self.stacks.keys().chain(labels).map(String::as_str).collect()
    }

    /// What makes this stack a preview. It outlasts the stack until all nodes have cleaned up.
    #[must_use]
    pub fn preview(&self, stack: &str) -> Option<&Arc<Preview>> {
        self.previews.get(stack)
    }

    /// All previews, by the names of their stacks.
    pub fn previews(&self) -> impl Iterator<Item = (&String, &Arc<Preview>)> {
        self.previews.iter()
    }

    /// Whether a preview of this name runs.
    #[must_use]
    pub fn is_preview(&self, stack: &str) -> bool {
        self.preview(stack).is_some_and(|preview| preview.cleanup.is_none())
    }

    /// What this stack follows in git.
    #[must_use]
    pub fn follow(&self, stack: &str) -> Option<&Arc<Follow>> {
        self.follows.get(stack)
    }

    /// All stacks that follow git, by name.
    pub fn follows(&self) -> impl Iterator<Item = (&String, &Arc<Follow>)> {
        self.follows.iter()
    }

    /// The checks that this stack starts from its backup.
    #[must_use]
    pub fn start_check(&self, stack: &str) -> Option<&Arc<StartCheck>> {
        self.start_checks.get(stack)
    }

    /// Those of all stacks, by name.
    pub fn start_checks(&self) -> impl Iterator<Item = (&String, &Arc<StartCheck>)> {
        self.start_checks.iter()
    }

    /// The variables of a stack, or of its previews.
    #[must_use]
    pub fn variables(&self, owner: &Owner) -> Option<&Arc<Variables>> {
        self.variables.get(&owner.key())
    }

    /// The services that carry the label of a stack.
    pub fn services_of_stack<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
        let range = (name.to_owned(), ServiceId::MIN)..=(name.to_owned(), ServiceId::MAX);
        self.index.stack_services.range(range).filter_map(|(_, id)| self.service(id))
    }
}
