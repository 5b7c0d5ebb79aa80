import CFireMQ

/// The failure of an operation. A cancelled task throws `CancellationError` instead.
public struct FireError: Error, Equatable, CustomStringConvertible {
  /// The raw values are the FIREMQ_ERROR_ constants.
  public enum Kind: Int32, Sendable {
    /// An argument or URL is invalid. Nothing was sent.
    case invalid = 1
    /// The broker rejected a request or the login.
    case server
    /// No queue received a mandatory message.
    case unroutable
    /// The broker rejected a published message.
    case nacked
    /// The broker cancelled the subscription, for example because its queue was deleted.
    case cancelled
    /// The subscription was unsubscribed. `Subscription.next` returns nil instead.
    case unsubscribed
    /// The client is closed, or did not reconnect within `Reconnect.wait`.
    case closed
    /// The first connection failed.
    case io
    /// The call's timeout expired. A publish may still have taken effect.
    case timeout
    /// The C library panicked or could not start its thread.
    case `internal` = 11
  }

  public let kind: Kind
  public let message: String
  /// The AMQP reply code, or 0.
  public let code: Int
  /// Whether the broker closed the connection with this error.
  public let fatal: Bool

  public init(_ kind: Kind, _ message: String, code: Int = 0, fatal: Bool = false) {
    self.kind = kind
    self.message = message
    self.code = code
    self.fatal = fatal
  }

  /// Copies and frees an error.
  init(taking error: UnsafeMutablePointer<firemq_error>) {
    defer { firemq_error_free(error) }
    let raw = error.pointee
    let kind = Kind(rawValue: raw.kind) ?? .internal
    self.init(kind, String(cString: raw.message), code: Int(raw.code), fatal: raw.fatal)
  }

  public var description: String { "\(kind): \(message)" }
}

func check(_ error: UnsafeMutablePointer<firemq_error>?) throws {
  guard let error else { return }
  if error.pointee.kind == FIREMQ_ERROR_ABORTED {
    firemq_error_free(error)
    throw CancellationError()
  }
  throw FireError(taking: error)
}

/// Converts a number to its C type. Where C replaces 0 with a default, the minimum is 1.
func checked<T: FixedWidthInteger>(_ name: String, _ value: some BinaryInteger, min: T) throws -> T
{
  if let converted = T(exactly: value), converted >= min { return converted }
  throw FireError(.invalid, "\(name) must be between \(min) and \(T.max), not \(value)")
}
