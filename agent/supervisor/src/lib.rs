//! The tasks of this node. `agent_task` decides, as a pure function, the one next
//! move of one task; [`supervisor`] makes the moves, one at a time per task, on
//! a [`world::World`]; [`container`] is the world made of the engine.
//!
//! What a task has come to is read from its container, which carries the task's
//! id, so an agent that was killed goes on from what it finds. A task is one-shot;
//! the controller makes a new one. The one exception is a host that boots while no
//! controller answers, and only the list of the tasks that it then resumes is stored.
#![forbid(unsafe_code)]

mod admission;
mod archive;
pub mod container;
mod drain;
mod file;
mod generic;
mod hook;
mod names;
mod probe;
pub mod report;
mod resumable;
mod stack;
pub mod supervisor;
mod work;
pub mod world;
pub mod writers;

use agent_task::machine;
