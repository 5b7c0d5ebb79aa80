import Foundation

/// Taking a buffered message never suspends. Workers with a backlog could thus occupy every thread
/// of the pool, and starve the task that would stop them.
final class TimeSlice: @unchecked Sendable {
  private let lock = NSLock()
  private var start = ContinuousClock.now

  /// Lets other tasks run once per millisecond.
  func yieldIfDue() async {
    let now = ContinuousClock.now
    let due = lock.withLock {
      if now - start < .milliseconds(1) { return false }
      start = now
      return true
    }
    guard due else { return }
    // Task.yield bypasses a custom task executor in Swift 6.0. A child task waits in its queue.
    await withTaskGroup(of: Void.self) { $0.addTask {} }
  }
}
