import Messages

/// An inconsistent type description from a daemon.
struct SchemaError: Error, Equatable, Sendable, CustomStringConvertible {
  let description: String
}

/// The types of some methods as a daemon describes them; none of them is compiled in.
package struct Schema: Sendable {
  package enum Kind: Equatable, Sendable {
    case double, float, int32, int64, uint32, uint64, sint32, sint64, bool, string, bytes
    case fixed32, fixed64, sfixed32, sfixed64
    case message(String)
    case enumeration(String)
    /// From a newer protobuf: skipped when decoding, refused when encoding.
    case unsupported(UInt32)
  }

  struct Field: Sendable {
    let name: String
    /// The name in lowerCamelCase, as protobuf's JSON mapping defines it.
    let jsonName: String
    let number: UInt32
    let kind: Kind
    let label: FieldLabel
    let isPacked: Bool
    /// The name of the oneof that contains the field; otherwise empty.
    let oneof: String
  }

  package struct Message: Sendable {
    package let name: String
    /// Sorted by number.
    let fields: [Field]
    /// Indices into `fields`, by number and by both names.
    package let keys: [String: Int]
    package let numbers: [UInt32: Int]
  }

  package struct Enumeration: Sendable {
    package let name: String
    package let values: [(name: String, number: Int32)]
    package let numbers: [String: Int32]
    package let names: [Int32: String]
  }

  /// Limits the memory that a hostile daemon can make this tool use.
  static let maximumTypes = 4096
  static let maximumFields = 1024

  package private(set) var messages: [String: Message] = [:]
  package private(set) var enumerations: [String: Enumeration] = [:]

  init(_ reply: DescribeTypesReply) throws(SchemaError) {
    guard reply.messages.count + reply.enums.count <= Self.maximumTypes else {
      throw SchemaError(description: "more than \(Self.maximumTypes) types")
    }
    for description in reply.enums {
      guard enumerations.updateValue(Enumeration(description), forKey: description.name) == nil
      else { throw SchemaError(description: "\(description.name) is described twice") }
    }
    for description in reply.messages {
      let message = try Message(description)
      guard messages.updateValue(message, forKey: message.name) == nil else {
        throw SchemaError(description: "\(message.name) is described twice")
      }
    }
    for message in messages.values {
      for field in message.fields { try checkType(of: field, in: message) }
    }
  }

  private func checkType(of field: Field, in message: Message) throws(SchemaError) {
    let isKnown =
      switch field.kind {
      case .message(let name): messages[name] != nil
      case .enumeration(let name): enumerations[name] != nil
      default: true
      }
    guard isKnown else {
      throw SchemaError(
        description: "\(message.name).\(field.name) has a type that is not described")
    }
  }
}

extension Schema.Message {
  fileprivate init(_ description: MessageDescription) throws(SchemaError) {
    name = description.name
    guard description.fields.count <= Schema.maximumFields else {
      throw SchemaError(description: "\(name) has more than \(Schema.maximumFields) fields")
    }
    fields = description.fields.map(Schema.Field.init).sorted { $0.number < $1.number }
    var keys: [String: Int] = [:]
    var numbers: [UInt32: Int] = [:]
    for (index, field) in fields.enumerated() {
      guard (1...WireFieldReader.largestNumber).contains(field.number),
        numbers.updateValue(index, forKey: field.number) == nil
      else {
        throw SchemaError(description: "\(name) has the invalid field number \(field.number)")
      }
      for key in Set([field.name, field.jsonName]) {
        guard keys.updateValue(index, forKey: key) == nil else {
          throw SchemaError(description: "\(name) has two fields '\(key)'")
        }
      }
    }
    (self.keys, self.numbers) = (keys, numbers)
  }
}

extension Schema.Field {
  fileprivate init(_ description: FieldDescription) {
    name = description.name
    jsonName = Self.jsonName(description.name)
    number = description.number
    label = description.label
    isPacked = description.packed
    oneof = description.oneof
    kind = Schema.Kind(description)
  }

  static func jsonName(_ name: String) -> String {
    let words = name.split(separator: "_", omittingEmptySubsequences: false)
    return words[0] + words.dropFirst().map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
  }

  var isRepeated: Bool { label == .repeated }
}

extension Schema.Kind {
  fileprivate init(_ description: FieldDescription) {
    switch description.type {
    case .double: self = .double
    case .float: self = .float
    case .int64: self = .int64
    case .uint64: self = .uint64
    case .int32: self = .int32
    case .fixed64: self = .fixed64
    case .fixed32: self = .fixed32
    case .bool: self = .bool
    case .string: self = .string
    case .bytes: self = .bytes
    case .uint32: self = .uint32
    case .sfixed32: self = .sfixed32
    case .sfixed64: self = .sfixed64
    case .sint32: self = .sint32
    case .sint64: self = .sint64
    case .message: self = .message(description.typeName)
    case .enum: self = .enumeration(description.typeName)
    default: self = .unsupported(description.type.rawValue)
    }
  }

  /// The name in .proto files.
  package var name: String {
    switch self {
    case .message(let name), .enumeration(let name): name
    case .unsupported(let number): "type-\(number)"
    default: "\(self)"
    }
  }
}

extension Schema.Enumeration {
  fileprivate init(_ description: EnumDescription) {
    name = description.name
    values = description.values.map { ($0.name, Int32(bitPattern: $0.number)) }
    numbers = Dictionary(
      values.map { ($0.name, $0.number) }, uniquingKeysWith: { first, _ in first })
    names = Dictionary(values.map { ($0.number, $0.name) }, uniquingKeysWith: { first, _ in first })
  }
}

/// Why a message and its JSON do not match, and where.
struct CodecError: Error, Equatable, Sendable, CustomStringConvertible {
  /// For example "record.codes[3].bits"; empty for the message itself.
  private(set) var path = ""
  let problem: String

  init(_ problem: String) { self.problem = problem }

  var description: String { path.isEmpty ? problem : "\(path): \(problem)" }

  /// The same error with the enclosing field prepended to its path.
  func within(_ name: String) -> CodecError {
    var outer = self
    outer.path = path.isEmpty ? name : path.hasPrefix("[") ? name + path : "\(name).\(path)"
    return outer
  }

  func within(index: Int) -> CodecError { within("[\(index)]") }

  /// Messages nested deeper are refused in both directions.
  static let maximumDepth = 32
  static let tooDeep = CodecError("messages are nested more than \(maximumDepth) levels deep")
}
