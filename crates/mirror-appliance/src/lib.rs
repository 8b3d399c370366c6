//! Bootable images and signed upgrades for mirror edges.
