import Base
import Messages
import RPC

extension MethodDescription {
  /// "sfmedir.v1.MasterCloud/HasImages"
  package var fullName: String { "\(service)/\(name)" }

  /// gRPC's name for the kind of call.
  package var shape: String {
    switch (clientStreams, serverStreams) {
    case (false, false): "unary"
    case (true, false): "client streaming"
    case (false, true): "server streaming"
    case (true, true): "both streaming"
    }
  }

  var idempotencyName: String {
    switch idempotency {
    case .idempotent: "idempotent"
    case .noSideEffects: "no_side_effects"
    default: "unknown"
    }
  }

  /// What happens if the same call is made twice.
  package var repeating: String {
    switch idempotency {
    case .idempotent: "can be repeated"
    case .noSideEffects: "changes nothing"
    default: "must not be repeated"
    }
  }

  package var callers: String { open ? "anyone" : roles.joined(separator: " ") }

  /// The methods that `text` names, in full or by the end of the full name ("HasImages").
  package static func named(_ text: String, in methods: [MethodDescription]) -> [MethodDescription]
  {
    let exact = methods.filter { $0.fullName == text }
    if !exact.isEmpty { return exact }
    return methods.filter {
      $0.fullName.hasSuffix(".\(text)") || $0.fullName.hasSuffix("/\(text)")
    }
  }
}

/// Formats a schema like a .proto file.
package enum SchemaText {
  package static func line(of method: MethodDescription) -> String {
    "rpc \(method.fullName)(\(method.clientStreams ? "stream " : "")\(method.requestType)) returns "
      + "(\(method.serverStreams ? "stream " : "")\(method.replyType));"
  }

  package static func lines(of message: Schema.Message) -> [String] {
    if message.fields.isEmpty { return ["message \(message.name) {}"] }
    var lines = ["message \(message.name) {"]
    var oneofs: Set<String> = []
    for field in message.fields {
      if field.oneof.isEmpty {
        lines.append("  " + line(of: field))
      } else if oneofs.insert(field.oneof).inserted {
        let members = message.fields.filter { $0.oneof == field.oneof }
        lines.append("  oneof \(field.oneof) {")
        lines += members.map { "    " + line(of: $0) }
        lines.append("  }")
      }
    }
    return lines + ["}"]
  }

  private static func line(of field: Schema.Field) -> String {
    let label =
      switch field.label {
      case .repeated: "repeated "
      case .required: "required "
      default: ""
      }
    return "\(label)\(field.kind.name) \(field.name) = \(field.number);"
  }

  package static func lines(of enumeration: Schema.Enumeration) -> [String] {
    let values = enumeration.values.map { "  \($0.name) = \($0.number);" }
    return ["enum \(enumeration.name) {"] + values + ["}"]
  }

  package static func json(of method: MethodDescription) -> JSONObject {
    [
      "type": "method", "method": .string(method.fullName),
      "request": .string(method.requestType), "reply": .string(method.replyType),
      "client_streams": .bool(method.clientStreams),
      "server_streams": .bool(method.serverStreams),
      "idempotency": .string(method.idempotencyName),
      "roles": .array(method.roles.map { .string($0) }), "open": .bool(method.open),
    ]
  }

  package static func json(of message: Schema.Message) -> JSONObject {
    [
      "type": "message", "name": .string(message.name),
      "fields": .array(
        message.fields.map { field in
          var object: JSONObject = [
            "name": .string(field.name), "json_name": .string(field.jsonName),
            "number": JSONValue(field.number), "repeated": .bool(field.isRepeated),
            "field_type": .string(field.kind.name),
          ]
          if !field.oneof.isEmpty { object["oneof"] = .string(field.oneof) }
          return .object(object)
        }),
    ]
  }

  package static func json(of enumeration: Schema.Enumeration) -> JSONObject {
    [
      "type": "enum", "name": .string(enumeration.name),
      "values": .array(
        enumeration.values.map {
          .object(["name": .string($0.name), "number": JSONValue($0.number)])
        }),
    ]
  }
}
