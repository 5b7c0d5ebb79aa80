// Sends a million messages through the broker at FIREMQ_URL, and prints the resident memory in
// bytes after each 100,000. It needs Linux.
import FireMQ
import Foundation

let batch = 1000
let body = Data(count: 256)
let client = try await Client.connect(ProcessInfo.processInfo.environment["FIREMQ_URL"]!)
let queue = try await client.declareQueue("", exclusive: true).name
let publisher = try client.publisher()
let messages = try await client.subscribe(queue, prefetch: batch)

for sent in stride(from: batch, through: 1_000_000, by: batch) {
  for i in 0..<batch {
    let options = PublishOptions(headers: ["index": .int(Int64(i))])
    try await publisher.publish(body, key: queue, options: options)
  }
  try await publisher.flush()
  for try await message in messages.prefix(batch) {
    try message.ack()
  }
  if sent % 100_000 == 0 {
    let pages = try String(contentsOfFile: "/proc/self/statm", encoding: .utf8).split(
      separator: " ")
    print(Int(pages[1])! * Int(getpagesize()))
  }
}
try await client.close()
