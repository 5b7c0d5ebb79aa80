import CFireMQ

/// A connection. After a loss, it recovers its topology, subscriptions and unconfirmed publishes.
///
/// Copies share the connection. Methods throw `FireError`, or `CancellationError` in a cancelled
/// task. Call `close` before the program ends, or its last acknowledgements may not be sent.
public struct Client: Sendable {
  let handle: Handle

  /// Connects to a `fire://`, `fires://`, `ws://` or `wss://` URL. The host can be a list of
  /// cluster nodes, as in `fire://a,b:5683/vhost`. A failed first connection is not retried.
  ///
  /// `user`, `password` and `vhost` replace those of the URL. `caFile` has PEM certificates to
  /// trust in addition to the system's. `certFile` and `keyFile` enable mutual TLS. A zero
  /// `heartbeat` disables heartbeats, and a nil `reconnect` disables reconnection.
  public static func connect(
    _ url: String, name: String = "firemq-swift", user: String? = nil, password: String? = nil,
    vhost: String? = nil, caFile: String? = nil, certFile: String? = nil, keyFile: String? = nil,
    heartbeat: Duration = .seconds(30), timeout: Duration = .seconds(10),
    reconnect: Reconnect? = Reconnect()
  ) async throws -> Client {
    let pointer: OpaquePointer? = try await query { arena, out in
      var options = firemq_connect_options()
      options.name = arena.text(name)
      options.user = arena.text(user)
      options.password = arena.text(password)
      options.vhost = arena.text(vhost)
      options.ca_file = arena.text(caFile)
      options.cert_file = arena.text(certFile)
      options.key_file = arena.text(keyFile)
      options.heartbeat_seconds =
        heartbeat == .zero
        ? -1 : try checked("heartbeat in seconds", heartbeat.components.seconds, min: 1)
      options.timeout_ms = try checked("timeout in ms", timeout.milliseconds, min: 1)
      options.no_reconnect = reconnect == nil
      try reconnect?.write(to: &options)
      return firemq_connect(arena.text(url), &options, out)
    }
    return Client(handle: Handle(pointer, free: firemq_client_free))
  }

  /// The connection's name in the management API. A reconnection changes it.
  public var connectionId: String { ownedText { firemq_conn_id(handle.pointer, &$0) } }

  /// The broker's name and version.
  public var server: String { ownedText { firemq_server(handle.pointer, &$0) } }

  public var events: Events { Events(client: handle) }

  /// Sends buffered output, closes the connection and fails pending calls with `closed`, even in a
  /// cancelled task. Flush publishers first. Closing again does nothing.
  public func close() async throws { try await finish(firemq_close(handle.pointer)) }

  /// Waits until the client is closed, and returns the reason.
  public func closed() async throws -> FireError {
    do {
      try await run { _ in firemq_closed(handle.pointer) }
    } catch let reason as FireError {
      return reason
    }
    preconditionFailure("BUG: firemq_closed reported no reason")
  }

  /// Replaces the password or access token with another of the same user, also for reconnections.
  public func updateSecret(_ secret: String) async throws {
    try await run { firemq_update_secret(handle.pointer, $0.text(secret)) }
  }
}
