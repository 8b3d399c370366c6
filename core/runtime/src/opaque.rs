//! A shared pointer that shortens compile times.

use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::Arc;

/// An `Arc<T>` whose `Send` and `Sync` are proved once, when it is created.
///
/// The compiler otherwise walks all fields of `T` again for every future that refers to it. Use it for large shared
/// state. Each dereference costs one virtual call.
pub struct Opaque<T: 'static>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync> Opaque<T> {
    /// Moves `value` to the heap.
    pub fn new(value: T) -> Self {
        Arc::new(value).into()
    }
}

impl<T: Send + Sync> From<Arc<T>> for Opaque<T> {
    fn from(shared: Arc<T>) -> Self {
        Self(shared)
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
