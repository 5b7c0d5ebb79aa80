import FireMQ
import Foundation

/// The main actor blocks only between commands, while it reads stdin.
@MainActor
final class Driver {
  private(set) var client: Client?
  private var subscriptions: [String: (source: Subscription, noAck: Bool)] = [:]

  func run(_ c: FieldTable) async throws -> FieldTable {
    switch c.text("op") {
    case "info":
      return [
        "name": "FireMQ", "version": .string(libraryVersion), "lang": "swift",
        "features": ["reconnect", "streams", "contract", "workers", "scram", "zstd"],
      ]
    case "connect":
      try await client?.close()
      subscriptions = [:]
      let connected = try await Client.connect(
        c.text("url"), caFile: ProcessInfo.processInfo.environment["FIREMQ_CA_FILE"],
        reconnect: c.flag("reconnect") ? Reconnect() : nil)
      client = connected
      return ["conn_id": .string(connected.connectionId)]
    case "close":
      try await client?.close()
      return [:]
    case "errors":
      return ["errors": .array(try await errors())]
    default:
      guard let client else { throw FireError(.closed, "not connected") }
      return try await run(c, on: client)
    }
  }

  private func run(_ c: FieldTable, on client: Client) async throws -> FieldTable {
    let (name, queue, exchange) = (c.text("name"), c.text("queue"), c.text("exchange"))
    let (key, args) = (c.text("key"), c.table("args"))
    switch c.text("op") {
    case "declare_exchange":
      try await client.declareExchange(
        name, type: c.text("type"), durable: c.flag("durable"), autoDelete: c.flag("auto_delete"),
        internal: c.flag("internal"), passive: c.flag("passive"), args: args)
    case "delete_exchange":
      try await client.deleteExchange(name, ifUnused: c.flag("if_unused"))
    case "declare_queue":
      let info = try await client.declareQueue(
        name, durable: c.flag("durable"), exclusive: c.flag("exclusive"),
        autoDelete: c.flag("auto_delete"), passive: c.flag("passive"), args: args)
      return [
        "name": .string(info.name), "messages": .init(info.messages),
        "consumers": .init(info.consumers),
      ]
    case "delete_queue":
      let messages = try await client.deleteQueue(
        name, ifUnused: c.flag("if_unused"), ifEmpty: c.flag("if_empty"))
      return ["messages": .init(messages)]
    case "purge_queue":
      return ["messages": .init(try await client.purgeQueue(name))]
    case "bind" where queue.isEmpty:
      try await client.bindExchange(c.text("to_exchange"), source: exchange, key: key, args: args)
    case "unbind" where queue.isEmpty:
      try await client.unbindExchange(c.text("to_exchange"), source: exchange, key: key, args: args)
    case "bind":
      try await client.bindQueue(queue, exchange: exchange, key: key, args: args)
    case "unbind":
      try await client.unbindQueue(queue, exchange: exchange, key: key, args: args)
    case "publish":
      let body = c.text("body").utf8
      try await client.publish(body, exchange: exchange, key: key, options: c.publishOptions)
    case "publish_bytes":
      let body = Data(base64Encoded: c.text("body_base64"))!
      try await client.publish(body, exchange: exchange, key: key, options: c.publishOptions)
    case "publish_many":
      return ["confirmed": .init(try await publishMany(c, with: client.publisher()))]
    case "subscribe", "subscribe_stream":
      let source = try await client.subscribe(
        queue, prefetch: c.number("prefetch")!, noAck: c.flag("no_ack"),
        exclusive: c.flag("exclusive"), tag: c.text("tag"), args: args, offset: c.offset,
        consumerName: name.isEmpty ? nil : name)
      subscriptions[c.text("sub")] = (source, c.flag("no_ack"))
    case "commit_offset":
      try await client.commitOffset(c.number("offset")!, stream: queue, consumerName: name)
    case "next":
      return try await next(c)
    case "work":
      return try await Task { try await work(c) }.value
    case "unsubscribe":
      try await subscriptions[c.text("sub")]!.source.unsubscribe()
    case "ack":
      try client.ack(UInt64(c.text("tag"))!, multiple: c.flag("multiple"))
    case "nack":
      let tag = UInt64(c.text("tag"))!
      try client.nack(tag, multiple: c.flag("multiple"), requeue: c.flag("requeue"))
    case "get":
      let message = try await client.get(queue, noAck: c.flag("no_ack"))
      return [
        "message": message?.json(noAck: c.flag("no_ack")) ?? .null,
        "remaining": .init(message?.remaining ?? 0),
      ]
    case let op:
      throw FireError(.invalid, "unknown op \(op)")
    }
    return [:]
  }

  private func next(_ c: FieldTable) async throws -> FieldTable {
    let (source, noAck) = subscriptions[c.text("sub")]!
    let timeoutMs: Int = c.number("timeout_ms")!
    do {
      if let message = try await source.next(timeout: .milliseconds(timeoutMs)) {
        return ["message": message.json(noAck: noAck)]
      }
    } catch let error as FireError where error.kind == .timeout {
      return ["message": .null]
    } catch let error as FireError where error.kind == .cancelled {}
    return ["message": .null, "cancelled": true]
  }

  /// Needs its own task, which it may cancel.
  private func work(_ c: FieldTable) async throws -> FieldTable {
    let source = subscriptions[c.text("sub")]!.source
    let count: Int = c.number("count")!
    var (handled, bytes) = (0, 0)
    do {
      for try await message in source {
        handled += 1
        bytes += message.body.count
        if handled == count && c.text("stop") == "cancel" {
          withUnsafeCurrentTask { $0?.cancel() }
        } else if handled == count {
          try await source.unsubscribe()
        }
        try message.ack()
      }
    } catch is CancellationError {}
    return ["handled": .init(handled), "bytes": .init(bytes)]
  }

  private func publishMany(_ c: FieldTable, with publisher: Publisher) async throws -> Int {
    let count: Int = c.number("count")!
    let (results, sink) = AsyncStream<FireError?>.makeStream()
    for i in 0..<count {
      try await publisher.publish(
        "\(c.text("body"))-\(i)".utf8, exchange: c.text("exchange"), key: c.text("key"),
        options: c.publishOptions, onConfirm: { sink.yield($0) })
    }
    var confirmed = 0
    for await error in results.prefix(count) {
      if let error, error.kind == .closed { throw error }
      if error == nil { confirmed += 1 }
    }
    return confirmed
  }

  private func errors() async throws -> [Value] {
    var errors: [Value] = []
    do {
      while let event = try await client?.events.next(timeout: .zero) {
        if case .error(let error) = event { errors.append(error.json) }
      }
    } catch let error as FireError where error.kind == .timeout {}
    return errors
  }
}
