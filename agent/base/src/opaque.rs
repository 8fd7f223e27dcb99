//! A box that the compiler does not look into.
//!
//! For each future that holds a handle of the engine, rustc proves `Send` field by field, down into the database and the
//! HTTP client. Behind a trait object that is proved once, which shortens the build of every crate that calls the engine.

use std::borrow::BorrowMut;
use std::fmt;
use std::ops::{Deref, DerefMut};

/// Used as the value itself, at the price of one indirect call.
pub struct Opaque<T>(Box<dyn BorrowMut<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Boxes the value.
    pub fn new(value: T) -> Self {
        Self(Box::new(value))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}

impl<T> DerefMut for Opaque<T> {
    fn deref_mut(&mut self) -> &mut T {
        (*self.0).borrow_mut()
    }
}

impl<T: fmt::Debug> fmt::Debug for Opaque<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
