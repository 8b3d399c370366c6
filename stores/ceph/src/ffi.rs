//! The part of the librados C API that Stead uses. The library is loaded on first use and never unloaded.

use libloading::Library;
use std::ffi::{c_char, c_int, c_void};
use std::sync::OnceLock;
use stead_remote::StorageError;

pub(crate) type Handle = *mut c_void;
type Text = *const c_char;
type Callback = extern "C" fn(Handle, *mut c_void);

macro_rules! functions {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        pub(crate) struct Api {
            $(pub $name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)*
            _library: Library,
        }

        fn load() -> Result<Api, libloading::Error> {
            // SAFETY: the signatures are those of librados.h, whose ABI is fixed by the version in the file name.
            unsafe {
                let library = Library::new("librados.so.2")?;
                Ok(Api {
                    $($name: *library.get(concat!("rados_", stringify!($name), "\0").as_bytes())?,)*
                    _library: library,
                })
            }
        }
    };
}

functions! {
    create(*mut Handle, Text) -> c_int;
    conf_read_file(Handle, Text) -> c_int;
    conf_set(Handle, Text, Text) -> c_int;
    connect(Handle) -> c_int;
    shutdown(Handle);
    ioctx_create(Handle, Text, *mut Handle) -> c_int;
    ioctx_destroy(Handle);
    ioctx_set_namespace(Handle, Text);
    set_pool_full_try(Handle);
    aio_create_completion2(*mut c_void, Callback, *mut Handle) -> c_int;
    aio_get_return_value(Handle) -> c_int;
    aio_release(Handle);
    aio_write_full(Handle, Text, Handle, *const u8, usize) -> c_int;
    aio_read(Handle, Text, Handle, *mut u8, usize, u64) -> c_int;
    aio_remove(Handle, Text, Handle) -> c_int;
    nobjects_list_open(Handle, *mut Handle) -> c_int;
    nobjects_list_next(Handle, *mut Text, *mut Text, *mut Text) -> c_int;
    nobjects_list_close(Handle);
    mon_command(Handle, *const Text, usize, Text, usize, *mut *mut c_char, *mut usize, *mut *mut c_char, *mut usize) -> c_int;
    buffer_free(*mut c_char);
}

/// Loads the library. A failure is not cached, so installing it needs no restart.
pub(crate) fn api() -> Result<&'static Api, StorageError> {
    static API: OnceLock<Api> = OnceLock::new();
    if let Some(api) = API.get() {
        return Ok(api);
    }
    let missing =
        |error| format!("cannot load librados; install the package librados2 on every node ({error})");
    let api = load().map_err(|error| StorageError::Failed(missing(error)))?;
    // librados allocates a buffer for each message.
    stead_runtime::keep_large_buffers();
    Ok(API.get_or_init(|| api))
}
