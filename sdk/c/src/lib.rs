//! The C interface of the Rust SDK. cbindgen generates `include/firemq.h` from these sources, so
//! the comments on public items are the C reference.

#![allow(non_camel_case_types)]
// The preamble of the header, in cbindgen.toml, is the safety contract of every function.
#![allow(clippy::missing_safety_doc, unsafe_op_in_unsafe_fn)]

mod call;
mod client;
mod consume;
mod error;
mod handle;
mod message;
mod publish;
mod runtime;
mod text;
mod topology;
mod value;

/// Returns the library's version as a static string.
#[unsafe(no_mangle)]
pub extern "C" fn firemq_version() -> *const std::ffi::c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}
