import Base
import Enrollment

/// The key under which a slave's segment stores keep a part of a shadow, a journal block, or the
/// marker of a deletion (docs/formats/segment.md).
package enum StoredKey: Equatable {
  /// The key of a numbered part of the shadow or block with this name. A block has only part 0.
  case part(Int, of: [UInt8])
  /// The key of the entry which records that a slave has deleted the shadow or journal block with
  /// this name. `runningSeconds` is the total time for which the slave had run until then. The
  /// entry's value is the date.
  case deletion(of: [UInt8], runningSeconds: UInt64)

  /// The size of the parts into which a slave cuts a shadow, to store each under a key of its own.
  /// Only the last part may be shorter.
  package static let partBytes = 4 << 20
  /// The size of a date in a slave's stores, which counts the milliseconds since 1970. The marker
  /// that records a deletion contains a date, and a date precedes the bytes of each journal block.
  package static let dateBytes = 8
  /// The prefix of deletion markers. Markers sort after all names, and further parts after all
  /// markers.
  static let markerPrefix = [UInt8](repeating: 0xff, count: 8)
  static let partPrefix = [UInt8](repeating: 0xff, count: SlaveService.nameBytes + 1)

  /// Parses the stored bytes of a key. Their length tells whether the key is that of a shadow's
  /// part, a journal block or the marker of a deletion. Returns nil for any other length.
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
