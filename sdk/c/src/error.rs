//! Errors, and the barrier that turns panics into errors.

use std::ffi::{CString, c_char};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// An argument or URL is invalid. Nothing was sent.
pub const FIREMQ_ERROR_INVALID: i32 = 1;
/// The broker rejected a request or the login.
pub const FIREMQ_ERROR_SERVER: i32 = 2;
/// No queue received a mandatory message. The code is 312.
pub const FIREMQ_ERROR_UNROUTABLE: i32 = 3;
/// The broker rejected a published message.
pub const FIREMQ_ERROR_NACKED: i32 = 4;
/// The broker cancelled the subscription, for example because its queue was deleted.
pub const FIREMQ_ERROR_CANCELLED: i32 = 5;
/// firemq_unsubscribe ended the subscription.
pub const FIREMQ_ERROR_UNSUBSCRIBED: i32 = 6;
/// The client is closed, or did not reconnect within reconnect_wait_ms.
pub const FIREMQ_ERROR_CLOSED: i32 = 7;
/// The first connection failed.
pub const FIREMQ_ERROR_IO: i32 = 8;
/// The timeout of firemq_wait or firemq_then expired.
pub const FIREMQ_ERROR_TIMEOUT: i32 = 9;
/// firemq_abort ended the call.
pub const FIREMQ_ERROR_ABORTED: i32 = 10;
/// The library panicked or could not start its thread.
pub const FIREMQ_ERROR_INTERNAL: i32 = 11;

/// A read-only error. Functions return NULL on success.
#[repr(C)]
pub struct firemq_error {
    /// A FIREMQ_ERROR_ constant.
    pub kind: i32,
    /// The AMQP reply code, or 0.
    pub code: u16,
    /// The broker closed the connection with this error.
    pub fatal: bool,
    /// NUL-terminated UTF-8.
    pub message: *const c_char,
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_error_free(error: *mut firemq_error) {
    if !error.is_null() {
        drop(CString::from_raw(Box::from_raw(error).message.cast_mut()));
    }
}

pub(crate) type Result<T> = std::result::Result<T, Failure>;

/// An error that has not crossed the boundary yet.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) kind: i32,
    code: u16,
    fatal: bool,
    message: String,
}

impl Failure {
    pub(crate) fn new(kind: i32, message: impl Into<String>) -> Self {
        Failure { kind, code: 0, fatal: false, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Failure::new(FIREMQ_ERROR_INVALID, message)
    }

    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Failure::new(FIREMQ_ERROR_INTERNAL, message)
    }

    pub(crate) fn null(name: &str) -> Self {
        Failure::invalid(format!("{name} must not be NULL"))
    }

    pub(crate) fn panicked() -> Self {
        Failure::internal("BUG: the FireMQ library panicked; report the message on stderr")
    }

    pub(crate) fn export(self) -> *mut firemq_error {
        let Failure { kind, code, fatal, message } = self;
        let message = CString::new(message.replace('\0', "\\0")).unwrap_or_default().into_raw();
        Box::into_raw(Box::new(firemq_error { kind, code, fatal, message }))
    }
}

impl From<sdk::Error> for Failure {
    fn from(error: sdk::Error) -> Self {
        let (kind, code) = match error {
            sdk::Error::Invalid(_) => (FIREMQ_ERROR_INVALID, 0),
            sdk::Error::Server { code, .. } => (FIREMQ_ERROR_SERVER, code),
            sdk::Error::Unroutable => (FIREMQ_ERROR_UNROUTABLE, 312),
            sdk::Error::Nacked { code, .. } => (FIREMQ_ERROR_NACKED, code),
            sdk::Error::Cancelled { code, .. } => (FIREMQ_ERROR_CANCELLED, code),
            sdk::Error::Unsubscribed => (FIREMQ_ERROR_UNSUBSCRIBED, 0),
            sdk::Error::Closed(_) => (FIREMQ_ERROR_CLOSED, 0),
            sdk::Error::Io(_) => (FIREMQ_ERROR_IO, 0),
            _ => (FIREMQ_ERROR_INTERNAL, 0),
        };
        let fatal = matches!(error, sdk::Error::Server { fatal: true, .. });
        Failure { kind, code, fatal, message: error.to_string() }
    }
}

pub(crate) fn catch<T>(body: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|_| Err(Failure::panicked()))
}

/// Runs the body of an exported function that returns an error.
pub(crate) fn guard(body: impl FnOnce() -> Result<()>) -> *mut firemq_error {
    catch(body).map_or_else(Failure::export, |()| std::ptr::null_mut())
}
