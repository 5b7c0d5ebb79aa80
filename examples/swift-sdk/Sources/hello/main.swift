// Hello world: send one message to a queue and receive it.
import FireMQ
import Foundation

let url = ProcessInfo.processInfo.environment["FIREMQ_URL"] ?? "fire://localhost"
let client = try await Client.connect(url)
try await client.declareQueue("hello.swift")

try await client.publish("Hello World!".utf8, key: "hello.swift")  // waits for the fsync
print(" [x] Sent 'Hello World!'")

let messages = try await client.subscribe("hello.swift")
if let message = try await messages.next() {
  print(" [x] Received '\(message.text)'")
  try message.ack()
}
try await client.close()
