//! Questions about stacks.

use std::sync::Arc;

use crate::{
    object::{Service, Stack, is_of_stack},
    state::State,
};

impl State {
    /// A stack by its name.
    #[must_use]
    pub fn stack(&self, name: &str) -> Option<&Arc<Stack>> {
        self.stacks.get(name)
    }

    /// All stacks, by name.
    pub fn stacks(&self) -> impl Iterator<Item = &Arc<Stack>> {
        self.stacks.values()
    }

    /// The services that carry the label of a stack.
    pub fn services_of_stack<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
        self.services().filter(move |service| is_of_stack(&service.spec.labels, name))
    }
}
