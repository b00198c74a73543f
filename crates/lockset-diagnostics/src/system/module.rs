//! Lets the threads of this crate run in a plug-in or a DLL, whose host knows nothing of them.

pub(super) use imp::keep_loaded;
pub(crate) use imp::was_killed;

#[cfg(all(windows, not(miri)))]
mod imp {
    use core::ptr;
    use std::os::windows::io::AsRawHandle;
    use std::thread::JoinHandle;

    use windows_sys::Win32::Foundation::WAIT_OBJECT_0;
    use windows_sys::Win32::System::LibraryLoader::{
        GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS, GET_MODULE_HANDLE_EX_FLAG_PIN, GetModuleHandleExW,
    };
    use windows_sys::Win32::System::Threading::WaitForSingleObject;

    /// Keeps `FreeLibrary` from unmapping this code under a thread that runs it.
    pub(crate) fn keep_loaded() {
        let flags = GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS | GET_MODULE_HANDLE_EX_FLAG_PIN;
        let mut module = ptr::null_mut();
        // SAFETY: the call only looks up the address, and writes one handle.
        unsafe { GetModuleHandleExW(flags, keep_loaded as *const u16, &raw mut module) };
    }

    /// Returns whether a thread that should still run has ended. Windows ends all other threads
    /// before the exit handlers of a DLL, and `join` then panics.
    pub(crate) fn was_killed(thread: &JoinHandle<()>) -> bool {
        // SAFETY: the handle is open, and the call does not wait.
        unsafe { WaitForSingleObject(thread.as_raw_handle(), 0) == WAIT_OBJECT_0 }
    }
}

#[cfg(any(not(windows), miri))]
mod imp {
    use std::thread::JoinHandle;

    /// Keeps `dlclose` from unmapping this code under a thread that runs it.
    pub(crate) fn keep_loaded() {
        #[cfg(all(
            any(
                target_os = "linux",
                target_os = "android",
                target_os = "freebsd",
                target_vendor = "apple"
            ),
            not(any(target_feature = "crt-static", miri))
        ))]
        // SAFETY: `Dl_info` is plain data, and `dladdr` fills it with a name that lives as long as
        // this code. With `RTLD_NOLOAD`, `dlopen` loads and runs nothing.
        unsafe {
            let mut info = core::mem::zeroed();
            let flags = libc::RTLD_LAZY | libc::RTLD_NOLOAD | libc::RTLD_NODELETE;
            if libc::dladdr(keep_loaded as *const _, &raw mut info) != 0
                && libc::dlopen(info.dli_fname, flags).is_null()
            {
                // This code is in the program itself. The host must not find our error.
                libc::dlerror();
            }
        }
    }

    pub(crate) fn was_killed(_: &JoinHandle<()>) -> bool {
        false
    }
}
