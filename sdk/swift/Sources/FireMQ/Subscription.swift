import CFireMQ

extension Client {
  /// Starts a consumer with at most `prefetch` unacknowledged messages.
  ///
  /// `offset` and `consumerName` are only for streams. A subscription starts after the offset that
  /// `commitOffset` stored under `consumerName`, or else at `offset`.
  public func subscribe(
    _ queue: String, prefetch: Int = 100, noAck: Bool = false, exclusive: Bool = false,
    tag: String? = nil, args: FieldTable = [:], offset: Offset? = nil, consumerName: String? = nil
  ) async throws -> Subscription {
    let pointer: OpaquePointer? = try await query { arena, out in
      var options = firemq_subscribe_options(
        args: arena.table(args), tag: arena.text(tag),
        prefetch: try checked("prefetch", prefetch, min: 1), no_ack: noAck, exclusive: exclusive)
      if offset == nil && consumerName == nil {
        return firemq_subscribe(handle.pointer, arena.text(queue), &options, out)
      }
      let (kind, value) = try (offset ?? .next).encoded()
      var from = firemq_stream_options(
        consumer_name: arena.text(consumerName), value: value, offset: kind)
      return firemq_subscribe_stream(handle.pointer, arena.text(queue), &from, &options, out)
    }
    return Subscription(handle: Handle(pointer, free: firemq_subscription_free))
  }

  /// Durably stores the offset of the last message that the named consumer has processed.
  public func commitOffset(_ offset: UInt64, stream: String, consumerName: String) async throws {
    try await run {
      firemq_commit_offset(handle.pointer, $0.text(stream), $0.text(consumerName), offset)
    }
  }

  /// Fetches one message, or returns nil if the queue is empty.
  public func get(_ queue: String, noAck: Bool = false) async throws -> Message? {
    let pointer = try await query { firemq_get(handle.pointer, $0.text(queue), noAck, $1) }
    return try pointer.map { try Message(taking: $0) }
  }

  /// Acknowledges by `Message.tag`. An unknown or settled tag causes `Event.error`.
  public func ack(_ tag: UInt64, multiple: Bool = false) throws {
    try check(firemq_ack(handle.pointer, tag, multiple))
  }

  /// Rejects by `Message.tag`, with the rules of `ack`.
  public func nack(_ tag: UInt64, multiple: Bool = false, requeue: Bool = true) throws {
    try check(firemq_nack(handle.pointer, tag, multiple, requeue))
  }
}

/// The messages of a queue, as a sequence that survives reconnections.
///
/// Each message goes to one of the tasks that iterate. Iteration throws if the broker cancels the
/// subscription or the client closes. Releasing the last copy unsubscribes in the background.
public struct Subscription: AsyncSequence, AsyncIteratorProtocol, Sendable {
  let handle: Handle
  let slice = TimeSlice()

  /// The queue's name. A reconnection changes a generated name.
  public var queue: String { ownedText { firemq_subscription_queue(handle.pointer, &$0) } }

  public func makeAsyncIterator() -> Subscription { self }

  public func next() async throws -> Message? { try await next(timeout: nil) }

  /// Waits for one message, or returns nil after `unsubscribe`. A timeout or cancellation loses no
  /// message.
  public func next(timeout: Duration?) async throws -> Message? {
    await slice.yieldIfDue()
    do {
      let pointer = try await query(timeout: timeout) { firemq_next(handle.pointer, $1) }
      return try Message(taking: pointer)
    } catch let error as FireError where error.kind == .unsubscribed {
      return nil
    }
  }

  /// Ends the subscription and requeues its buffered messages, even in a cancelled task. With
  /// `noAck`, `next` still returns them. Messages already received can still be settled.
  public func unsubscribe() async throws { try await finish(firemq_unsubscribe(handle.pointer)) }
}
