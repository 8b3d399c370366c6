//! Builds images from Dockerfiles, as jobs.
