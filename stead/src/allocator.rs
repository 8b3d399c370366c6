//! The global allocator: mimalloc for a node's small allocations, and the C library for everything else.
//!
//! A request makes hundreds of small allocations, and often frees them on another thread. Large buffers stay
//! with the C library, which [`tune_memory`](crate::process::tune_memory) makes return them at once. Commands
//! and helper processes never use mimalloc, because its first reservation exceeds their memory limits.

#![allow(unsafe_code)]

use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicBool, Ordering};

const SMALL_BYTES: usize = 8 << 10;

static ENABLED: AtomicBool = AtomicBool::new(false);

#[global_allocator]
static ALLOCATOR: BySize = BySize;

struct BySize;

/// Starts to use mimalloc. Earlier allocations stay valid.
pub fn enable() {
    ENABLED.store(true, Ordering::Relaxed);
}

fn is_small(size: usize) -> bool {
    size <= SMALL_BYTES && ENABLED.load(Ordering::Relaxed)
}

fn is_from_mimalloc(pointer: *mut u8, layout: Layout) -> bool {
    // SAFETY: this looks the address up in mimalloc's page map, and accepts any pointer.
    is_small(layout.size()) && unsafe { mimalloc::sys::mi_any_heap_contains(pointer.cast()) }
}

// SAFETY: each method passes its caller's guarantees on, and a block returns to the allocator that made it. A
// thread that holds a block of mimalloc has seen `ENABLED` set, because it is set before the first one exists.
unsafe impl GlobalAlloc for BySize {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        unsafe {
            match is_small(layout.size()) {
                true => MiMalloc.alloc(layout),
                false => System.alloc(layout),
            }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: see above.
        unsafe {
            match is_small(layout.size()) {
                true => MiMalloc.alloc_zeroed(layout),
                false => System.alloc_zeroed(layout),
            }
        }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: see above.
        unsafe {
            match is_from_mimalloc(pointer, layout) {
                true => MiMalloc.dealloc(pointer, layout),
                false => System.dealloc(pointer, layout),
            }
        }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: see above. A block moves only when it grows, so the new one has room for the old content.
        unsafe {
            if !is_from_mimalloc(pointer, layout) {
                return System.realloc(pointer, layout, size);
            }
            if is_small(size) {
                return MiMalloc.realloc(pointer, layout, size);
            }
            let moved = System.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if !moved.is_null() {
                moved.copy_from_nonoverlapping(pointer, layout.size());
                MiMalloc.dealloc(pointer, layout);
            }
            moved
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_in_mimalloc(bytes: &mut Vec<u8>) -> bool {
        is_from_mimalloc(bytes.as_mut_ptr(), Layout::array::<u8>(bytes.capacity()).unwrap())
    }

    #[test]
    fn blocks_keep_their_content_when_they_change_size_or_allocator() {
        let early = vec![7_u8; 100];
        enable();
        for (mut bytes, is_late) in [(early, false), (vec![7; 100], true)] {
            assert_eq!(is_in_mimalloc(&mut bytes), is_late);
            bytes.reserve_exact(SMALL_BYTES - 100);
            assert_eq!(is_in_mimalloc(&mut bytes), is_late);
            bytes.reserve_exact(SMALL_BYTES);
            assert!(!is_in_mimalloc(&mut bytes));
            bytes.shrink_to_fit();
            assert!(!is_in_mimalloc(&mut bytes));
            assert_eq!(bytes, [7; 100]);
        }
    }
}
