import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import Shadows

/// How an object was split, with the decrypted threshold.
///
/// This is a class so that reads do not copy it.
final class OpenedSharing: Sendable {
  let id: ObjectID
  let codec: ShadowCodec

  var layout: StripeLayout { codec.layout }
  /// The threshold r: the number of shadows that restore the object.
  var threshold: Int { layout.threshold }

  /// Decrypts the threshold of an object. Throws FAILED_PRECONDITION (no key), UNAVAILABLE (no key
  /// yet) or DATA_LOSS.
  init(_ object: StoredObject, keys: KeySource) async throws(RPCError) {
    let id = object.id
    self.id = id
    let opened = try await Self.open(
      object.encryptedThreshold, of: id, epoch: object.epoch, keys: keys)
    do {
      let layout = try StripeLayout(of: object.record, threshold: opened.threshold)
      codec = ShadowCodec(layout, objectID: id, epoch: object.epoch, macKey: opened.macKey)
    } catch { throw RPCError(.thresholdUnreadable, "object \(id): \(error)") }
  }

  static func open(
    _ bytes: [UInt8], of id: ObjectID, epoch: UInt32, keys: KeySource
  ) async throws(RPCError) -> (threshold: Int, macKey: SecretBytes) {
    do {
      let encrypted = try EncryptedThreshold(parsing: bytes)
      let ring = try await keys.ring(meeting: [.key(.threshold, version: encrypted.keyVersion)])
      guard let key = ring.key(.threshold, version: encrypted.keyVersion) else {
        throw RPCError(
          .noKey, "this master has no threshold key of version \(encrypted.keyVersion)")
      }
      return try encrypted.open(key: key, objectID: id, epoch: epoch)
    } catch let error as RPCError {
      throw error
    } catch {
      throw RPCError(.thresholdUnreadable, "object \(id): \(error)")
    }
  }
}

extension StripeLayout {
  /// The size of a window: the part of an object that a master holds in memory at a time.
  static let windowBytes = Int(FetchBatch.contentBytes)

  init(of record: ObjectRecord, threshold: Int) throws(ShadowError) {
    try self.init(parts: record.partBytes, threshold: threshold)
  }

  var firstWindow: Range<Int> { window(in: stripes) }
  var lastWindow: Range<Int> { stripes.suffix(Self.windowBytes / Self.stripeBytes) }

  /// Returns the first of these stripes that together fit a window.
  func window(in stripes: Range<Int>) -> Range<Int> { first(Self.windowBytes, of: stripes) }

  /// Divides stripes into windows.
  func windows(of stripes: Range<Int>) -> some Sequence<Range<Int>> {
    sequence(state: stripes) { rest in
      if rest.isEmpty { return nil }
      let next = window(in: rest)
      rest = rest.dropFirst(next.count)
      return next
    }
  }

}
