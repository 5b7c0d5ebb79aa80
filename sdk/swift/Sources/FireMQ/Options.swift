import CFireMQ
import Foundation

/// How a client recovers from a lost connection.
public struct Reconnect: Sendable {
  /// The client closes after this many consecutive failed attempts. Nil is unlimited.
  public var maxAttempts: Int?
  /// How long calls wait for a connection before they fail with `closed`.
  public var wait: Duration
  /// The first backoff delay, which doubles up to `maxDelay`.
  public var minDelay: Duration
  public var maxDelay: Duration

  public init(
    maxAttempts: Int? = nil, wait: Duration = .seconds(30),
    minDelay: Duration = .milliseconds(100), maxDelay: Duration = .seconds(5)
  ) {
    self.maxAttempts = maxAttempts
    self.wait = wait
    self.minDelay = minDelay
    self.maxDelay = maxDelay
  }

  func write(to options: inout firemq_connect_options) throws {
    options.reconnect_max_attempts =
      try maxAttempts.map { try checked("maxAttempts", $0, min: 1) } ?? 0
    options.reconnect_wait_ms = try checked("wait in ms", wait.milliseconds, min: 1)
    options.reconnect_min_delay_ms = try checked("minDelay in ms", minDelay.milliseconds, min: 1)
    options.reconnect_max_delay_ms = try checked("maxDelay in ms", maxDelay.milliseconds, min: 1)
  }
}

/// Where a subscription starts in a stream.
public enum Offset: Sendable {
  /// The oldest retained message.
  case first
  /// The most recently written batch.
  case last
  /// The next message that is published.
  case next
  /// The message at this offset, or the nearest end of the stream.
  case at(UInt64)
  /// The first message that the broker received at or after this time.
  case time(Date)
  /// The first message that is at most this old, rounded up to whole seconds.
  case age(Duration)

  func encoded() throws -> (kind: Int32, value: UInt64) {
    switch self {
    case .first: return (FIREMQ_OFFSET_FIRST, 0)
    case .last: return (FIREMQ_OFFSET_LAST, 0)
    case .next: return (FIREMQ_OFFSET_NEXT, 0)
    case .at(let offset): return (FIREMQ_OFFSET_AT, offset)
    case .age(let age):
      return (FIREMQ_OFFSET_AGE, try checked("age in ms", age.milliseconds, min: 0))
    case .time(let time):
      let unixMs = (time.timeIntervalSince1970 * 1000).rounded()
      return (FIREMQ_OFFSET_TIME, UInt64(exactly: unixMs) ?? (unixMs < 0 ? 0 : .max))
    }
  }
}
