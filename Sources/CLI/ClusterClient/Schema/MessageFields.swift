import CWire
import Messages

/// A field of a compiled schema, as protobuf-c describes it.
struct MessageField {
  let descriptor: ProtobufCFieldDescriptor

  static func all(of message: UnsafePointer<ProtobufCMessageDescriptor>) -> [MessageField] {
    (0..<Int(message.pointee.n_fields)).map { Self(descriptor: message.pointee.fields[$0]) }
  }

  var name: String { String(cString: descriptor.name) }
  var isRepeated: Bool { descriptor.label == PROTOBUF_C_LABEL_REPEATED }
  var isInOneof: Bool { descriptor.flags & PROTOBUF_C_FIELD_FLAG_ONEOF.rawValue != 0 }
  /// The offset of the value in the C struct, or of the pointer to a repeated field's values.
  var offset: Int { Int(descriptor.offset) }
  /// The offset in the C struct of the number of values, or of the number of a oneof's present
  /// field.
  var quantifierOffset: Int { Int(descriptor.quantifier_offset) }

  enum Kind {
    case uint32, uint64, bool, string, bytes
    case enumeration([(name: String, number: UInt32)])
    case message(UnsafePointer<ProtobufCMessageDescriptor>)

    /// The size in bytes of one value in a C struct.
    var stride: Int {
      switch self {
      case .uint32, .bool, .enumeration: 4
      case .uint64, .string, .message: 8
      case .bytes: MemoryLayout<ProtobufCBinaryData>.stride
      }
    }
  }

  /// The field's type. The schemas use no other types than these (Protos/README.md).
  var kind: Kind {
    switch descriptor.type {
    case PROTOBUF_C_TYPE_UINT32, PROTOBUF_C_TYPE_FIXED32: .uint32
    case PROTOBUF_C_TYPE_UINT64, PROTOBUF_C_TYPE_FIXED64: .uint64
    case PROTOBUF_C_TYPE_BOOL: .bool
    case PROTOBUF_C_TYPE_STRING: .string
    case PROTOBUF_C_TYPE_BYTES: .bytes
    case PROTOBUF_C_TYPE_ENUM: .enumeration(values)
    default:
      .message(descriptor.descriptor.assumingMemoryBound(to: ProtobufCMessageDescriptor.self))
    }
  }

  /// The names and numbers of an enumeration's values. The names lack the enumeration's own name:
  /// SLAVE_CONDITION_LOST becomes "lost".
  private var values: [(name: String, number: UInt32)] {
    let type = descriptor.descriptor.load(as: ProtobufCEnumDescriptor.self)
    let words = String(cString: type.short_name).map { $0.isUppercase ? "_\($0)" : "\($0)" }
    let prefix = words.joined().dropFirst().lowercased() + "_"
    return (0..<Int(type.n_values)).map {
      let name = String(cString: type.values[$0].name).lowercased()
      return (String(name.trimmingPrefix(prefix)), UInt32(bitPattern: type.values[$0].value))
    }
  }

  /// The field's name and structure for help texts, such as "index", "state (good, away)" or
  /// "shadows [{index, slave}]".
  var outline: String {
    let form =
      switch kind {
      case .enumeration(let values):
        "(\(values.map(\.name).filter { $0 != "unspecified" }.joined(separator: ", ")))"
      case .message(let inner): "{\(Self.all(of: inner).map(\.outline).joined(separator: ", "))}"
      default: ""
      }
    return isRepeated ? "\(name) [\(form)]" : form.isEmpty ? name : "\(name) \(form)"
  }
}

extension WireMessage {
  /// The keys of this message type's JSON form, separated by commas, for a command's help. Nested
  /// keys and allowed values follow their key, as in "state (good, away), shadows [{index,
  /// slave}]".
  package static var keys: String {
    MessageField.all(of: descriptor).map(\.outline).joined(separator: ", ")
  }
}
