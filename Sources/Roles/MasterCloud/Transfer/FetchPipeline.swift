import Base
import Enrollment
import Keys
import MasterState
import RPC
import Shadows

/// Rebuilds an image from r verified shadows, those of the slaves that answer first. This is
/// ImgReconstruct (paper, Algorithm 3).
struct FetchPipeline: Sendable {
  let reader: ShadowReader
  let state: ClusterState
  let keys: KeySource

  /// What a fetch of so many bytes holds of them at a time.
  static func memoryBytes(for count: UInt64) -> Int {
    min(Int(clamping: count), 2 * StripeLayout.windowBytes)
  }

  /// Returns the first encrypted images exactly as they were stored, at least one. Together they
  /// must fit a window. An error is about the first image.
  ///
  /// - Parameter mayBeOld: The records may be outdated, so a missing shadow is not counted against
  ///   its slave.
  func fetch(
    _ images: [StoredImage], mayBeOld: Bool = false, within context: CallContext
  ) async throws -> [[UInt8]] {
    try await fetch(images, stripes: nil, mayBeOld, within: context)
  }

  /// Passes a part of an encrypted image to `take`, and fetches the next window meanwhile.
  ///
  /// - Parameter range: not empty. Nil is the whole image.
  func fetch(
    _ image: StoredImage, range: Range<Int>? = nil, mayBeOld: Bool = false,
    within context: CallContext, take: ([UInt8]) async throws -> Void
  ) async throws {
    let layout = try await OpenedSharing(image, keys: keys).layout
    let range = range ?? 0..<layout.secretByteCount
    var previous: [UInt8]?
    for stripes in StripeLayout.windows(of: layout.stripes(covering: range)) {
      async let window = fetch([image], stripes: stripes, mayBeOld, within: context)
      if let bytes = previous.take() { try await take(bytes) }
      let (bytes, place) = (try await window[0], layout.secretRange(of: stripes))
      let wanted = place.clamped(to: range)
      previous =
        wanted == place
        ? bytes : Array(bytes[(wanted.lowerBound - place.lowerBound)...].prefix(wanted.count))
    }
    if let previous { try await take(previous) }
  }

  private func fetch(
    _ images: [StoredImage], stripes: Range<Int>?, _ mayBeOld: Bool, within context: CallContext
  ) async throws -> [[UInt8]] {
    do {
      return try await attempt(images, stripes, mayBeOld, within: context)
    } catch let error as RPCError where error.reason == .notEnoughShadows {
      // Retry if the record changed, because shadows may have moved.
      guard let now = try await state.image(images[0].record.imageID), now != images[0],
        now.record.sealedTag == images[0].record.sealedTag,
        now.record.sealedBytes == images[0].record.sealedBytes
      else { throw error }
      return try await attempt([now], stripes, mayBeOld, within: context)
    }
  }

  private func attempt(
    _ images: [StoredImage], _ stripes: Range<Int>?, _ mayBeOld: Bool, within context: CallContext
  ) async throws -> [[UInt8]] {
    var opened = [try await OpenedSharing(images[0], keys: keys)]
    for image in images.dropFirst() {
      guard let sharing = try? await OpenedSharing(image, keys: keys) else { break }
      opened.append(sharing)
    }
    let (sharings, seed) = (opened, Int.random(in: 0 ... .max))
    let collections = zip(images, sharings).map {
      ShadowCollection(
        $0, $1, stripes: stripes ?? $1.layout.stripes,
        order: reader.order($0.placements, seed: seed))
    }
    let shadows = try await reader.collect(collections, recordsFaults: !mayBeOld, within: context)
    return try await offload(sizeBytes: shadows.joined().reduce(0) { $0 + $1.body.count }) {
      var joined = [try Self.join(shadows[0], images[0], sharings[0])]
      for at in shadows.indices.dropFirst() {
        guard let sealed = try? Self.join(shadows[at], images[at], sharings[at]) else { break }
        joined.append(sealed)
      }
      return joined
    }
  }

  private static func join(_ shadows: [Shadow], _ image: StoredImage, _ sharing: OpenedSharing)
    throws(RPCError) -> [UInt8]
  {
    let sealed: [UInt8]
    do { sealed = try sharing.codec.join(shadows) } catch {
      throw RPCError(.contradictoryShadows, "image \(sharing.id): \(error)")
    }
    // This compares only the last tag. The user's daemon verifies all of them.
    let tag = image.record.sealedTag.suffix(sealed.count)
    guard
      shadows[0].stripes.upperBound < sharing.layout.stripes.upperBound
        || sealed[(sealed.count - tag.count)...] == tag
    else { throw RPCError(.dataLoss, "the rebuilt image has a wrong seal", reason: .sealMismatch) }
    return sealed
  }
}
