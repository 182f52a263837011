import Base
import Enrollment
import Glibc
import Keys
import MasterState
import RPC
import Shadows

/// How an image was split, with the decrypted threshold.
struct OpenedSharing: Sendable {
  let id: ImageID
  let scheme: any ShadowScheme
  /// r
  let threshold: Int
  let tags: ShadowTags

  /// Throws UNIMPLEMENTED (unknown scheme), FAILED_PRECONDITION (no key), UNAVAILABLE (no key yet)
  /// or DATA_LOSS.
  init(_ image: StoredImage, keys: KeySource) async throws(RPCError) {
    guard let id = ImageID(image.record.imageID) else {
      preconditionFailure("a stored image id has \(image.record.imageID.count) bytes")
    }
    guard let scheme = ShadowSchemes.named(image.scheme) else {
      throw RPCError(
        .unknownScheme,
        "image \(id) was split with '\(image.scheme)', which this master does not support")
    }
    self.id = id
    self.scheme = scheme.onCores(for: Int(clamping: image.record.sealedBytes))
    let opened = try await Self.open(
      image.encryptedThreshold, of: id, epoch: image.epoch, keys: keys)
    threshold = opened.threshold
    tags = ShadowTags(key: opened.tagKey, tags: image.tags)
  }

  static func open(
    _ bytes: [UInt8], of id: ImageID, epoch: UInt32, keys: KeySource
  ) async throws(RPCError) -> (threshold: Int, tagKey: SecretBytes) {
    do {
      let encrypted = try EncryptedThreshold(parsing: bytes)
      let ring = try await keys.ring(meeting: [.key(.threshold, version: encrypted.keyVersion)])
      guard let key = ring.key(.threshold, version: encrypted.keyVersion) else {
        throw RPCError(
          .noKey, "this master has no threshold key of version \(encrypted.keyVersion)")
      }
      return try encrypted.open(key: key, imageID: id, epoch: epoch)
    } catch let error as RPCError {
      throw error
    } catch {
      throw RPCError(.thresholdUnreadable, "image \(id): \(error)")
    }
  }
}

extension ShadowScheme {
  /// The same scheme on all cores if the image is large. A small one is split before another core
  /// has started.
  func onCores(for byteCount: Int) -> any ShadowScheme {
    guard byteCount >= 8 << 20 else { return self }
    return ShadowSchemes.named(name, coreCount: max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN))))
      ?? self
  }
}
