//! The process: its runtime, its memory and its limits.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::convert::Infallible;
use std::time::Duration;
use stead_runtime::{blocking, scaled};
use tokio::runtime::{Builder, Runtime};

/// Threads beside the async ones, at most. Blocking work (file reads, hashing) holds far fewer, as [`stead_runtime::Threads`]
/// bounds it; what is left is for async threads that block in place, whose tasks go on in one of these. They are
/// made when they are needed.
const BLOCKING_THREADS: usize = 512;
/// Modules finish their first background work within this time after the node is ready.
const STARTUP_WORK: Duration = Duration::from_secs(15);
/// A trim locks each heap in turn, for milliseconds, so it must be rare.
const TRIM_INTERVAL: Duration = Duration::from_secs(60);

/// A runtime with a worker for each core.
pub fn runtime() -> std::io::Result<Runtime> {
    let workers = std::thread::available_parallelism().map_or(2, usize::from);
    Builder::new_multi_thread()
        .worker_threads(workers)
        .max_blocking_threads(BLOCKING_THREADS)
        .thread_keep_alive(Duration::from_secs(5))
        .thread_name("stead")
        .enable_all()
        .build()
}

/// Has the C library give memory back. By default each thread gets heaps of its own (up to eight for each core),
/// and after the first large buffer is freed, large buffers are cut from these heaps, which then stay resident in
/// pieces: 100 MiB after uploads from four clients, 58 with this. To be called while there is one thread.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)] // no crate offers this call as a safe one
pub fn tune_memory() {
    /// From this size on, a buffer is a mapping of its own, and gone when it is freed.
    const OWN_MAPPING_BYTES: libc::c_int = 512 * 1024;
    /// Free memory at the end of a heap that is kept. Less, and busy heaps shrink and grow all the time.
    const KEPT_BYTES: libc::c_int = 2 * 1024 * 1024;
    let cores = std::thread::available_parallelism().map_or(2, usize::from);
    let heaps = libc::c_int::try_from(cores.max(2)).unwrap_or(libc::c_int::MAX);
    // SAFETY: `mallopt` takes two integers and keeps no reference; a parameter that it does not know it ignores.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, heaps);
        libc::mallopt(libc::M_MMAP_THRESHOLD, OWN_MAPPING_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT_BYTES);
    }
}

/// Elsewhere the C library's ways are its own.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn tune_memory() {}

/// Returns unused memory to the kernel, from the end of startup on.
///
/// The C library shrinks a heap only at its end, so the free space between live buffers would stay resident.
pub async fn release_memory() -> Infallible {
    tokio::time::sleep(STARTUP_WORK).await;
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    unmap_code();
    loop {
        blocking(trim_heaps).await;
        tokio::time::sleep(scaled(TRIM_INTERVAL)).await;
    }
}

#[allow(unsafe_code)]
fn trim_heaps() {
    // SAFETY: `malloc_trim` takes an integer and locks the allocator.
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Unmaps the code that only startup needs.
///
/// The pages stay in the page cache, and those in use are mapped again at their next access.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code)]
fn unmap_code() {
    /// Stops after the first object, which is the executable.
    unsafe extern "C" fn unmap(info: *mut libc::dl_phdr_info, _: usize, _: *mut libc::c_void) -> libc::c_int {
        // SAFETY: the C library passes a valid description, with `dlpi_phnum` headers.
        let (base, headers) = unsafe {
            let info = &*info;
            let headers = std::slice::from_raw_parts(info.dlpi_phdr, info.dlpi_phnum.into());
            (info.dlpi_addr as usize, headers)
        };
        let page = rustix::param::page_size();
        for header in headers {
            let start = base + header.p_vaddr as usize;
            let end = (start + header.p_filesz as usize) / page * page;
            let start = start.next_multiple_of(page);
            if header.p_type == libc::PT_LOAD && header.p_flags & libc::PF_W == 0 && start < end {
                // SAFETY: these pages were never writable, so the file has the same content.
                unsafe { libc::madvise(start as *mut libc::c_void, end - start, libc::MADV_DONTNEED) };
            }
        }
        1
    }
    // SAFETY: the callback ignores its data pointer.
    unsafe { libc::dl_iterate_phdr(Some(unmap), std::ptr::null_mut()) };
}

/// Raises the number of files that may be open as far as the system lets us: each connection is one.
/// Answers the limit that holds.
pub fn raise_open_files() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current < limit.maximum {
        let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
        if let Err(e) = setrlimit(Resource::Nofile, raised) {
            tracing::warn!(error = %e, "cannot raise the open file limit");
        }
    }
    getrlimit(Resource::Nofile).current
}
