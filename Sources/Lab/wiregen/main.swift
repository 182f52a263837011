// Reads the protobuf-c descriptors in CWire and writes one Swift file for each schema. Usage:
// wiregen Protos/reasons.md ARCHIVE_FOLDER SITE_FOLDER LEARNING_FOLDER
import CWire
import Glibc

/// Rejects a message that contains itself. It could be nested until the decoder's stack overflows.
func refuseRecursion(
  _ descriptor: UnsafePointer<ProtobufCMessageDescriptor>, above: [String]
) throws {
  let name = String(cString: descriptor.pointee.name)
  guard !above.contains(name) else {
    throw SchemaError(description: "\(name) contains itself: \(above.joined(separator: " > "))")
  }
  for index in 0..<Int(descriptor.pointee.n_fields) {
    let field = descriptor.pointee.fields[index]
    guard field.type == PROTOBUF_C_TYPE_MESSAGE else { continue }
    try refuseRecursion(
      field.descriptor.assumingMemoryBound(to: ProtobufCMessageDescriptor.self),
      above: above + [name])
  }
}

/// Returns the Swift source of a protobuf enumeration, as a struct that also holds unknown values.
func enumText(_ type: ProtobufCEnumDescriptor) -> String {
  let name = String(cString: type.short_name)
  var text = "public struct \(name): WireEnum {\n"
  text += "  public typealias Wire = \(String(cString: type.c_name))\n"
  text += "  public var rawValue: UInt32\n"
  text += "  public init(rawValue: UInt32) { self.rawValue = rawValue }\n"
  // Removes the name of the enumeration from its values: KEY_KIND_IMAGE becomes .image.
  let prefix = snakeCase(name).uppercased() + "_"
  for index in 0..<Int(type.n_values) {
    let value = type.values[index]
    let full = String(cString: value.name)
    let short = full.hasPrefix(prefix) ? String(full.dropFirst(prefix.count)) : full
    text += "  public static let \(lowerCamel(short.lowercased())) = \(name)("
    text += "rawValue: \(value.value))\n"
  }
  return text + "}\n\n"
}

/// Returns the name of the case of `Idempotency` in Messages for a method's idempotency level.
func idempotency(_ level: Int32) throws -> String {
  switch level {
  case 0: return "unknown"
  case 1: return "noSideEffects"
  case 2: return "idempotent"
  default: throw SchemaError(description: "idempotency level \(level)")
  }
}

/// Returns the Swift source that declares the methods of all services in one schema.
func servicesText(file: String, in schemas: Schemas) throws -> String {
  var text = ""
  var service = ""
  for method in schemas.methods {
    guard String(cString: method.file) == file else { continue }
    let descriptor = method.service.pointee
    let name = String(cString: descriptor.short_name)
    if name != service {
      if !service.isEmpty { text += "}\n\n" }
      service = name
      text += "/// Methods of the service \(name).\npublic enum \(name)Methods {\n"
    }
    let rpc = String(cString: method.method)
    guard
      let found = (0..<Int(descriptor.n_methods)).first(where: {
        String(cString: descriptor.methods[$0].name) == rpc
      })
    else { continue }
    let types = descriptor.methods[found]
    let input = String(cString: types.input.pointee.short_name)
    let output = String(cString: types.output.pointee.short_name)
    let field = rpc.prefix(1).lowercased() + rpc.dropFirst()
    text += "  public static let \(field) = Method<\(input), \(output)>(\n"
    text += "    \"\(String(cString: descriptor.name))/\(rpc)\","
    text += " clientStreams: \(method.client_streams != 0),"
    text += " serverStreams: \(method.server_streams != 0),"
    text += " idempotency: .\(try idempotency(method.idempotency)))\n"
  }
  return service.isEmpty ? "" : text + "}\n"
}

func write(_ text: String, to path: String) throws {
  guard let file = fopen(path, "w") else {
    throw SchemaError(description: "cannot write \(path): \(String(cString: strerror(errno)))")
  }
  defer { fclose(file) }
  guard fputs(text, file) >= 0 else { throw SchemaError(description: "cannot write \(path)") }
}

func contents(of path: String) throws -> String {
  guard let file = fopen(path, "r") else {
    throw SchemaError(description: "cannot read \(path): \(String(cString: strerror(errno)))")
  }
  defer { fclose(file) }
  return String(decoding: Array(AnyIterator { UInt8(exactly: fgetc(file)) }), as: UTF8.self)
}

func fail(_ message: String, status: Int32) -> Never {
  let line = message + "\n"
  _ = Glibc.write(STDERR_FILENO, line, line.utf8.count)
  exit(status)
}

/// - Parameter enums: the enumerations that the modules before this one have.
func generate(_ schemas: Schemas, into folder: String, enums: inout Set<String>) throws {
  var texts: [String: String] = [:]
  var order: [String] = []
  var types: [String] = []
  for entry in schemas.messages {
    let file = String(cString: entry.file)
    if texts[file] == nil {
      texts[file] = schemas.heading(of: file)
      order.append(file)
    }
    try refuseRecursion(entry.descriptor, above: [])
    for index in 0..<Int(entry.descriptor.pointee.n_fields) {
      let field = entry.descriptor.pointee.fields[index]
      guard field.type == PROTOBUF_C_TYPE_ENUM else { continue }
      let type = field.descriptor.assumingMemoryBound(to: ProtobufCEnumDescriptor.self).pointee
      if enums.insert(String(cString: type.name)).inserted { texts[file]! += enumText(type) }
    }
    let message = try MessageGenerator(entry.descriptor, in: schemas)
    guard !types.contains(message.swiftName) else {
      throw SchemaError(description: "two messages have the name \(message.swiftName)")
    }
    types.append(message.swiftName)
    texts[file]! += message.text + "\n"
  }
  for file in order {
    let name = file.prefix(1).uppercased() + file.dropFirst()
    let services = try servicesText(file: file, in: schemas)
    try write(texts[file]! + services, to: "\(folder)/\(name).swift")
  }
  try write(registryText(types, in: schemas), to: "\(folder)/Registry.swift")
}

func registeredMethodNames(in schemas: Schemas) -> [String] {
  schemas.methods.map { entry in
    let name = String(cString: entry.method)
    return String(cString: entry.service.pointee.short_name) + "Methods."
      + name.prefix(1).lowercased() + name.dropFirst()
  }
}

/// Lists all messages and methods, for tests and for `sfmedir admin rpc`.
func registryText(_ types: [String], in schemas: Schemas) -> String {
  schemas.heading(of: nil) + """
    /// All messages of the schemas.
    public let registered\(schemas.infix)MessageTypes: [any WireMessage.Type] = [
    \(types.map { "  \($0).self,\n" }.joined())]

    /// All methods of the schemas.
    public let registered\(schemas.infix)Methods: [any AnyMethod] = [
    \(registeredMethodNames(in: schemas).map { "  \($0),\n" }.joined())]

    """
}

guard CommandLine.arguments.count == 5 else {
  fail("usage: wiregen Protos/reasons.md ARCHIVE_FOLDER SITE_FOLDER LEARNING_FOLDER", status: 64)
}
do {
  let folder = CommandLine.arguments[2]
  var enums: Set<String> = []
  for (schemas, folder) in zip([Schemas.archive, .site, .learning], CommandLine.arguments[2...]) {
    try generate(schemas, into: folder, enums: &enums)
  }
  let reasons = try ReasonGenerator(page: contents(of: CommandLine.arguments[1]))
  try write(reasons.text, to: "\(folder)/Reason.swift")
} catch {
  fail("wiregen: \(error)", status: 1)
}
