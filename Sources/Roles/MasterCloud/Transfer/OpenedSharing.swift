import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import Shadows

/// How an image was split, with the decrypted threshold.
struct OpenedSharing: Sendable {
  let id: ObjectID
  let codec: ShadowCodec

  var layout: StripeLayout { codec.layout }
  /// r
  var threshold: Int { layout.threshold }

  /// Throws FAILED_PRECONDITION (no key), UNAVAILABLE (no key yet) or DATA_LOSS.
  init(_ image: StoredObject, keys: KeySource) async throws(RPCError) {
    guard let id = ObjectID(image.record.objectID) else {
      preconditionFailure("a stored image id has \(image.record.objectID.count) bytes")
    }
    self.id = id
    let opened = try await Self.open(
      image.encryptedThreshold, of: id, epoch: image.epoch, keys: keys)
    do {
      let layout = try StripeLayout(of: image.record, threshold: opened.threshold)
      codec = ShadowCodec(layout, objectID: id, epoch: image.epoch, tagKey: opened.tagKey)
    } catch { throw RPCError(.thresholdUnreadable, "image \(id): \(error)") }
  }

  static func open(
    _ bytes: [UInt8], of id: ObjectID, epoch: UInt32, keys: KeySource
  ) async throws(RPCError) -> (threshold: Int, tagKey: SecretBytes) {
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
      throw RPCError(.thresholdUnreadable, "image \(id): \(error)")
    }
  }
}

extension StripeLayout {
  /// The part of an image that a master holds at a time.
  static let windowBytes = Int(FetchBatch.imageBytes)

  init(of record: ObjectRecord, threshold: Int) throws(ShadowError) {
    try self.init(
      parts: record.isPack ? record.partBytes.map(UInt64.init) : [record.sealedBytes],
      erased: record.erasedParts, threshold: threshold)
  }

  var firstWindow: Range<Int> { window(in: stripes) }
  var lastWindow: Range<Int> { stripes.suffix(Self.windowBytes / Self.stripeBytes) }

  /// The first stripes of these that fit a window.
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

  /// What a slave learns about the files in its shadow of a pack. Nil for another image.
  ///
  /// - Parameter time: when the pack was stored, in milliseconds since 1970.
  func contents(_ files: [ObjectFile], of owner: String, on slave: String, storedAt time: UInt64)
    -> ShadowContents?
  {
    if files.isEmpty { return nil }
    let random = Runtime.entropy
    return ShadowContents(
      files: files.filter { !$0.erased }.map { file in
        ShadowFile(
          name: ShadowName(objectID: file.objectID, owner: owner, slave: slave)
            .make(storedAt: time, entropy: random),
          ranges: [0, files.count].map {
            ByteRange(bodyRange(of: stripes(ofPart: $0 + Int(file.number))))
          })
      })
  }
}

extension ObjectRecord {
  var erasedParts: Set<Int> {
    Set(files.filter(\.erased).flatMap { [Int($0.number), Int(fileCount + $0.number)] })
  }
}
