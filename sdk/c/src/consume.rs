//! Subscriptions to queues and streams.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::{Duration, UNIX_EPOCH};

use futures_util::StreamExt;
use sdk::{Offset, StreamOptions, SubscribeOptions, Subscription};
use tokio::sync::Notify;

use crate::call::{done, firemq_call, output, run, start, unit};
use crate::client::{firemq_client, share};
use crate::error::{Failure, Result, firemq_error, guard};
use crate::handle::{self, Out, Tagged};
use crate::message::{self, firemq_message};
use crate::text::{firemq_str, or_zeroed};
use crate::value::firemq_table;

/// The next message that is published.
pub const FIREMQ_OFFSET_NEXT: i32 = 0;
/// The oldest retained message.
pub const FIREMQ_OFFSET_FIRST: i32 = 1;
/// The most recently written batch.
pub const FIREMQ_OFFSET_LAST: i32 = 2;
/// The message at offset `value`.
pub const FIREMQ_OFFSET_AT: i32 = 3;
/// The first message received at or after `value`, in Unix milliseconds.
pub const FIREMQ_OFFSET_TIME: i32 = 4;
/// The first message at most `value` milliseconds old, rounded up to whole seconds.
pub const FIREMQ_OFFSET_AGE: i32 = 5;

/// A consumer. It buffers at most `prefetch` messages and resumes after a reconnection.
pub struct firemq_subscription(Arc<Consumer>);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct firemq_subscribe_options {
    pub args: firemq_table,
    /// The consumer tag. The broker generates one if it is empty.
    pub tag: firemq_str,
    /// The limit of unacknowledged messages. Default 100.
    pub prefetch: u32,
    /// Messages count as acknowledged when the broker sends them.
    pub no_ack: bool,
    /// Fails unless this is the queue's only consumer.
    pub exclusive: bool,
}

/// Where a subscription starts in a stream.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct firemq_stream_options {
    /// If an offset is committed under this name, the subscription starts after it instead.
    pub consumer_name: firemq_str,
    pub value: u64,
    /// A FIREMQ_OFFSET_ constant.
    pub offset: i32,
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_subscribe(
    client: *const firemq_client,
    queue: firemq_str,
    options: *const firemq_subscribe_options,
    subscription: *mut *mut firemq_subscription,
) -> *mut firemq_call {
    start(|| {
        let (client, queue, out) = (share(client)?, queue.string("queue")?, Out::required(subscription)?);
        let options = or_zeroed(options).import()?;
        run(async move {
            let subscription = client.subscribe(&queue, options).await?;
            output(out, || export(subscription))
        })
    })
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_subscribe_stream(
    client: *const firemq_client,
    stream: firemq_str,
    from: *const firemq_stream_options,
    options: *const firemq_subscribe_options,
    subscription: *mut *mut firemq_subscription,
) -> *mut firemq_call {
    start(|| {
        let (client, stream, out) = (share(client)?, stream.string("stream")?, Out::required(subscription)?);
        let (from, options) = (or_zeroed(from).import()?, or_zeroed(options).import()?);
        run(async move {
            let subscription = client.subscribe_stream(&stream, from, options).await?;
            output(out, || export(subscription))
        })
    })
}

/// Waits for the next delivery. Concurrent calls receive messages in call order. A timeout or abort
/// loses no message. When the subscription has ended, it fails with FIREMQ_ERROR_UNSUBSCRIBED,
/// FIREMQ_ERROR_CANCELLED or FIREMQ_ERROR_CLOSED.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_next(
    subscription: *const firemq_subscription,
    message: *mut *mut firemq_message,
) -> *mut firemq_call {
    start(|| {
        let (consumer, out) = (&handle::get(subscription)?.0, Out::required(message)?);
        if let Ok(_turn) = consumer.turn.try_lock()
            && let Poll::Ready(outcome) = consumer.poll()
        {
            return outcome.map(|message| done(output(out, || message.export())));
        }
        let consumer = consumer.clone();
        run(async move {
            let _turn = consumer.turn.lock().await;
            loop {
                let changed = consumer.changed.0.notified();
                match consumer.poll() {
                    Poll::Ready(outcome) => return outcome.and_then(|message| output(out, || message.export())),
                    Poll::Pending => changed.await,
                }
            }
        })
    })
}

/// Like firemq_next, but takes a message only if one is buffered, and the call is then ready at
/// once. Otherwise the call completes with NULL when it is time to poll again. A worker that stops
/// during the wait therefore holds no delivery that would count toward a delivery limit.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_poll(
    subscription: *const firemq_subscription,
    message: *mut *mut firemq_message,
) -> *mut firemq_call {
    start(|| {
        let (consumer, out) = (handle::get(subscription)?.0.clone(), Out::required(message)?);
        run(async move {
            let changed = consumer.changed.0.notified();
            if let Poll::Ready(outcome) = consumer.poll() {
                return outcome.and_then(|message| output(out, || message.export()));
            }
            changed.await;
            output(out, std::ptr::null_mut)
        })
    })
}

