import FireMQ
import Foundation

extension Value: Codable {
  init(_ number: (some BinaryInteger)?) { self = number.map { .int(Int64($0)) } ?? .null }
  init(_ text: String?) { self = text.map(Value.string) ?? .null }

  public init(from decoder: any Decoder) throws {
    let json = try decoder.singleValueContainer()
    if json.decodeNil() {
      self = .null
    } else if let flag = try? json.decode(Bool.self) {
      self = .bool(flag)
    } else if let number = try? json.decode(Int64.self) {
      self = .int(number)
    } else if let number = try? json.decode(Double.self) {
      self = .double(number)
    } else if let text = try? json.decode(String.self) {
      self = .string(text)
    } else if let values = try? json.decode([Value].self) {
      self = .array(values)
    } else {
      self = .table(try json.decode(FieldTable.self))
    }
  }

  public func encode(to encoder: any Encoder) throws {
    var json = encoder.singleValueContainer()
    switch self {
    case .null: try json.encodeNil()
    case .bool(let flag): try json.encode(flag)
    case .int(let number): try json.encode(number)
    case .double(let number): try json.encode(number)
    case .string(let text): try json.encode(text)
    case .bytes(let data): try json.encode(data.base64EncodedString())
    case .array(let values): try json.encode(values)
    case .table(let table): try json.encode(table)
    }
  }
}

extension FieldTable {
  func flag(_ key: String) -> Bool { self[key] == true }

  func text(_ key: String) -> String {
    if case .string(let text) = self[key] { text } else { "" }
  }

  func number<T: BinaryInteger>(_ key: String) -> T? {
    if case .int(let number) = self[key] { T(clamping: number) } else { nil }
  }

  func table(_ key: String) -> FieldTable {
    if case .table(let table) = self[key] { table } else { [:] }
  }

  var offset: Offset? {
    if let offset: UInt64 = number("offset") { return .at(offset) }
    if let seconds: Int = table("offset").number("age") { return .age(.seconds(seconds)) }
    if let ms: Int = table("offset").number("ts") {
      return .time(Date(timeIntervalSince1970: Double(ms) / 1000))
    }
    return ["first": .first, "last": .last, "next": .next][text("offset")]
  }

  var publishOptions: PublishOptions {
    let given = table("properties")
    var properties = Properties()
    for (key, path) in textProperties {
      properties[keyPath: path] = given.text(key)
    }
    properties.expiration = given.number("expiration").map { (ms: Int) in .milliseconds(ms) }
    properties.timestamp = given.number("timestamp")
    properties.priority = given.number("priority")
    return PublishOptions(
      persistent: flag("persistent"), mandatory: flag("mandatory"), properties: properties,
      headers: table("headers"))
  }
}

private var textProperties: [String: WritableKeyPath<Properties, String?>] {
  [
    "content_type": \.contentType, "content_encoding": \.contentEncoding,
    "correlation_id": \.correlationId, "reply_to": \.replyTo, "message_id": \.messageId,
    "type": \.type, "user_id": \.userId, "app_id": \.appId,
  ]
}

extension Message {
  func json(noAck: Bool) -> Value {
    var shown = textProperties.mapValues { Value(properties[keyPath: $0]) }
    shown["expiration"] = Value(properties.expiration.map { Int($0 / .milliseconds(1)) })
    shown["timestamp"] = Value(properties.timestamp.map(Int64.init(bitPattern:)))
    shown["priority"] = Value(properties.priority)
    return [
      "body": text.utf8.elementsEqual(body) ? .string(text) : .null, "body_base64": .bytes(body),
      "exchange": .string(exchange), "routing_key": .string(routingKey),
      "redelivered": .bool(redelivered), "tag": noAck ? "" : "\(tag)", "offset": Value(offset),
      "properties": .table(shown.filter { $0.value != .null }), "headers": .table(headers),
    ]
  }
}

extension FireError {
  var json: Value {
    ["kind": kind == .io ? "closed" : "\(kind)", "code": Value(code), "message": .string(message)]
  }
}
