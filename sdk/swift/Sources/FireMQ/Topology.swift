import CFireMQ

/// The result of `Client.declareQueue`.
public struct QueueInfo: Sendable, Equatable {
  public let name: String
  /// The number of ready messages.
  public let messages: Int
  public let consumers: Int
}

extension Client {
  /// Creates a queue, or checks that the existing one is equivalent. The broker generates a name if
  /// `name` is empty. By default a queue is durable unless it is `exclusive`.
  @discardableResult
  public func declareQueue(
    _ name: String, durable: Bool? = nil, exclusive: Bool = false, autoDelete: Bool = false,
    passive: Bool = false, args: FieldTable = [:]
  ) async throws -> QueueInfo {
    let queue: firemq_queue = try await query { arena, out in
      var options = firemq_queue_options(
        args: arena.table(args), transient: !(durable ?? !exclusive), exclusive: exclusive,
        auto_delete: autoDelete, passive: passive)
      return firemq_declare_queue(handle.pointer, arena.text(name), &options, out)
    }
    return QueueInfo(
      name: queue.name.take(), messages: Int(clamping: queue.messages),
      consumers: Int(clamping: queue.consumers))
  }

  /// Deletes a queue and returns its number of messages. A missing queue is not an error.
  @discardableResult
  public func deleteQueue(_ name: String, ifUnused: Bool = false, ifEmpty: Bool = false)
    async throws -> Int
  {
    let messages = try await query {
      firemq_delete_queue(handle.pointer, $0.text(name), ifUnused, ifEmpty, $1)
    }
    return Int(clamping: messages)
  }

  /// Removes the ready messages of a queue and returns their number.
  @discardableResult
  public func purgeQueue(_ name: String) async throws -> Int {
    let messages = try await query { firemq_purge_queue(handle.pointer, $0.text(name), $1) }
    return Int(clamping: messages)
  }

  /// Creates an exchange of a `type` such as direct, fanout, topic or headers, or checks that the
  /// existing one is equivalent.
  public func declareExchange(
    _ name: String, type: String, durable: Bool = true, autoDelete: Bool = false,
    internal isInternal: Bool = false, passive: Bool = false, args: FieldTable = [:]
  ) async throws {
    try await run { arena in
      var options = firemq_exchange_options(
        args: arena.table(args), transient: !durable, auto_delete: autoDelete,
        internal: isInternal, passive: passive)
      return firemq_declare_exchange(handle.pointer, arena.text(name), arena.text(type), &options)
    }
  }

  /// Deletes an exchange. A missing exchange is not an error.
  public func deleteExchange(_ name: String, ifUnused: Bool = false) async throws {
    try await run { firemq_delete_exchange(handle.pointer, $0.text(name), ifUnused) }
  }

  /// Routes the messages of `exchange` that match `key` to `queue`.
  public func bindQueue(_ queue: String, exchange: String, key: String = "", args: FieldTable = [:])
    async throws
  {
    try await binding(firemq_bind_queue, queue, exchange, key, args)
  }

  /// Removes a binding. A missing binding is not an error.
  public func unbindQueue(
    _ queue: String, exchange: String, key: String = "", args: FieldTable = [:]
  ) async throws {
    try await binding(firemq_unbind_queue, queue, exchange, key, args)
  }

  /// Routes the messages of `source` that match `key` to the exchange `destination`.
  public func bindExchange(
    _ destination: String, source: String, key: String = "", args: FieldTable = [:]
  ) async throws {
    try await binding(firemq_bind_exchange, destination, source, key, args)
  }

  /// Removes a binding between exchanges. A missing binding is not an error.
  public func unbindExchange(
    _ destination: String, source: String, key: String = "", args: FieldTable = [:]
  ) async throws {
    try await binding(firemq_unbind_exchange, destination, source, key, args)
  }

  private typealias BindingChange = (
    OpaquePointer?, firemq_str, firemq_str, firemq_str, UnsafePointer<firemq_table>?
  ) -> OpaquePointer?

  private func binding(
    _ change: BindingChange, _ destination: String, _ source: String, _ key: String,
    _ args: FieldTable
  ) async throws {
    try await run {
      let args = $0.pointer($0.table(args))
      return change(handle.pointer, $0.text(destination), $0.text(source), $0.text(key), args)
    }
  }
}
