import Base
import Enrollment

/// The key of a record in a slave's stores (docs/formats/segment.md).
package enum StoredKey: Equatable {
  /// A part of a shadow. A block has only part 0.
  case part(Int, of: [UInt8])
  /// Marks a shadow or a block as deleted. Its payload is the date.
  case deletion(of: [UInt8], runningSeconds: UInt64)

  package static let partBytes = 4 << 20
  /// A date has the milliseconds since 1970. It also precedes the bytes of a block.
  package static let dateBytes = 8
  /// Markers sort after all names, and further parts after all markers.
  static let markerPrefix = [UInt8](repeating: 0xff, count: 8)
  static let partPrefix = [UInt8](repeating: 0xff, count: SlaveService.nameBytes + 1)

  package init?(_ bytes: [UInt8]) {
    let shadow = SlaveService.nameBytes
    switch bytes.count {
    case shadow, BlockName.keyBytes: self = .part(0, of: bytes)
    case Self.partPrefix.count + shadow + 4:
      let number = UInt32(bigEndian: bytes, at: bytes.count - 4) ?? 0
      self = .part(Int(number), of: Array(bytes.dropLast(4).suffix(shadow)))
    case 16 + shadow, 16 + BlockName.keyBytes:
      self = .deletion(
        of: Array(bytes[16...]), runningSeconds: UInt64(bigEndian: bytes, at: 8) ?? 0)
    default: return nil
    }
  }

  var bytes: [UInt8] {
    switch self {
    case .part(0, let name): return name
    case .part(let number, let name):
      var key = Self.partPrefix + name
      key.append(bigEndian: UInt32(number))
      return key
    case .deletion(let name, let seconds):
      var key = Self.markerPrefix
      key.append(bigEndian: seconds)
      return key + name
    }
  }
}

extension Clock {
  /// The present date as a record has it.
  var storedDate: [UInt8] {
    var bytes: [UInt8] = []
    bytes.append(bigEndian: wallMilliseconds())
    return bytes
  }
}
