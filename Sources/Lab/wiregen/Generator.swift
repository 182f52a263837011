import CWire

/// A part of a schema that the rules in Protos/README.md forbid, or that this program does not
/// support.
struct SchemaError: Error, CustomStringConvertible {
  let description: String
}

/// Writes the Swift value type of one message from its protobuf-c descriptor.
struct MessageGenerator {
  private struct Property {
    let name: String
    let type: String
    let initial: String

    var parameter: String { "\(name): \(type) = \(initial)" }
    var declaration: String {
      "public var " + (initial == "nil" ? "\(name): \(type)" : parameter)
    }
  }

  private let descriptor: ProtobufCMessageDescriptor
  private var properties: [Property] = []
  /// The enumerations of the oneofs.
  private var enums: [String] = []
  /// The statements that copy the fields from or to the C message.
  private var copying: [String] = []

  init(_ descriptor: UnsafePointer<ProtobufCMessageDescriptor>, in schemas: Schemas) throws {
    self.descriptor = descriptor.pointee
    let fields = (0..<Int(self.descriptor.n_fields)).map { index in
      let field = descriptor.pointee.fields + index
      return (
        field.pointee, oneof: schemas.oneofName(descriptor, field).map { String(cString: $0) }
      )
    }
    var oneofs: Set<String> = []
    for (field, oneof) in fields {
      guard let oneof else {
        try add(field)
        continue
      }
      // A oneof has the position of its first field.
      guard oneofs.insert(oneof).inserted else { continue }
      try add(oneof, fields.filter { $0.oneof == oneof }.map(\.0))
    }
  }

  var swiftName: String { String(cString: descriptor.short_name) }

  private mutating func add(_ field: ProtobufCFieldDescriptor) throws {
    let source = String(cString: field.name)
    let name = lowerCamel(source)
    let type = try swiftType(field)
    if field.label == PROTOBUF_C_LABEL_REPEATED {
      properties.append(Property(name: name, type: "[\(type.name)]", initial: "[]"))
      copying.append("try a.copy(&\(name), &c.\(source), &c.n_\(source))")
    } else {
      let optional = field.type == PROTOBUF_C_TYPE_MESSAGE ? "?" : ""
      properties.append(Property(name: name, type: type.name + optional, initial: type.zero))
      copying.append("try a.copy(&\(name), &c.\(source))")
    }
  }

  private mutating func add(_ source: String, _ fields: [ProtobufCFieldDescriptor]) throws {
    let name = lowerCamel(source)
    let type = upperCamel(source)
    properties.append(Property(name: name, type: "\(type)?", initial: "nil"))
    var decoding: [String] = []
    var encoding: [String] = []
    enums.append("public enum \(type): Equatable, Sendable {")
    for field in fields {
      let member = String(cString: field.name)
      let label = lowerCamel(member)
      enums.append("  case \(label)(\(try swiftType(field).name))")
      let mark =
        [PROTOBUF_C_TYPE_MESSAGE, PROTOBUF_C_TYPE_STRING].contains(field.type) ? "try " : ""
      decoding.append(
        "  case \(field.id): \(name) = .\(label)(\(mark).init(wire: c.\(member), in: a))")
      encoding.append("  case .\(label)(let v):")
      encoding.append("    c.\(source)_case.rawValue = \(field.id)")
      encoding.append("    c.\(member) = v.wire(in: a)")
    }
    enums.append("}")
    copying += ["if a.encodes {", "  switch \(name) {"] + encoding + ["  case nil: break", "  }"]
    copying += ["} else {", "  switch c.\(source)_case.rawValue {"] + decoding
    copying += ["  default: break", "  }", "}"]
  }

  private var memberwiseInit: String {
    if properties.isEmpty { return "" }
    return """
        public init(
      \(wrapped(properties.map(\.parameter)))
        ) {
      \(properties.map { "    self.\($0.name) = \($0.name)\n" }.joined())  }

      """
  }

