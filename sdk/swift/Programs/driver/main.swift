// The conformance driver, which follows spec/conformance.md.
import FireMQ
import Foundation

let driver = Driver()
while let line = readLine() {
  let command = try JSONDecoder().decode(FieldTable.self, from: Data(line.utf8))
  var reply: FieldTable = ["id": command["id"] ?? .null, "ok": true]
  do {
    reply["result"] = .table(try await driver.run(command))
  } catch let error as FireError {
    reply["ok"] = false
    reply["error"] = error.json
  }
  FileHandle.standardOutput.write(try JSONEncoder().encode(reply) + Data("\n".utf8))
}
try await driver.client?.close()
