import CFireMQ
import Foundation

/// The AMQP properties of a message. An empty string is the same as nil.
public struct Properties: Sendable, Equatable {
  public var contentType: String?
  public var contentEncoding: String?
  public var correlationId: String?
  public var replyTo: String?
  public var messageId: String?
  public var type: String?
  /// Must match the connection's user.
  public var userId: String?
  public var appId: String?
  public var expiration: Duration?
  /// Unix time in seconds.
  public var timestamp: UInt64?
  public var priority: UInt8?

  public init() {}

  init(_ from: firemq_properties) {
    contentType = from.content_type.optional
    contentEncoding = from.content_encoding.optional
    correlationId = from.correlation_id.optional
    replyTo = from.reply_to.optional
    messageId = from.message_id.optional
    type = from.kind.optional
    userId = from.user_id.optional
    appId = from.app_id.optional
    expiration = from.has_expiration ? .milliseconds(from.expiration_ms) : nil
    timestamp = from.has_timestamp ? from.timestamp : nil
    priority = from.has_priority ? from.priority : nil
  }

  func encoded(in arena: Arena) throws -> firemq_properties {
    firemq_properties(
      content_type: arena.text(contentType),
      content_encoding: arena.text(contentEncoding),
      correlation_id: arena.text(correlationId),
      reply_to: arena.text(replyTo),
      message_id: arena.text(messageId),
      kind: arena.text(type),
      user_id: arena.text(userId),
      app_id: arena.text(appId),
      expiration_ms: try checked("expiration in ms", expiration?.milliseconds ?? 0, min: 0),
      timestamp: timestamp ?? 0,
      priority: priority ?? 0,
      has_expiration: expiration != nil,
      has_timestamp: timestamp != nil,
      has_priority: priority != nil)
  }
}

/// A delivery. It stays unacknowledged until it is settled or the connection closes.
///
/// Settling does not wait for the broker. It does nothing if the message is already settled, needs
/// no acknowledgement, or came over a connection that was lost.
public struct Message: Sendable {
  public let body: Data
  public let exchange: String
  public let routingKey: String
  public let properties: Properties
  public let headers: FieldTable
  /// The delivery tag for `Client.ack` and `Client.nack`.
  public let tag: UInt64
  public let redelivered: Bool
  /// The number of messages left in the queue. Only `Client.get` sets it.
  public let remaining: Int
  /// The position in a stream, or nil for other queues.
  public let offset: UInt64?
  private let handle: Handle

  init(taking pointer: OpaquePointer?) throws {
    handle = Handle(pointer, free: firemq_message_free)
    var view = firemq_message_view()
    try check(firemq_message_read(pointer, &view))
    body = view.body.bytes
    exchange = view.exchange.text
    routingKey = view.routing_key.text
    properties = Properties(view.properties)
    headers = view.headers.table
    tag = view.tag
    redelivered = view.redelivered
    remaining = Int(clamping: view.remaining)
    offset = view.has_offset ? view.offset : nil
  }

  /// The body as text. Invalid UTF-8 becomes the replacement character.
  public var text: String { String(decoding: body, as: UTF8.self) }

  /// Acknowledges the message, and with `multiple` all earlier deliveries on the connection.
  public func ack(multiple: Bool = false) throws {
    try check(firemq_message_ack(handle.pointer, multiple))
  }

  /// Rejects the message. Without `requeue`, the broker dead-letters or drops it.
  public func nack(requeue: Bool = true) throws {
    try check(firemq_message_nack(handle.pointer, requeue))
  }

  /// Rejects the message without requeueing it.
  public func reject() throws { try nack(requeue: false) }
}
