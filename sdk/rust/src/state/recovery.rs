//! The objects that a new connection could not restore yet. Each is retried by itself, because another reconnection
//! would requeue the deliveries of every subscription.

use std::time::Duration;

use tokio::time::Instant;

use super::{Request, Shared, State, NOT_FOUND};
use crate::error::Error;
use crate::options::Event;

const RESOURCE_LOCKED: u16 = 405;

#[derive(Default)]
pub(crate) struct Recovery {
    /// Requests to send again, each with the code of its last refusal.
    refused: Vec<(Request, u16)>,
    /// The previous connection keeps its locks until its heartbeat times out.
    locked_until: Option<Instant>,
}

impl Recovery {
    pub(crate) fn new(patience: Duration) -> Self {
        Recovery { refused: Vec::new(), locked_until: Some(Instant::now() + patience) }
    }
}

impl State {
    /// Handles the refusal of a request that no caller waits for. `reported` is the code of its last refusal.
    pub(crate) fn not_restored(&mut self, request: Request, code: u16, message: String, reported: u16) {
        if !self.is_wanted(&request) {
            return;
        }
        if self.is_temporary(&request, code) {
            // A lock is expected to end, so only a missing binding is reported.
            let missing = code == NOT_FOUND && matches!(request, Request::Bind(_));
            self.recovery.refused.push((request, code));
            if !missing || code == reported {
                return;
            }
        } else if let Request::Subscribe { sub } = request {
            if let Some(s) = self.subs.get_mut(&sub) {
                s.active = false;
                s.end(Error::Cancelled { code, message });
            }
            return;
        }
        self.events.push(Event::Error(Error::Server { code, message, fatal: false }));
    }

    /// False once the application has removed the object.
    fn is_wanted(&self, request: &Request) -> bool {
        match request {
            Request::DeclareQueue(q) => q.name.is_empty() || self.topology.declaration(&q.name).is_some(),
            Request::Bind(b) => self.topology.has_binding(b),
            Request::Subscribe { sub } => self.subs.get(sub).is_some_and(|s| s.active),
            _ => false,
        }
    }

    /// Whether a refusal can end without the application.
    fn is_temporary(&self, request: &Request, code: u16) -> bool {
        match (code, request) {
            (RESOURCE_LOCKED, _) => self.recovery.locked_until.is_some_and(|until| Instant::now() < until),
            (NOT_FOUND, Request::Bind(_)) => true, // another program declares the other end
            // The previous connection has just ended, and its exclusive queue with it.
            (NOT_FOUND, Request::Subscribe { sub }) => self.subs.get(sub).is_some_and(|s| {
                self.recovery.refused.iter().any(|(r, _)| matches!(r, Request::DeclareQueue(q) if q.name == s.queue))
            }),
            _ => false,
        }
    }

    pub(crate) fn needs_retry(&self) -> bool {
        !self.recovery.refused.is_empty()
    }

    pub(crate) fn retry(&mut self, sh: &Shared) {
        // A retry must follow the responses to the last one, and must not follow the request that removes its object.
        let removes = |r: &Request| matches!(r, Request::Unbind(_) | Request::DeleteQueue { .. });
        if !self.live() || self.calls.values().any(|call| call.reply.is_none() || removes(&call.request)) {
            return;
        }
        for (request, code) in std::mem::take(&mut self.recovery.refused) {
            if self.is_wanted(&request) {
                self.call(sh, request, None).reported = code;
            }
        }
    }
}
