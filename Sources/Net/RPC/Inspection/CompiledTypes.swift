import CWire
import Messages

/// The messages and enumerations of this program, read from their protobuf-c descriptors.
public enum CompiledTypes {
  private static let types = collected()

  /// Full names of all messages, sorted.
  public static var messageNames: [String] { types.messages.keys.sorted() }

  /// The types with these full names and all types that they refer to, sorted by name.
  ///
  /// - Throws: NOT_FOUND with the first unknown name.
  public static func describe(_ names: [String]) throws(RPCError) -> DescribeTypesReply {
    var messages: [String: MessageDescription] = [:]
    var enums: [String: EnumDescription] = [:]
    var waiting = names
    while let name = waiting.popLast() {
      if messages[name] != nil || enums[name] != nil { continue }
      if let message = types.messages[name] {
        messages[name] = message
        waiting += message.fields.lazy.map(\.typeName).filter { !$0.isEmpty }
      } else if let enumeration = types.enums[name] {
        enums[name] = enumeration
      } else {
        throw RPCError(.noSuchType, "this server has no type '\(name.prefix(100))'")
      }
    }
    return DescribeTypesReply(
      messages: messages.values.sorted { $0.name < $1.name },
      enums: enums.values.sorted { $0.name < $1.name })
  }

  private struct Types: Sendable {
    var messages: [String: MessageDescription] = [:]
    var enums: [String: EnumDescription] = [:]
  }

  private static func collected() -> Types {
    var types = Types()
    for index in 0..<sfm_registered_message_count {
      let descriptor = sfm_registered_message_at(index).pointee.descriptor
      var message = MessageDescription(name: String(cString: descriptor.pointee.name))
      for index in 0..<Int(descriptor.pointee.n_fields) {
        let field = descriptor.pointee.fields[index]
        var described = description(of: field)
        if let oneof = sfm_oneof_name(descriptor, descriptor.pointee.fields + index) {
          // protobuf-c gives such fields no label.
          (described.oneof, described.label) = (String(cString: oneof), .optional)
        }
        message.fields.append(described)
        guard field.type == PROTOBUF_C_TYPE_ENUM else { continue }
        let enumeration = description(
          of: field.descriptor.assumingMemoryBound(to: ProtobufCEnumDescriptor.self))
        types.enums[enumeration.name] = enumeration
      }
      types.messages[message.name] = message
    }
    return types
  }

  private static func description(of field: ProtobufCFieldDescriptor) -> FieldDescription {
    var description = FieldDescription(
      name: String(cString: field.name), number: field.id, label: label(field.label),
      type: type(field.type),
      packed: field.flags & UInt32(PROTOBUF_C_FIELD_FLAG_PACKED.rawValue) != 0)
    if field.type == PROTOBUF_C_TYPE_MESSAGE {
      let type = field.descriptor.assumingMemoryBound(to: ProtobufCMessageDescriptor.self)
      description.typeName = String(cString: type.pointee.name)
    } else if field.type == PROTOBUF_C_TYPE_ENUM {
      let type = field.descriptor.assumingMemoryBound(to: ProtobufCEnumDescriptor.self)
      description.typeName = String(cString: type.pointee.name)
    }
    return description
  }

  private static func description(
    of enumeration: UnsafePointer<ProtobufCEnumDescriptor>
  ) -> EnumDescription {
    var description = EnumDescription(name: String(cString: enumeration.pointee.name))
    for index in 0..<Int(enumeration.pointee.n_values) {
      let value = EnumValueDescription(
        name: String(cString: enumeration.pointee.values[index].name),
        number: UInt32(bitPattern: enumeration.pointee.values[index].value))
      description.values.append(value)
    }
    return description
  }

  private static func label(_ label: ProtobufCLabel) -> FieldLabel {
    switch label {
    case PROTOBUF_C_LABEL_OPTIONAL: .optional
    case PROTOBUF_C_LABEL_REPEATED: .repeated
    default: .singular
    }
  }

  /// Schemas have no other types (Protos/README.md).
  private static func type(_ type: ProtobufCType) -> FieldType {
    switch type {
    case PROTOBUF_C_TYPE_UINT32: .uint32
    case PROTOBUF_C_TYPE_FIXED32: .fixed32
    case PROTOBUF_C_TYPE_UINT64: .uint64
    case PROTOBUF_C_TYPE_FIXED64: .fixed64
    case PROTOBUF_C_TYPE_BOOL: .bool
    case PROTOBUF_C_TYPE_ENUM: .enum
    case PROTOBUF_C_TYPE_STRING: .string
    case PROTOBUF_C_TYPE_BYTES: .bytes
    case PROTOBUF_C_TYPE_MESSAGE: .message
    default: .unspecified
    }
  }
}
