//! Returns free memory to the system at each checkpoint, and before large buffers are needed.
#![allow(unsafe_code)]

/// glibc keeps the free pages inside its heap, and maps large buffers on top of them. After a million titles have been
/// imported, those pages are hundreds of megabytes.
pub(super) fn trim() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        // SAFETY: this is the signature in malloc.h. The function is thread-safe, and accepts any argument.
        unsafe extern "C" {
            safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
        }
        malloc_trim(0);
    }
}
