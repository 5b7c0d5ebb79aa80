//! Operations in progress, and the blocking and callback ways to complete them.

use std::ffi::c_void;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::Notify;
use tokio::task::{JoinHandle, coop::unconstrained};

use crate::error::{FIREMQ_ERROR_ABORTED, FIREMQ_ERROR_TIMEOUT, Failure, Result, catch, firemq_error, guard};
use crate::handle::{self, Out};
use crate::runtime;

/// A timeout that never expires. So does any other negative value.
#[allow(dead_code)] // only the header uses it
pub const FIREMQ_FOREVER: i64 = -1;

/// An operation that has started. firemq_wait or firemq_then completes and frees it.
pub struct firemq_call(State);

/// Aborts one call from any thread.
pub struct firemq_aborter(Arc<Notify>);

/// Runs once on the library thread. `error` is NULL on success. The receiver owns the error and the
/// results, which stay valid after the callback returns.
pub type firemq_callback = Option<unsafe extern "C" fn(context: *mut c_void, error: *mut firemq_error)>;

/// On success, a function that writes the results to the output pointers.
pub(crate) type Outcome = Result<Box<dyn FnOnce() + Send>>;

enum State {
    Done(Outcome),
    Running(JoinHandle<Outcome>, Arc<Notify>),
}

/// Blocks until the call completes or `timeout_ms` expires, and frees the call. A timeout aborts
/// the operation. In a callback it fails unless the call is ready.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_wait(call: *mut firemq_call, timeout_ms: i64) -> *mut firemq_error {
    guard(|| {
        let write = match handle::take(call)?.0 {
            State::Done(outcome) => outcome,
            State::Running(task, abort) => {
                let runtime = blocking_runtime().inspect_err(|_| task.abort())?;
                runtime.block_on(State::Running(task, abort).finish(timeout_ms))
            }
        };
        write.map(|write| write())
    })
}

/// Frees the call and runs `callback` exactly once, when the call completes or `timeout_ms`
/// expires. If this function returns an error, the callback never runs.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_then(
    call: *mut firemq_call,
    timeout_ms: i64,
    callback: firemq_callback,
    context: *mut c_void,
) -> *mut firemq_error {
    guard(|| {
        let state = handle::take(call)?.0;
        let Some(callback) = callback else {
            state.discard();
            return Err(Failure::null("callback"));
        };
        let context = context as usize; // a raw pointer is not Send
        runtime::get()?.spawn(async move {
            let outcome = state.finish(timeout_ms).await;
            callback(context as *mut c_void, guard(|| outcome.map(|write| write())));
        });
        Ok(())
    })
}

/// Waits up to `timeout_ms` and reports whether firemq_wait would return without blocking. The call
/// continues in either case. With 0 it never blocks, so an event loop can skip the callback.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_ready(call: *mut firemq_call, timeout_ms: i64) -> bool {
    let ready = catch(|| {
        let state = &mut handle::get_mut(call)?.0;
        let State::Running(task, _) = state else {
            return Ok(true);
        };
        let joined = match timeout_ms {
            0 => task.now_or_never(),
            _ => blocking_runtime()?.block_on(within(timeout_ms, task)),
        };
        let Some(joined) = joined else {
            return Ok(false);
        };
        *state = State::Done(joined.unwrap_or_else(|_| Err(Failure::panicked())));
        Ok(true)
    });
    ready.unwrap_or(true) // firemq_wait reports the same error at once
}

/// Aborts and frees a call instead of completing it, without blocking. Its results are discarded,
/// and a discarded delivery stays unacknowledged.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_call_free(call: *mut firemq_call) {
    drop(catch(|| handle::take(call).map(|call| call.0.discard())));
}

/// Returns an owned aborter. Get it before passing the call to firemq_wait or firemq_then.
/// Returns NULL if the call is ready or invalid, as there is nothing to abort.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_call_aborter(call: *const firemq_call) -> *mut firemq_aborter {
    match handle::get(call) {
        Ok(firemq_call(State::Running(_, abort))) => handle::new(firemq_aborter(abort.clone())),
        _ => std::ptr::null_mut(),
    }
}

