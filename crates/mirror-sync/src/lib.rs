//! Copies upstream repositories into local trees and publishes them atomically.
