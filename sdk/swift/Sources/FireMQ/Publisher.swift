import CFireMQ

/// How a message is published.
public struct PublishOptions: Sendable {
  /// Whether a durable queue writes the message to disk.
  public var persistent: Bool
  /// Fails with `unroutable` if no queue receives the message.
  public var mandatory: Bool
  public var properties: Properties
  public var headers: FieldTable

  public init(
    persistent: Bool = true, mandatory: Bool = false, properties: Properties = Properties(),
    headers: FieldTable = [:]
  ) {
    self.persistent = persistent
    self.mandatory = mandatory
    self.properties = properties
    self.headers = headers
  }

  func encoded(in arena: Arena) throws -> UnsafePointer<firemq_publish_options>? {
    arena.pointer(
      firemq_publish_options(
        properties: try properties.encoded(in: arena), headers: arena.table(headers),
        transient: !persistent, mandatory: mandatory))
  }
}

extension Client {
  /// Publishes a message and returns with the broker's confirm. The exchange "" routes to the queue
  /// named `key`. After a timeout or cancellation, the broker may still have the message.
  public func publish(
    _ body: some Collection<UInt8>, exchange: String = "", key: String,
    options: PublishOptions = PublishOptions(), timeout: Duration? = nil
  ) async throws {
    try await run(timeout: timeout) {
      let options = try options.encoded(in: $0)
      return firemq_publish(
        handle.pointer, $0.text(exchange), $0.text(key), $0.bytes(body), options)
    }
  }

  /// Creates a publisher with up to `window` unconfirmed messages.
  public func publisher(window: Int = 1000) throws -> Publisher {
    var pointer: OpaquePointer?
    try check(firemq_publisher_new(handle.pointer, checked("window", window, min: 1), &pointer))
    return Publisher(handle: Handle(pointer, free: firemq_publisher_free))
  }
}

/// Keeps a window of unconfirmed messages in flight, in call order.
public struct Publisher: Sendable {
  let handle: Handle

  /// The number of unconfirmed messages.
  public var inFlight: Int {
    var count = 0
    firemq_error_free(firemq_publisher_in_flight(handle.pointer, &count))
    return count
  }

  /// Like `Client.publish`, but returns as soon as the window has room for the message.
  /// `onConfirm` later receives this message's error, or nil if the broker accepted it.
  public func publish(
    _ body: some Collection<UInt8>, exchange: String = "", key: String,
    options: PublishOptions = PublishOptions(), timeout: Duration? = nil,
    onConfirm: (@Sendable (FireError?) -> Void)? = nil
  ) async throws {
    func start(_ arena: Arena, _ confirm: UnsafeMutablePointer<OpaquePointer?>?) throws
      -> OpaquePointer?
    {
      firemq_publisher_publish(
        handle.pointer, arena.text(exchange), arena.text(key), arena.bytes(body),
        try options.encoded(in: arena), confirm)
    }
    guard let onConfirm else {
      return try await run(timeout: timeout) { try start($0, nil) }
    }
    let confirm = try await query(timeout: timeout, start)
    then(confirm) { error in
      let failure = error.map(FireError.init(taking:))
      Task { onConfirm(failure) }
    }
  }

  /// Waits for all confirms. Throws the first error among them since the previous flush.
  public func flush() async throws {
    try await run { _ in firemq_publisher_flush(handle.pointer) }
  }
}
