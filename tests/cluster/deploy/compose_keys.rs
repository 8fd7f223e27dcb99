//! Keys of a Compose file that mean on a cluster what they mean under Compose.
