import FireMQ
import Foundation
import XCTest

/// Tests what the conformance suite cannot see: cancellation, lifetimes and argument checks. They
/// need a broker at FIREMQ_URL.
final class ClientTests: XCTestCase {
  private let url = ProcessInfo.processInfo.environment["FIREMQ_URL"]!
  private let queue = UUID().uuidString
  private var client: Client!

  override func setUp() async throws {
    client = try await Client.connect(url)
    try await client.declareQueue(queue)
  }

  override func tearDown() async throws { try await client.close() }

  func testCancellationLosesNoMessage() async throws {
    let subscription = try await client.subscribe(queue)
    for n in 0..<200 {
      let waiting = Task { try await subscription.next() }
      let published = Task { [client, queue] in try await client!.publish("\(n)".utf8, key: queue) }
      try await client.declareQueue(queue)  // the cancellation then races with the delivery
      waiting.cancel()
      try await published.value
      var message = try? await waiting.value
      if message == nil { message = try await subscription.next() }
      XCTAssertEqual(message?.text, "\(n)")
      try message?.ack()
    }
  }

  func testCancellationEndsAWaitButNotClose() async throws {
    let subscription = try await client.subscribe(queue)
    let worker = Task { [client] in
      do {
        for try await _ in subscription {}
        XCTFail("the sequence ended")
      } catch is CancellationError {
        try await client!.close()
      }
    }
    try await ready(0)  // gives the worker time to start waiting
    worker.cancel()
    try await worker.value
    await fails(.closed) { try await client.get(queue) }
  }

  @available(macOS 15, *)
  func testABusyWorkerYieldsToTheTaskThatStopsIt() async throws {
    final class OneThread: TaskExecutor, @unchecked Sendable {
      let queue = DispatchQueue(label: "worker")
      func enqueue(_ job: UnownedJob) {
        queue.async { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
      }
    }
    for _ in 0..<10 { try await client.publish([], key: queue) }
    let subscription = try await client.subscribe(queue)
    try await ready(0)
    let executor = OneThread()
    let worker = Task(executorPreference: executor) {
      var handled = 0
      for try await message in subscription {
        handled += 1
        if handled == 1 {
          Task(executorPreference: executor) { try await subscription.unsubscribe() }
        }
        usleep(2000)  // the handler's work
        try message.ack()
      }
      return handled
    }
    let handled = try await worker.value
    XCTAssertEqual(handled, 1)
  }

  func testCloseEndsEveryWait() async throws {
    let subscription = try await client.subscribe(queue)
    let next = Task { try await subscription.next() }
    let event = Task { [client] in try await client!.events.next() }
    let closed = Task { [client] in try await client!.closed() }
    try await ready(0)
    try await client.close()
    await fails(.closed) { try await next.value }
    let (last, reason) = try await (event.value, closed.value)
    XCTAssertNil(last)
    XCTAssertEqual(reason.kind, .closed)
  }

  func testSubscriptionOutlivesItsClientAndUnsubscribesOnRelease() async throws {
    var subscription: Subscription? = try await Client.connect(url).subscribe(queue)
    try await client.publish("first".utf8, key: queue)
    try await client.publish("second".utf8, key: queue)
    try await subscription?.next()?.ack()
    XCTAssertEqual(subscription?.queue, queue)
    subscription = nil
    try await ready(1)
  }

  func testFlushReportsTheFirstError() async throws {
    let publisher = try client.publisher(window: 2)
    let headers: FieldTable = ["binary": .bytes(Data([0, 255])), "list": [1, 2.5, ["a": true]]]
    try await publisher.publish([], key: "missing", options: .init(mandatory: true))
    try await publisher.publish([], key: queue, options: .init(headers: headers))
    await fails(.unroutable) { try await publisher.flush() }
    XCTAssertEqual(publisher.inFlight, 0)
    let message = try await client.get(queue)
    XCTAssertEqual(message?.headers, headers)
  }

  func testOptionsReplaceTheURL() async throws {
    await fails(.server) { try await Client.connect(url, password: "wrong") }
    await fails(.server) { try await Client.connect(url, user: "missing") }
    await fails(.server) { try await Client.connect(url, vhost: "missing") }
    try await client.updateSecret("guest")
    XCTAssert(client.server.lowercased().contains("firemq"))
  }

  func testInvalidArgumentsAreRejected() async throws {
    await fails(.invalid) { try client.publisher(window: -1) }
    await fails(.invalid) { try await client.subscribe(queue, prefetch: 0) }
    await fails(.invalid) { try await client.subscribe(queue, offset: .age(.seconds(-1))) }
    await fails(.invalid) { try await Client.connect(url, certFile: "without-key.pem") }
    await fails(.invalid) { try await Client.connect(url, timeout: .seconds(Int64.max)) }
    await fails(.timeout) { try await client.subscribe(queue).next(timeout: .seconds(-1)) }
  }

  /// Waits until the queue has `count` ready messages.
  private func ready(_ count: Int) async throws {
    while try await client.declareQueue(queue).messages != count {}
  }

  private func fails<T>(_ kind: FireError.Kind, line: UInt = #line, _ call: () async throws -> T)
    async
  {
    do {
      _ = try await call()
      XCTFail("got success, want \(kind)", line: line)
    } catch {
      XCTAssertEqual((error as? FireError)?.kind, kind, "\(error)", line: line)
    }
  }
}
