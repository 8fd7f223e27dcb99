//! A stack's tasks stay with their data.
