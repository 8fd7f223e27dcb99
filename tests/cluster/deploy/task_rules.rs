//! How agents run a stack's tasks: volumes of slots, health checks, own names and rights.
