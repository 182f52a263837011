import Base
import Messages

/// The binary encoding of keys with their secret values, before it is encrypted
/// (docs/formats/key-delivery.md).
///
/// This is not protobuf, whose buffers cannot be zeroed.
public enum KeyBundle {
  /// Encodes keys with their names and versions. The caller must zero the result.
  ///
  /// - Parameter rest: bytes that follow the keys.
  public static func encode(_ keys: [KeyID: SecretBytes], rest: [UInt8] = []) -> [UInt8] {
    var bytes: [UInt8] = []
    // Avoid reallocations, which would leave copies of keys in memory.
    bytes.reserveCapacity(
      keys.keys.reduce(4 + rest.count) { $0 + 6 + $1.name.scope.utf8.count + KeyRing.keyBytes })
    bytes.append(bigEndian: UInt32(keys.count))
    func order(_ id: KeyID) -> (UInt32, String, UInt32) {
      (id.name.kind.rawValue, id.name.scope, id.version)
    }
    for (id, key) in keys.sorted(by: { order($0.key) < order($1.key) }) {
      precondition(key.count == KeyRing.keyBytes, "a key has 32 bytes, not \(key.count)")
      bytes.append(UInt8(id.name.kind.rawValue))
      bytes.append(bigEndian: id.version)
      bytes.append(UInt8(id.name.scope.utf8.count))
      bytes += id.name.scope.utf8
      key.withBytes { bytes += $0 }
    }
    bytes += rest
    return bytes
  }

  /// Decodes keys, and returns them with the bytes that follow them. Returns nil if the bytes are
  /// truncated, or if a key is repeated or has an invalid name.
  public static func decode(_ bytes: [UInt8]) -> (keys: [KeyID: SecretBytes], rest: [UInt8])? {
    guard let count = UInt32(bigEndian: bytes, at: 0) else { return nil }
    var keys: [KeyID: SecretBytes] = [:]
    var start = 4
    for _ in 0..<count {
      guard start + 6 <= bytes.count, let version = UInt32(bigEndian: bytes, at: start + 1) else {
        return nil
      }
      let keyStart = start + 6 + Int(bytes[start + 5])
      guard keyStart + KeyRing.keyBytes <= bytes.count, version > 0 else { return nil }
      let scope = bytes[start + 6..<keyStart]
      guard scope.allSatisfy({ $0 < 0x80 }) else { return nil }
      let name = KeyName(
        KeyKind(rawValue: UInt32(bytes[start])), scope: String(decoding: scope, as: UTF8.self))
      start = keyStart + KeyRing.keyBytes
      var key = Array(bytes[keyStart..<start])
      defer { zero(&key) }
      guard keys.updateValue(SecretBytes(key), forKey: KeyID(name, version)) == nil else {
        return nil
      }
    }
    return (keys, Array(bytes[start...]))
  }
}
