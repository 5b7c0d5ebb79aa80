//! Publishing with one confirm at a time, or with a window of messages in flight.

use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt;
use sdk::{Client, Confirm, PublishOptions, Publisher};
use tokio::sync::Mutex;

use crate::call::{Outcome, done, firemq_call, output, run, start, unit};
use crate::client::firemq_client;
use crate::error::{Failure, Result, firemq_error, guard};
use crate::handle::{self, Out};
use crate::message::firemq_properties;
use crate::text::{firemq_str, or_zeroed};
use crate::value::firemq_table;

/// Keeps a window of unconfirmed messages in flight, in call order.
pub struct firemq_publisher(Arc<Pipeline>);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct firemq_publish_options {
    pub properties: firemq_properties,
    pub headers: firemq_table,
    /// The broker does not write the message to disk.
    pub transient: bool,
    /// Fails with FIREMQ_ERROR_UNROUTABLE if no queue receives the message.
    pub mandatory: bool,
}

/// Publishes a message and completes with the broker's confirm. Messages are sent in call order,
/// and sent again after a reconnection if unconfirmed. The exchange "" routes to the queue named
/// `key`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_publish(
    client: *const firemq_client,
    exchange: firemq_str,
    key: firemq_str,
    body: firemq_str,
    options: *const firemq_publish_options,
) -> *mut firemq_call {
    start(|| {
        let pipeline = &handle::get(client)?.pipeline;
        match pipeline.send(exchange, key, body, options)? {
            Sending::Sent(confirm) => run(confirm.map(unit)),
            Sending::Waiting(sent) => run(async move { unit(sent.await?.await) }),
        }
    })
}

/// Creates a publisher with up to `window` unconfirmed messages.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_publisher_new(
    client: *const firemq_client,
    window: u32,
    publisher: *mut *mut firemq_publisher,
) -> *mut firemq_error {
    guard(|| {
        if window == 0 {
            return Err(Failure::invalid("window must be at least 1"));
        }
        let pipeline = Pipeline::new(&handle::get(client)?.client, window);
        Out::required(publisher).map(|out| out.set(|| handle::new(firemq_publisher(pipeline))))
    })
}

/// Completes when the message is in the window, without waiting for its confirm. It waits while the
/// window or the output buffer is full, or the broker blocks publishers. Unless `confirm` is NULL,
/// it receives a second call, which completes with this message's confirm.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_publisher_publish(
    publisher: *const firemq_publisher,
    exchange: firemq_str,
    key: firemq_str,
    body: firemq_str,
    options: *const firemq_publish_options,
    confirm: *mut *mut firemq_call,
) -> *mut firemq_call {
    start(|| {
        let (wanted, out) = (!confirm.is_null(), Out::optional(confirm));
        let finish = move |confirm: Confirm| -> Outcome {
            if !wanted {
                return unit(Ok(())); // saves an allocation per message
            }
            output(out, || start(|| run(confirm.map(unit))))
        };
        match handle::get(publisher)?.0.send(exchange, key, body, options)? {
            Sending::Sent(confirm) => Ok(done(finish(confirm))),
            Sending::Waiting(sent) => run(async move { finish(sent.await?) }),
        }
    })
}

/// Waits for the confirms of all earlier publishes. Fails with the first error among the confirms
/// since the previous flush.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_publisher_flush(publisher: *const firemq_publisher) -> *mut firemq_call {
    start(|| {
        let pipeline = handle::get(publisher)?.0.clone();
        run(async move {
            let _turn = pipeline.turn.lock().await;
            unit(pipeline.publisher.flush().await)
        })
    })
}

/// Gets the number of unconfirmed messages.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_publisher_in_flight(
    publisher: *const firemq_publisher,
    count: *mut usize,
) -> *mut firemq_error {
    guard(|| {
        let in_flight = handle::get(publisher)?.0.publisher.in_flight();
        Out::required(count).map(|out| out.set(|| in_flight))
    })
}

/// Does not flush.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_publisher_free(publisher: *mut firemq_publisher) {
    handle::free(publisher);
}

pub(crate) struct Pipeline {
    publisher: Publisher,
    /// A FIFO lock, held while a message waits for room, so that a later one cannot overtake it.
    /// It holds the previous message's options, whose allocations the next message reuses.
    turn: Mutex<PublishOptions>,
}

enum Sending<F> {
    Sent(Confirm),
    Waiting(F),
}

impl Pipeline {
    pub(crate) fn new(client: &Client, window: u32) -> Arc<Self> {
        Arc::new(Pipeline { publisher: client.publisher(window), turn: Mutex::default() })
    }

    /// Copies the arguments only if the message has to wait. An unfinished publish sends nothing.
    unsafe fn send(
        self: &Arc<Self>,
        exchange: firemq_str,
        key: firemq_str,
        body: firemq_str,
        options: *const firemq_publish_options,
    ) -> Result<Sending<impl Future<Output = Result<Confirm>> + 'static>> {
        let (exchange, key, body) = (exchange.str("exchange")?, key.str("key")?, body.bytes("body")?);
        if let Ok(mut reused) = self.turn.try_lock() {
            or_zeroed(options).store(&mut reused)?;
            if let Some(sent) = pin!(self.publisher.publish_with(exchange, key, body, &reused)).now_or_never() {
                return Ok(Sending::Sent(sent?));
            }
        }
        let mut copy = PublishOptions::default();
        or_zeroed(options).store(&mut copy)?;
        let (pipeline, exchange, key, body) = (self.clone(), exchange.to_owned(), key.to_owned(), body.to_vec());
        Ok(Sending::Waiting(async move {
            let _turn = pipeline.turn.lock().await;
            Ok(pipeline.publisher.publish_with(&exchange, &key, body, &copy).await?)
        }))
    }
}

impl firemq_publish_options {
    unsafe fn store(&self, to: &mut PublishOptions) -> Result<()> {
        to.persistent = !self.transient;
        to.mandatory = self.mandatory;
        self.properties.store(&mut to.properties)?;
        self.headers.store(&mut to.headers)
    }
}
