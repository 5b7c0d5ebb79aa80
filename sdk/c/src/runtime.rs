//! The thread that runs connections and callbacks, and its replacement after a fork.

use std::sync::Once;
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};

use tokio::runtime::{Builder, Runtime};

use crate::error::{Failure, Result};

/// Never freed once set. A forked child abandons it, because its thread exists only in the parent.
static RUNTIME: AtomicPtr<Runtime> = AtomicPtr::new(std::ptr::null_mut());
static FORKS: AtomicU32 = AtomicU32::new(0);

/// Differs between a process and its forked children, and is cheaper than getpid.
pub(crate) fn generation() -> u32 {
    FORKS.load(Ordering::Relaxed)
}

pub(crate) fn get() -> Result<&'static Runtime> {
    // SAFETY: the pointer is null or a leaked box.
    if let Some(runtime) = unsafe { RUNTIME.load(Ordering::Acquire).as_ref() } {
        return Ok(runtime);
    }
    static WATCH_FORKS: Once = Once::new();
    // SAFETY: the handler only writes atomics, which is async-signal-safe.
    WATCH_FORKS.call_once(|| unsafe {
        libc::pthread_atfork(None, None, Some(forked));
    });
    let built = Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("firemq")
        .on_thread_start(block_signals)
        .enable_all()
        .build()
        .map_err(|e| Failure::internal(format!("cannot start the I/O thread: {e}; check the process's limits")))?;
    let built = Box::into_raw(Box::new(built));
    if RUNTIME.compare_exchange(std::ptr::null_mut(), built, Ordering::AcqRel, Ordering::Acquire).is_err() {
        // SAFETY: another thread installed its runtime first, so this one was never shared.
        unsafe { Box::from_raw(built) }.shutdown_background();
    }
    get()
}

extern "C" fn forked() {
    FORKS.fetch_add(1, Ordering::Relaxed);
    RUNTIME.store(std::ptr::null_mut(), Ordering::Release);
}

/// Leaves signals to the application's threads. A C program does not ignore SIGPIPE by default, so
/// a write to a closed socket would otherwise kill it.
fn block_signals() {
    let mut all = std::mem::MaybeUninit::uninit();
    // SAFETY: sigfillset initialises the set.
    unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_BLOCK, all.as_ptr(), std::ptr::null_mut());
    }
}
