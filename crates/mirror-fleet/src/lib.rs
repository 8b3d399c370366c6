//! The mirror fleet file, and pure decisions about a fleet: placement, routing and registration.