  /// The Swift source of the message's type.
  var text: String {
    let cName = String(cString: descriptor.c_name)
    func lines(_ list: [String], indent: Int) -> String {
      list.map { String(repeating: " ", count: indent) + $0 + "\n" }.joined()
    }
    let nested = enums.isEmpty ? "" : lines(enums, indent: 2) + "\n"
    return """
      public struct \(swiftName): WireMessage, Equatable {
      \(nested)\(lines(properties.map(\.declaration), indent: 2))
        public init() {}
      \(memberwiseInit)
        public static func initialize(_ c: UnsafeMutablePointer<\(cName)>) \
      { \(snakeCase(cName))__init(c) }
        public mutating func copyFields(_ c: inout \(cName), _ a: borrowing Arena) \
      throws(WireError) {
      \(lines(copying, indent: 4))  }
      }

      """
  }
}

/// Distributes parameters over lines of at most 100 columns.
private func wrapped(_ parameters: [String]) -> String {
  var lines: [String] = []
  for (index, parameter) in parameters.enumerated() {
    let text = parameter + (index + 1 < parameters.count ? "," : "")
    if let last = lines.last, last.count + 1 + text.count <= 100 {
      lines[lines.count - 1] = "\(last) \(text)"
    } else {
      lines.append("    " + text)
    }
  }
  return lines.joined(separator: "\n")
}

/// Returns the Swift type of a field's values, and the value of a field that is not given.
private func swiftType(_ field: ProtobufCFieldDescriptor) throws -> (name: String, zero: String) {
  switch field.type {
  case PROTOBUF_C_TYPE_UINT32, PROTOBUF_C_TYPE_FIXED32: return ("UInt32", "0")
  case PROTOBUF_C_TYPE_UINT64, PROTOBUF_C_TYPE_FIXED64: return ("UInt64", "0")
  case PROTOBUF_C_TYPE_BOOL: return ("Bool", "false")
  case PROTOBUF_C_TYPE_STRING: return ("String", "\"\"")
  case PROTOBUF_C_TYPE_BYTES: return ("[UInt8]", "[]")
  case PROTOBUF_C_TYPE_ENUM:
    let type = field.descriptor.assumingMemoryBound(to: ProtobufCEnumDescriptor.self).pointee
    let name = String(cString: type.short_name)
    return (name, "\(name)(rawValue: 0)")
  case PROTOBUF_C_TYPE_MESSAGE:
    let type = field.descriptor.assumingMemoryBound(to: ProtobufCMessageDescriptor.self).pointee
    return (String(cString: type.short_name), "nil")
  default:
    throw SchemaError(
      description: "\(String(cString: field.name)): type \(field.type.rawValue) is not supported")
  }
}

/// Field names that are keywords in Swift.
private let keywords: Set = [
  "case", "class", "default", "enum", "extension", "func", "import", "in", "init", "internal", "is",
  "let", "operator", "private", "protocol", "public", "repeat", "return", "self", "static",
  "struct", "switch", "throws", "true", "false", "nil", "var", "where", "while",
]

/// Converts a name of the schemas to that of a Swift property: `file_id` becomes `fileID`. A
/// keyword gets backticks.
func lowerCamel(_ snake: String) -> String {
  let parts = snake.split(separator: "_").map(String.init)
  if keywords.contains(snake) { return "`\(snake)`" }
  return parts.enumerated().map { index, part in
    if index == 0 { return part }
    if part == "id" { return "ID" }
    if part == "ids" { return "IDs" }
    return part.prefix(1).uppercased() + part.dropFirst()
  }.joined()
}

/// Converts the name of a oneof to that of its type: `log_command` becomes `LogCommand`.
func upperCamel(_ snake: String) -> String {
  snake.split(separator: "_").map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined()
}

/// Converts a C type to the prefix of its functions: `Sfmedir__V1__ImageRecord` becomes
/// `sfmedir__v1__image_record`.
func snakeCase(_ cName: String) -> String {
  var result = ""
  var atPartStart = true
  for character in cName {
    if character.isUppercase {
      if !atPartStart { result += "_" }
      result += character.lowercased()
      atPartStart = false
    } else {
      result.append(character)
      atPartStart = character == "_"
    }
  }
  return result
}
