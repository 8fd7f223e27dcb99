//! What an agent does next about a task.
#![forbid(unsafe_code)]
