//! The mesh endpoint of a joining node.

use crate::mesh::Mesh;
use std::sync::Arc;

/// The endpoint that a node joined through. Dropping the last clone closes it.
#[derive(Clone)]
pub struct Endpoint(Arc<CloseOnDrop>);

struct CloseOnDrop(Arc<Mesh>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close_in_background();
    }
}

impl Endpoint {
    pub(crate) fn new(mesh: Arc<Mesh>) -> Self {
        Self(Arc::new(CloseOnDrop(mesh)))
    }

    pub(crate) fn mesh(&self) -> &Arc<Mesh> {
        &self.0.0
    }

    /// The UDP port.
    pub fn port(&self) -> u16 {
        self.mesh().port()
    }
}
