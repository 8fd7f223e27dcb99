//! Lets `cargo unit CRATE` test one crate without compiling its dependencies again.
//!
//! Cargo enables only the features that the selected packages ask for. This package depends on the programs and on all
//! that tests use, so selecting it too gives the features of the whole workspace. It has no library, so none of it is built.

use agent as _;
use cli_reference as _;
use controller as _;
use ctl as _;
use expect_test as _;
use heck as _;
use opentelemetry_proto as _;
use proptest as _;
use prost_types as _;
use protox as _;
use test_ca as _;
use testkit as _;
use tokio as _;
use tokio_tungstenite as _;

fn main() {}
