use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;
use tokio::sync::oneshot;

use crate::client::Client;
use crate::error::Error;
use crate::message::Message;

/// Receives the messages of a queue. Credit is granted by itself: an eighth of the prefetch each time that an eighth
/// of it was acknowledged, or with `no_ack` handed out.
///
/// Over a new connection it goes on by itself. What it had received and not handed out is dropped then: the broker
/// delivers it again. With `no_ack` it is kept, because nobody else has it.
///
/// Dropping it unsubscribes, without waiting for the broker.
pub struct Subscription {
    client: Client,
    id: u64,
    ended: Option<Error>,
}

impl Subscription {
    pub(crate) fn new(client: Client, id: u64) -> Self {
        Subscription { client, id, ended: None }
    }

    /// Waits for a message; none when no more come (see [`error`](Subscription::error)). Dropping the future loses
    /// nothing.
    pub async fn next(&mut self) -> Option<Message> {
        poll_fn(|cx| self.poll_message(cx)).await
    }

    /// Like [`next`](Subscription::next), but returns `None` when `stop` completes, even with buffered messages.
    /// `stop` is a pinned future, such as a signal or a cancellation token. Do not pass it again after it completes.
    ///
    /// The subscription stays open. [`unsubscribe`](Subscription::unsubscribe) or [`Client::close`] returns the
    /// buffered messages to the queue, without counting toward a delivery limit.
    ///
    /// Each call yields to the runtime, so signals, acks and heartbeats are processed even if the handler never awaits.
    pub async fn next_until(&mut self, stop: &mut (impl Future + Unpin)) -> Option<Message> {
        // The first turn polls for signals and timers. The second runs the tasks that they woke,
        // such as a task that cancels a token.
        tokio::task::yield_now().await;
        tokio::task::yield_now().await;
        tokio::select! {
            biased;
            _ = stop => None,
            message = self.next() => message,
        }
    }

    /// Why [`next`](Subscription::next) gave nothing: [`Error::Cancelled`] when the broker ended the subscription,
    /// [`Error::Unsubscribed`], or [`Error::Closed`] when the client is.
    pub fn error(&self) -> Option<&Error> {
        self.ended.as_ref()
    }

    /// The queue's name. That of a queue which the broker named is another one after a reconnection.
    pub fn queue(&self) -> String {
        let st = self.client.shared().lock();
        st.subs.get(&self.id).map_or_else(String::new, |s| st.topology.queue(&s.queue).to_owned())
    }

    /// Ends the subscription. Messages that were received but not handed out go back to the queue; with `no_ack`,
    /// [`next`](Subscription::next) gives them still. Those that were handed out may still be settled.
    /// The return does not count toward a delivery limit. Without a connection, the subscription ends at once.
    ///
    /// The future does not borrow the subscription, so `next` can wait at the same time.
    pub fn unsubscribe(&mut self) -> impl Future<Output = Result<(), Error>> + Send + 'static + use<> {
        let (client, sub) = (self.client.clone(), self.id);
        async move {
            let (reply, ended) = oneshot::channel();
            {
                let mut state = client.shared().lock();
                state.usable()?;
                state.leave(client.shared(), sub, Some(reply));
            }
            ended.await.map_or(Ok(()), |result| result.map(drop))
        }
    }

    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        let sh = self.client.shared();
        let mut st = sh.lock();
        match st.receive(sh, self.id) {
            Some(Ok(m)) => Poll::Ready(Some(m)),
            Some(Err(e)) => {
                self.ended = Some(e);
                Poll::Ready(None)
            }
            None => {
                if let Some(s) = st.subs.get_mut(&self.id) {
                    s.waker = Some(cx.waker().clone());
                }
                Poll::Pending
            }
        }
    }
}

impl Stream for Subscription {
    type Item = Message;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        self.poll_message(cx)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let sh = self.client.shared();
        sh.lock().abandon(sh, self.id);
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("queue", &self.queue()).field("ended", &self.ended).finish_non_exhaustive()
    }
}
