import Foundation

/// Message headers, or the arguments of a queue, exchange, binding or subscription.
public typealias FieldTable = [String: Value]

/// A value in a `FieldTable`. Literals convert to it.
public enum Value: Sendable, Equatable {
  case null
  case bool(Bool)
  case int(Int64)
  case double(Double)
  case string(String)
  case bytes(Data)
  case array([Value])
  case table(FieldTable)
}

extension Value: ExpressibleByBooleanLiteral, ExpressibleByIntegerLiteral,
  ExpressibleByFloatLiteral, ExpressibleByStringInterpolation, ExpressibleByArrayLiteral,
  ExpressibleByDictionaryLiteral
{
  public init(booleanLiteral value: Bool) { self = .bool(value) }
  public init(integerLiteral value: Int64) { self = .int(value) }
  public init(floatLiteral value: Double) { self = .double(value) }
  public init(stringLiteral value: String) { self = .string(value) }
  public init(arrayLiteral values: Value...) { self = .array(values) }
  public init(dictionaryLiteral entries: (String, Value)...) {
    self = .table(FieldTable(uniqueKeysWithValues: entries))
  }
}
