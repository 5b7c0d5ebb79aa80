//! Strings and byte buffers with lengths.

use std::ffi::c_char;

use crate::error::{Failure, Result};

/// UTF-8 text, or any bytes for a body or binary value. `data` can be NULL if `len` is 0.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct firemq_str {
    pub data: *const c_char,
    pub len: usize,
}

/// Frees a string that is documented as owned. Only owned strings are also NUL-terminated.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_str_free(text: firemq_str) {
    if !text.data.is_null() {
        drop(Box::from_raw(std::ptr::slice_from_raw_parts_mut(text.data.cast::<u8>().cast_mut(), text.len + 1)));
    }
}

impl firemq_str {
    /// An empty value points to a real byte, because C forbids a dangling pointer even in memcpy.
    pub(crate) fn borrowed(bytes: &(impl AsRef<[u8]> + ?Sized)) -> Self {
        let bytes = bytes.as_ref();
        let data = if bytes.is_empty() { std::ptr::from_ref(&0) } else { bytes.as_ptr() };
        firemq_str { data: data.cast(), len: bytes.len() }
    }

    pub(crate) fn owned(text: String) -> Self {
        let len = text.len();
        firemq_str { data: Box::into_raw((text + "\0").into_boxed_str()).cast(), len }
    }

    pub(crate) unsafe fn bytes<'a>(self, name: &str) -> Result<&'a [u8]> {
        slice(self.data.cast(), self.len, name)
    }

    pub(crate) unsafe fn str<'a>(self, name: &str) -> Result<&'a str> {
        std::str::from_utf8(self.bytes(name)?).map_err(|_| Failure::invalid(format!("{name} must be UTF-8")))
    }

    pub(crate) unsafe fn string(self, name: &str) -> Result<String> {
        self.str(name).map(str::to_owned)
    }

    pub(crate) unsafe fn optional(self, name: &str) -> Result<Option<String>> {
        (self.len > 0).then(|| self.string(name)).transpose()
    }

    /// Like `optional`, but reuses the allocation of `to`.
    #[inline]
    pub(crate) unsafe fn store(self, name: &str, to: &mut Option<String>) -> Result<()> {
        if self.len == 0 {
            *to = None;
        } else {
            self.str(name)?.clone_into(to.get_or_insert_default());
        }
        Ok(())
    }
}

pub(crate) unsafe fn slice<'a, T>(data: *const T, len: usize, name: &str) -> Result<&'a [T]> {
    if len == 0 {
        return Ok(&[]);
    }
    if data.is_null() || len > isize::MAX as usize / size_of::<T>() {
        return Err(Failure::invalid(format!("{name} must point to as many elements as its length, {len}")));
    }
    Ok(std::slice::from_raw_parts(data, len))
}

/// Copies an options struct. NULL selects the defaults.
pub(crate) unsafe fn or_zeroed<T: Copy>(options: *const T) -> T {
    options.as_ref().copied().unwrap_or_else(|| std::mem::zeroed())
}
