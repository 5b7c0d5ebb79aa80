// Work queues: share tasks between workers, one unacknowledged task each.
import FireMQ
import Foundation

let url = ProcessInfo.processInfo.environment["FIREMQ_URL"] ?? "fire://localhost"
let client = try await Client.connect(url)
try await client.declareQueue("task_queue.swift")
for n in 1...3 {
  try await client.publish("task \(n)".utf8, key: "task_queue.swift")
}

let tasks = try await client.subscribe("task_queue.swift", prefetch: 1)
for try await task in tasks.prefix(3) {
  print(" [x] Done \(task.text)")
  try task.ack()  // the broker redelivers the task if the worker fails before this line
}
try await client.close()
