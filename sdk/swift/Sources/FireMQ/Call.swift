import CFireMQ

/// The version of the C library.
public var libraryVersion: String { String(cString: firemq_version()) }

/// Owns a C handle. Handles are thread-safe, and a pending call keeps alive what it needs.
final class Handle: @unchecked Sendable {
  let pointer: OpaquePointer?
  private let free: (OpaquePointer?) -> Void

  init(_ pointer: OpaquePointer?, free: @escaping (OpaquePointer?) -> Void) {
    self.pointer = pointer
    self.free = free
  }

  deinit { free(pointer) }
}

/// Starts an operation and returns its output, which has a stable address during the wait.
func query<Output>(
  timeout: Duration? = nil,
  _ start: (Arena, UnsafeMutablePointer<Output>) throws -> OpaquePointer?
) async throws -> Output {
  let output = UnsafeMutablePointer<Output>.allocate(capacity: 1)
  defer { output.deallocate() }
  try await run(timeout: timeout) { try start($0, output) }
  return output.move()
}

/// Starts an operation and waits for it. Cancelling the task aborts the wait, but a result that
/// arrives first is still returned, so that no message is lost.
func run(timeout: Duration? = nil, _ start: (Arena) throws -> OpaquePointer?) async throws {
  try Task.checkCancellation()
  let call = try withExtendedLifetime(Arena(), start)
  if firemq_ready(call, 0) {
    return try check(firemq_wait(call, 0))
  }
  let aborter = Handle(firemq_call_aborter(call), free: firemq_aborter_free)
  try await withTaskCancellationHandler {
    try await finish(call, timeout: timeout)
  } onCancel: {
    firemq_abort(aborter.pointer)
  }
}

/// Waits for a call even in a cancelled task.
func finish(_ call: OpaquePointer?, timeout: Duration? = nil) async throws {
  try await withCheckedThrowingContinuation { continuation in
    then(call, timeout: timeout) { error in continuation.resume(with: Result { try check(error) }) }
  }
}

/// Runs once, on the library's thread, which it must not block. It owns the error.
typealias Completion = @Sendable (UnsafeMutablePointer<firemq_error>?) -> Void

func then(_ call: OpaquePointer?, timeout: Duration? = nil, _ completion: @escaping Completion) {
  let timeoutMs = timeout.map { max($0.milliseconds, 0) } ?? Int64(FIREMQ_FOREVER)
  let context = UnsafeMutablePointer<Completion>.allocate(capacity: 1)
  context.initialize(to: completion)
  let callback: firemq_callback = { context, error in
    let completion = context!.assumingMemoryBound(to: Completion.self).move()
    context!.deallocate()
    completion(error)
  }
  if let error = firemq_then(call, timeoutMs, callback, context) {
    callback(context, error)
  }
}

/// Reads a string from a getter, which fails only for a handle from before a fork.
func ownedText(_ get: (inout firemq_str) -> UnsafeMutablePointer<firemq_error>?) -> String {
  var text = firemq_str()
  firemq_error_free(get(&text))
  return text.take()
}

extension Duration {
  /// Rounded up, and clamped to the range of the type.
  var milliseconds: Int64 {
    Int64(exactly: (self / .milliseconds(1)).rounded(.up)) ?? (self < .zero ? .min : .max)
  }
}