/// Ends the subscription and requeues its buffered messages. With `no_ack`, firemq_next still
/// returns them. Messages already returned can still be settled.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_unsubscribe(subscription: *const firemq_subscription) -> *mut firemq_call {
    start(|| {
        let request = handle::get(subscription)?.0.lock().unsubscribe();
        run(async move { unit(request.await) })
    })
}

/// Gets the queue's name as an owned string. A reconnection changes a generated name.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_subscription_queue(
    subscription: *const firemq_subscription,
    queue: *mut firemq_str,
) -> *mut firemq_error {
    guard(|| {
        let name = handle::get(subscription)?.0.lock().queue();
        Out::required(queue).map(|out| out.set(|| firemq_str::owned(name)))
    })
}

/// Unsubscribes in the background, once no firemq_next or firemq_poll is pending.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_subscription_free(subscription: *mut firemq_subscription) {
    handle::free(subscription);
}

/// Fetches one message. The result is NULL if the queue is empty.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_get(
    client: *const firemq_client,
    queue: firemq_str,
    no_ack: bool,
    message: *mut *mut firemq_message,
) -> *mut firemq_call {
    start(|| {
        let (client, queue, out) = (share(client)?, queue.string("queue")?, Out::required(message)?);
        run(async move {
            let message = client.get(&queue, no_ack).await?;
            output(out, || message.map_or(std::ptr::null_mut(), |message| message::boxed(message).export()))
        })
    })
}

/// Durably stores the offset of the last message that the named consumer has processed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_commit_offset(
    client: *const firemq_client,
    stream: firemq_str,
    consumer_name: firemq_str,
    offset: u64,
) -> *mut firemq_call {
    start(|| {
        let (client, stream, name) = (share(client)?, stream.string("stream")?, consumer_name.string("consumer_name")?);
        run(async move { unit(client.commit_offset(&stream, &name, offset).await) })
    })
}

struct Consumer {
    /// Never locked across an await, so that another thread can unsubscribe during a wait.
    subscription: Mutex<Subscription>,
    /// A FIFO lock that keeps the calls of firemq_next in order.
    turn: tokio::sync::Mutex<()>,
    changed: Arc<Changed>,
    waker: Waker,
}

/// Wakes all receivers, because the subscription keeps only one waker. A receiver calls `notified`
/// before it polls, so that it misses no change.
struct Changed(Notify);

impl Wake for Changed {
    fn wake(self: Arc<Self>) {
        self.0.notify_waiters();
    }
}

fn export(subscription: Subscription) -> *mut firemq_subscription {
    let changed = Arc::new(Changed(Notify::new()));
    let waker = changed.clone().into();
    let consumer = Consumer { subscription: subscription.into(), turn: ().into(), changed, waker };
    handle::new(firemq_subscription(Arc::new(consumer)))
}

impl Consumer {
    fn lock(&self) -> MutexGuard<'_, Subscription> {
        self.subscription.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn poll(&self) -> Poll<Result<Box<Tagged<firemq_message>>>> {
        let mut subscription = self.lock();
        let message = ready!(subscription.poll_next_unpin(&mut Context::from_waker(&self.waker))).map(message::boxed);
        Poll::Ready(message.ok_or_else(|| subscription.error().cloned().unwrap_or(sdk::Error::Unsubscribed).into()))
    }
}

impl firemq_subscribe_options {
    unsafe fn import(self) -> Result<SubscribeOptions> {
        let firemq_subscribe_options { args, tag, prefetch, no_ack, exclusive } = self;
        let prefetch = if prefetch == 0 { SubscribeOptions::default().prefetch } else { prefetch };
        Ok(SubscribeOptions { prefetch, no_ack, exclusive, tag: tag.string("tag")?, args: args.map()? })
    }
}

impl firemq_stream_options {
    unsafe fn import(self) -> Result<StreamOptions> {
        let millis = Duration::from_millis(self.value);
        let offset = match self.offset {
            FIREMQ_OFFSET_NEXT => Offset::Next,
            FIREMQ_OFFSET_FIRST => Offset::First,
            FIREMQ_OFFSET_LAST => Offset::Last,
            FIREMQ_OFFSET_AT => Offset::At(self.value),
            FIREMQ_OFFSET_TIME => Offset::Time(UNIX_EPOCH + millis),
            FIREMQ_OFFSET_AGE => Offset::Age(millis),
            kind => return Err(Failure::invalid(format!("invalid offset kind {kind}; use a FIREMQ_OFFSET_ constant"))),
        };
        Ok(StreamOptions { offset, consumer_name: self.consumer_name.string("consumer_name")? })
    }
}
