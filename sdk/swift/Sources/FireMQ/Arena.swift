import CFireMQ
import Foundation

/// Converts arguments to C memory, which lives as long as the arena.
final class Arena {
  private var blocks: [UnsafeRawPointer] = []

  deinit {
    for block in blocks { block.deallocate() }
  }

  func copy<T>(_ items: some Collection<T>) -> UnsafePointer<T>? {
    if items.isEmpty { return nil }
    let block = UnsafeMutableBufferPointer<T>.allocate(capacity: items.count)
    _ = block.initialize(fromContentsOf: items)
    blocks.append(block.baseAddress!)
    return UnsafePointer(block.baseAddress)
  }

  func pointer<T>(_ value: T) -> UnsafePointer<T>? { copy(CollectionOfOne(value)) }

  func bytes(_ bytes: some Collection<UInt8>) -> firemq_str {
    let data = UnsafeRawPointer(copy(bytes))?.assumingMemoryBound(to: CChar.self)
    return firemq_str(data: data, len: bytes.count)
  }

  func text(_ text: String?) -> firemq_str { bytes((text ?? "").utf8) }

  func table(_ table: FieldTable) -> firemq_table {
    firemq_table(fields: copy(table.map(field)), len: table.count)
  }

  private func field(key: String, value: Value) -> firemq_field {
    var field = firemq_field()
    field.key = text(key)
    switch value {
    case .null: field.kind = FIREMQ_VALUE_NIL
    case .bool(let flag): (field.kind, field.integer) = (FIREMQ_VALUE_BOOL, flag ? 1 : 0)
    case .int(let number): (field.kind, field.integer) = (FIREMQ_VALUE_INT, number)
    case .double(let number): (field.kind, field.real) = (FIREMQ_VALUE_FLOAT, number)
    case .string(let string): (field.kind, field.text) = (FIREMQ_VALUE_STRING, text(string))
    case .bytes(let data): (field.kind, field.text) = (FIREMQ_VALUE_BYTES, bytes(data))
    case .table(let entries):
      field.kind = FIREMQ_VALUE_TABLE
      field.items = table(entries).fields
      field.items_len = entries.count
    case .array(let values):
      field.kind = FIREMQ_VALUE_ARRAY
      field.items = copy(values.map { self.field(key: "", value: $0) })
      field.items_len = values.count
    }
    return field
  }
}

extension firemq_str {
  private var buffer: UnsafeRawBufferPointer { .init(start: data, count: len) }
  var bytes: Data { Data(buffer) }
  var text: String { String(decoding: buffer, as: UTF8.self) }
  var optional: String? { len == 0 ? nil : text }

  /// Copies and frees an owned string.
  func take() -> String {
    defer { firemq_str_free(self) }
    return text
  }
}

extension firemq_table {
  var buffer: UnsafeBufferPointer<firemq_field> { .init(start: fields, count: len) }

  /// Keys that differ in bytes can be equal in Swift, which compares their Unicode normal forms.
  var table: FieldTable {
    FieldTable(buffer.map { ($0.key.text, $0.value) }, uniquingKeysWith: { first, _ in first })
  }
}

extension firemq_field {
  private var nested: firemq_table { .init(fields: items, len: items_len) }

  var value: Value {
    switch kind {
    case FIREMQ_VALUE_BOOL: .bool(integer != 0)
    case FIREMQ_VALUE_INT: .int(integer)
    case FIREMQ_VALUE_FLOAT: .double(real)
    case FIREMQ_VALUE_STRING: .string(text.text)
    case FIREMQ_VALUE_BYTES: .bytes(text.bytes)
    case FIREMQ_VALUE_ARRAY: .array(nested.buffer.map(\.value))
    case FIREMQ_VALUE_TABLE: .table(nested.table)
    default: .null
    }
  }
}
