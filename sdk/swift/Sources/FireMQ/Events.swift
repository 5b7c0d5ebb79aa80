import CFireMQ

/// A change of a client's state, or an error that belongs to no call.
public enum Event: Sendable, Equatable {
  /// The broker reported an error such as an unknown delivery tag.
  case error(FireError)
  /// The connection was lost, and the client is reconnecting.
  case disconnected(FireError)
  case reconnected
  /// The broker blocks publishers. Publishing waits until `unblocked`.
  case blocked
  case unblocked
}

/// A client's events, which end when it is closed. The client keeps the newest 256 unread events,
/// and each event goes to one of the tasks that iterate.
public struct Events: AsyncSequence, AsyncIteratorProtocol, Sendable {
  let client: Handle

  public func makeAsyncIterator() -> Events { self }

  public func next() async throws -> Event? { try await next(timeout: nil) }

  public func next(timeout: Duration?) async throws -> Event? {
    do {
      let event = try await query(timeout: timeout) { firemq_next_event(client.pointer, $1) }
      return switch event.kind {
      case FIREMQ_EVENT_ERROR: .error(FireError(taking: event.error))
      case FIREMQ_EVENT_DISCONNECTED: .disconnected(FireError(taking: event.error))
      case FIREMQ_EVENT_RECONNECTED: .reconnected
      case FIREMQ_EVENT_BLOCKED: .blocked
      case FIREMQ_EVENT_UNBLOCKED: .unblocked
      default: throw FireError(.internal, "unknown event \(event.kind); update the Swift package")
      }
    } catch let error as FireError where error.kind == .closed {
      return nil
    }
  }
}
