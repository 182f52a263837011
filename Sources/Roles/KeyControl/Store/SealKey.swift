import Base
import Keys
import Shadows

/// The key that seals the key store (docs/formats/key-store.md).
struct SealKey: Sendable {
  static let byteCount = SealKeySource.keyBytes
  static let identifierBytes = 8

  var secret = SecretBytes(randomCount: byteCount, entropy: Runtime.entropy)
  /// The number of shares that yield the key, or 0 if the key is not split.
  var neededShares = 0

  /// A short hash of the key, which distinguishes a wrong seal key from an altered file. It reveals
  /// nothing about the key.
  var identifier: [UInt8] {
    secret.withBytes {
      HKDF.derive(
        salt: [], inputKeyMaterial: $0, info: "sfmedir key store 3 identifier",
        byteCount: Self.identifierBytes)
    }
  }

  /// Writes the key to a new file. Throws if the file exists.
  func write(to path: String) throws { try secret.withBytes { try writeNewFile($0, to: path) } }

  /// Splits the key (Shamir). Any ``neededShares`` of the shares yield it.
  func shares(_ count: Int) -> [SealShare] {
    var values = secret.withBytes {
      KeySharing.split($0, threshold: neededShares, shadowCount: count, entropy: Runtime.entropy)
    }
    defer { for place in values.indices { zero(&values[place]) } }
    return values.indices.map {
      SealShare(identifier: identifier, index: $0 + 1, value: SecretBytes(values[$0]))
    }
  }
}

extension SealKey {
  /// Reads the key from its file or command, which blocks.
  init(_ source: SealKeySource) throws(KeyStoreError) {
    do { self.init(secret: try source.read()) } catch {
      if case .file(let cause) = error { throw .file(cause) }
      throw .sealKey(error)
    }
  }

  /// Joins shares into the key. It tries all combinations, so that a forged share does not block
  /// the other officers. Returns nil if none yields the key that the shares name.
  init?(shares given: [SealShare], needed: Int) {
    let shares = Array(given.suffix(SealShare.maximumCount))
    for choice in 1..<max(1, 1 << shares.count) where choice.nonzeroBitCount == needed {
      let chosen = shares.indices.filter { choice >> $0 & 1 == 1 }.map { shares[$0] }
      guard Set(chosen.map(\.index)).count == needed else { continue }
      var values = chosen.map { $0.value.withBytes { $0 } }
      var bytes = KeySharing.value(at: 0, indices: chosen.map(\.index), shares: values)
      let key = SealKey(secret: SecretBytes(bytes), neededShares: needed)
      zero(&bytes)
      for place in values.indices { zero(&values[place]) }
      guard key.identifier == chosen[0].identifier else { continue }
      self = key
      return
    }
    return nil
  }
}

/// One officer's part of the seal key.
struct SealShare: Equatable, Sendable {
  static let maximumCount = 16
  private static let magic = Array("SFSS".utf8) + [1]
  private static let valueStart = magic.count + SealKey.identifierBytes + 1
  static let byteCount = valueStart + SealKey.byteCount + 4

  /// The identifier of the seal key that this share belongs to.
  let identifier: [UInt8]
  /// The number of the share, from 1.
  let index: Int
  let value: SecretBytes

  /// Calls `body` with the content of the share's file, and wipes these bytes afterwards.
  func withBytes<Result>(_ body: ([UInt8]) throws -> Result) rethrows -> Result {
    var bytes = Self.magic + identifier + [UInt8(index)]
    bytes.reserveCapacity(Self.byteCount)
    defer { zero(&bytes) }
    value.withBytes { bytes += $0 }
    bytes.append(bigEndian: Checksum.crc32c(bytes))
    return try body(bytes)
  }
}

extension SealShare {
  init?(_ bytes: [UInt8]) {
    guard bytes.count == Self.byteCount else { return nil }
    var value = Array(bytes[Self.valueStart..<Self.valueStart + SealKey.byteCount])
    defer { zero(&value) }
    self.init(
      identifier: Array(bytes[Self.magic.count..<Self.valueStart - 1]),
      index: Int(bytes[Self.valueStart - 1]), value: SecretBytes(value))
    guard (1...Self.maximumCount).contains(index), withBytes({ constantTimeEqual($0, bytes) })
    else { return nil }
  }

  /// Reads a share of the seal key with this identifier.
  init(path: String, of identifier: [UInt8]) throws(KeyStoreError) {
    var bytes: [UInt8]
    // The file system of a USB stick has no permissions.
    do { bytes = try Runtime.disk.read(path, maximumBytes: 4096) } catch {
      throw .file(error)
    }
    defer { zero(&bytes) }
    guard let share = SealShare(bytes) else { throw .malformedShare(path: path) }
    guard share.identifier == identifier else { throw .foreignShare(path: path) }
    self = share
  }
}

func writeNewFile(_ bytes: [UInt8], to path: String) throws(KeyStoreError) {
  do { try Runtime.disk.write(bytes, to: path, replacing: false) } catch { throw .file(error) }
}
