//! Received messages, their properties and their settlement.

use std::sync::OnceLock;
use std::time::Duration;

use sdk::{Message, Properties};

use crate::client::firemq_client;
use crate::error::{Result, firemq_error, guard};
use crate::handle::{self, Out, Tagged};
use crate::text::firemq_str;
use crate::value::{TableView, firemq_table};

/// A delivery. Freeing it does not settle it: it stays unacknowledged until the connection closes.
pub struct firemq_message {
    message: Message,
    headers: OnceLock<TableView>,
}

/// An empty string is an absent property. A number is present if its has_ member is set.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct firemq_properties {
    pub content_type: firemq_str,
    pub content_encoding: firemq_str,
    pub correlation_id: firemq_str,
    pub reply_to: firemq_str,
    pub message_id: firemq_str,
    /// The AMQP property `type`.
    pub kind: firemq_str,
    /// Must match the connection's user.
    pub user_id: firemq_str,
    pub app_id: firemq_str,
    pub expiration_ms: u64,
    /// Unix time in seconds.
    pub timestamp: u64,
    pub priority: u8,
    pub has_expiration: bool,
    pub has_timestamp: bool,
    pub has_priority: bool,
}

/// The contents of a message. All pointers are borrowed and valid until firemq_message_free.
#[repr(C)]
pub struct firemq_message_view {
    pub body: firemq_str,
    pub exchange: firemq_str,
    pub routing_key: firemq_str,
    /// The delivery tag for firemq_ack and firemq_nack.
    pub tag: u64,
    /// The number of messages left in the queue. Only firemq_get sets it.
    pub remaining: u64,
    /// The position in a stream, if `has_offset` is set.
    pub offset: u64,
    pub has_offset: bool,
    pub redelivered: bool,
    pub headers: firemq_table,
    pub properties: firemq_properties,
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_message_read(
    message: *const firemq_message,
    view: *mut firemq_message_view,
) -> *mut firemq_error {
    guard(|| {
        let firemq_message { message, headers } = handle::get(message)?;
        let headers = headers.get_or_init(|| TableView::new(&message.headers)).table();
        Out::required(view)?.set(|| firemq_message_view {
            body: firemq_str::borrowed(&message.body),
            exchange: firemq_str::borrowed(&message.exchange),
            routing_key: firemq_str::borrowed(&message.routing_key),
            tag: message.tag,
            remaining: message.remaining,
            offset: message.offset.unwrap_or_default(),
            has_offset: message.offset.is_some(),
            redelivered: message.redelivered,
            headers,
            properties: firemq_properties::borrowed(&message.properties),
        });
        Ok(())
    })
}

/// Acknowledges the message, and with `multiple` all earlier deliveries on the connection. It never
/// blocks. It does nothing if the message is settled, needs no ack or came over a lost connection.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_message_ack(message: *const firemq_message, multiple: bool) -> *mut firemq_error {
    guard(|| {
        let message = &handle::get(message)?.message;
        Ok(if multiple { message.ack_up_to() } else { message.ack() }?)
    })
}

/// Rejects the message. Without `requeue`, the broker dead-letters or drops it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_message_nack(message: *const firemq_message, requeue: bool) -> *mut firemq_error {
    guard(|| Ok(handle::get(message)?.message.nack(requeue)?))
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_message_free(message: *mut firemq_message) {
    handle::free(message);
}

/// Acknowledges by tag. Tag 0 with `multiple` means all deliveries. An unknown or settled tag
/// causes FIREMQ_EVENT_ERROR. A tag from a lost connection is ignored.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_ack(client: *const firemq_client, tag: u64, multiple: bool) -> *mut firemq_error {
    guard(|| Ok(handle::get(client)?.client.ack(tag, multiple)?))
}

/// Rejects by tag, with the rules of firemq_ack.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn firemq_nack(
    client: *const firemq_client,
    tag: u64,
    multiple: bool,
    requeue: bool,
) -> *mut firemq_error {
    guard(|| Ok(handle::get(client)?.client.nack(tag, multiple, requeue)?))
}

/// A message is large, so it moves to its final place as early as possible.
pub(crate) fn boxed(message: Message) -> Box<Tagged<firemq_message>> {
    Tagged::new(firemq_message { message, headers: OnceLock::new() })
}

impl firemq_properties {
    /// Overwrites all of `to`.
    pub(crate) unsafe fn store(&self, to: &mut Properties) -> Result<()> {
        self.content_type.store("content_type", &mut to.content_type)?;
        self.content_encoding.store("content_encoding", &mut to.content_encoding)?;
        self.correlation_id.store("correlation_id", &mut to.correlation_id)?;
        self.reply_to.store("reply_to", &mut to.reply_to)?;
        self.message_id.store("message_id", &mut to.message_id)?;
        self.kind.store("kind", &mut to.kind)?;
        self.user_id.store("user_id", &mut to.user_id)?;
        self.app_id.store("app_id", &mut to.app_id)?;
        to.expiration = self.has_expiration.then(|| Duration::from_millis(self.expiration_ms));
        to.timestamp = self.has_timestamp.then_some(self.timestamp);
        to.priority = self.has_priority.then_some(self.priority);
        Ok(())
    }

    fn borrowed(properties: &Properties) -> Self {
        let text = |text: &Option<String>| firemq_str::borrowed(text.as_deref().unwrap_or_default());
        firemq_properties {
            content_type: text(&properties.content_type),
            content_encoding: text(&properties.content_encoding),
            correlation_id: text(&properties.correlation_id),
            reply_to: text(&properties.reply_to),
            message_id: text(&properties.message_id),
            kind: text(&properties.kind),
            user_id: text(&properties.user_id),
            app_id: text(&properties.app_id),
            expiration_ms: properties.expiration.unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX),
            timestamp: properties.timestamp.unwrap_or_default(),
            priority: properties.priority.unwrap_or_default(),
            has_expiration: properties.expiration.is_some(),
            has_timestamp: properties.timestamp.is_some(),
            has_priority: properties.priority.is_some(),
        }
    }
}