/// Completes the call with FIREMQ_ERROR_ABORTED, unless it has a result first. NULL does nothing.
/// To stop a worker, use firemq_unsubscribe: a buffered message is a result that comes first.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_abort(aborter: *const firemq_aborter) {
    drop(catch(|| handle::get(aborter).map(|aborter| aborter.0.notify_one())));
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_aborter_free(aborter: *mut firemq_aborter) {
    handle::free(aborter);
}

impl State {
    fn discard(self) {
        if let State::Running(task, _) = self {
            task.abort();
        }
    }

    /// Joins the task even after the timeout, so that a result that races with it is not lost.
    async fn finish(self, timeout_ms: i64) -> Outcome {
        let (mut task, abort) = match self {
            State::Done(outcome) => return outcome,
            State::Running(task, abort) => (task, abort),
        };
        if let Some(joined) = within(timeout_ms, &mut task).await {
            return joined.map_err(|_| Failure::panicked())?;
        }
        abort.notify_one();
        task.await.map_err(|_| Failure::panicked())?.map_err(|failure| match failure.kind {
            FIREMQ_ERROR_ABORTED => Failure::new(FIREMQ_ERROR_TIMEOUT, format!("timed out after {timeout_ms} ms")),
            _ => failure,
        })
    }
}

async fn within<F: Future>(timeout_ms: i64, future: F) -> Option<F::Output> {
    match u64::try_from(timeout_ms) {
        Ok(0) => future.now_or_never(), // a timer would wait for its next tick
        Ok(ms) => tokio::time::timeout(Duration::from_millis(ms), future).await.ok(),
        Err(_) => Some(future.await),
    }
}

fn blocking_runtime() -> Result<&'static Runtime> {
    if Handle::try_current().is_ok() {
        return Err(Failure::invalid("cannot block in a callback; use firemq_then"));
    }
    runtime::get()
}

/// Runs the body of an exported function that returns a call.
pub(crate) fn start(body: impl FnOnce() -> Result<firemq_call>) -> *mut firemq_call {
    let call = catch(|| {
        let _context = runtime::get()?.enter();
        body()
    });
    handle::new(call.unwrap_or_else(|failure| done(Err(failure))))
}

pub(crate) fn done(outcome: Outcome) -> firemq_call {
    firemq_call(State::Done(outcome))
}

/// Polls the operation on the calling thread first. That keeps requests in call order, and an
/// operation that need not wait costs no thread switch.
pub(crate) fn run(operation: impl Future<Output = Outcome> + Send + 'static) -> Result<firemq_call> {
    let mut operation = Box::pin(operation);
    if let Some(outcome) = unconstrained(&mut operation).now_or_never() {
        return Ok(done(outcome));
    }
    let abort = Arc::new(Notify::new());
    let aborted = abort.clone();
    let task = runtime::get()?.spawn(async move {
        tokio::select! {
            biased;
            outcome = operation => outcome,
            () = aborted.notified() => Err(Failure::new(FIREMQ_ERROR_ABORTED, "the call was aborted")),
        }
    });
    Ok(firemq_call(State::Running(task, abort)))
}

/// The outcome of an operation without results.
pub(crate) fn unit(result: std::result::Result<(), sdk::Error>) -> Outcome {
    result?;
    Ok(Box::new(|| ()))
}

/// The outcome of an operation with one result.
pub(crate) unsafe fn output<T: 'static>(out: Out<T>, value: impl FnOnce() -> T + Send + 'static) -> Outcome {
    Ok(Box::new(|| out.set(value)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{FIREMQ_ERROR_INTERNAL, firemq_error_free};

    #[test]
    fn a_panic_becomes_an_error() {
        let on_caller = start(|| panic!("on the calling thread"));
        let on_worker = start(|| {
            run(async {
                tokio::task::yield_now().await;
                panic!("on the library thread")
            })
        });
        let in_output = start(|| Ok(done(Ok(Box::new(|| panic!("while writing results"))))));
        for call in [on_caller, on_worker, in_output] {
            unsafe {
                let error = firemq_wait(call, 60_000);
                assert_eq!(error.as_ref().map(|error| error.kind), Some(FIREMQ_ERROR_INTERNAL));
                firemq_error_free(error);
            }
        }
    }
}
