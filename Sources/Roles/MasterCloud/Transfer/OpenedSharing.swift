import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import Shadows

/// How an image was split, with the decrypted threshold.
struct OpenedSharing: Sendable {
  let id: ImageID
  let codec: ShadowCodec

  var layout: StripeLayout { codec.layout }
  /// r
  var threshold: Int { layout.threshold }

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
    let opened = try await Self.open(
      image.encryptedThreshold, of: id, epoch: image.epoch, keys: keys)
    do {
      let layout = try StripeLayout(
        scheme: scheme, secretByteCount: image.record.sealedBytes, threshold: opened.threshold)
      codec = ShadowCodec(layout, imageID: id, epoch: image.epoch, tagKey: opened.tagKey)
    } catch { throw RPCError(.thresholdUnreadable, "image \(id): \(error)") }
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

extension StripeLayout {
  /// The part of an image that a master holds at a time.
  static let windowBytes = Int(FetchBatch.imageBytes)

  var firstWindow: Range<Int> { Self.window(in: stripes) }
  var lastWindow: Range<Int> { stripes.suffix(firstWindow.count) }

  /// The first stripes of these that fit a window.
  static func window(in stripes: Range<Int>) -> Range<Int> {
    stripes.prefix(windowBytes / stripeBytes)
  }

  /// Divides stripes into windows.
  static func windows(of stripes: Range<Int>) -> some Sequence<Range<Int>> {
    stride(from: stripes.lowerBound, to: stripes.upperBound, by: windowBytes / stripeBytes).lazy
      .map { window(in: $0..<stripes.upperBound) }
  }
}
