//! Opaque handles and output pointers.

use std::any::{TypeId, type_name};

use crate::error::{Failure, Result, catch};
use crate::runtime;

/// The layout of the first two fields is the same for every `T`.
#[repr(C)]
pub(crate) struct Tagged<T> {
    kind: TypeId,
    generation: u32,
    value: T,
}

impl<T: 'static> Tagged<T> {
    pub(crate) fn new(value: T) -> Box<Self> {
        Box::new(Tagged { kind: TypeId::of::<T>(), generation: runtime::generation(), value })
    }

    pub(crate) fn export(self: Box<Self>) -> *mut T {
        Box::into_raw(self).cast()
    }
}

pub(crate) fn new<T: 'static>(value: T) -> *mut T {
    Tagged::new(value).export()
}

/// Checks the type too, because bindings pass handles as untyped pointers.
unsafe fn check<T: 'static>(handle: *const T) -> Result<*mut Tagged<T>> {
    let name = || type_name::<T>().rsplit(':').next().unwrap_or_default();
    let tag = handle.cast::<Tagged<()>>().as_ref().ok_or_else(|| Failure::null(name()))?;
    if tag.kind != TypeId::of::<T>() {
        return Err(Failure::invalid(format!("the handle is not a {}", name())));
    }
    if tag.generation != runtime::generation() {
        return Err(Failure::invalid(format!("the {} was created before fork; connect again in this process", name())));
    }
    Ok(handle.cast_mut().cast())
}

pub(crate) unsafe fn get<'a, T: 'static>(handle: *const T) -> Result<&'a T> {
    Ok(&(*check(handle)?).value)
}

pub(crate) unsafe fn get_mut<'a, T: 'static>(handle: *mut T) -> Result<&'a mut T> {
    Ok(&mut (*check(handle)?).value)
}

pub(crate) unsafe fn take<T: 'static>(handle: *mut T) -> Result<T> {
    Ok(Box::from_raw(check(handle)?).value)
}

/// Leaks a handle from before a fork, because a thread of the parent may have held its locks.
pub(crate) unsafe fn free<T: 'static>(handle: *mut T) {
    drop(catch(|| check(handle).map(|tagged| drop(Box::from_raw(tagged)))));
}

/// An output pointer, which the caller keeps valid until the call completes.
pub(crate) struct Out<T>(*mut T);

// SAFETY: it is written once, by the thread that completes the call.
unsafe impl<T> Send for Out<T> {}

impl<T> Out<T> {
    pub(crate) fn optional(pointer: *mut T) -> Self {
        Out(pointer)
    }

    pub(crate) fn required(pointer: *mut T) -> Result<Self> {
        if pointer.is_null() {
            return Err(Failure::null("the output pointer"));
        }
        Ok(Out(pointer))
    }

    /// Creates the value only if there is a pointer, and so an owner to free it.
    pub(crate) unsafe fn set(self, value: impl FnOnce() -> T) {
        if !self.0.is_null() {
            self.0.write(value());
        }
    }
}
