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

  /// Returns the first encrypted images exactly as they were stored, at least one. An error is
  /// about the first image.
  ///
  /// - Parameter mayBeOld: The records may be outdated, so a missing shadow is not counted against
  ///   its slave.
  func fetch(
    _ images: [StoredImage], mayBeOld: Bool = false, within context: CallContext
  ) async throws -> [[UInt8]] {
    do {
      return try await attempt(images, mayBeOld, within: context)
    } catch let error as RPCError where error.reason == .notEnoughShadows {
      // Retry if the record changed, because shadows may have moved.
      guard let now = try await state.image(images[0].record.imageID), now != images[0] else {
        throw error
      }
      return try await attempt([now], mayBeOld, within: context)
    }
  }

  private func attempt(
    _ images: [StoredImage], _ mayBeOld: Bool, within context: CallContext
  ) async throws -> [[UInt8]] {
    var opened = [try await OpenedSharing(images[0], keys: keys)]
    for image in images.dropFirst() {
      guard let sharing = try? await OpenedSharing(image, keys: keys) else { break }
      opened.append(sharing)
    }
    let (sharings, seed) = (opened, Int.random(in: 0 ... .max))
    let collections = zip(images, sharings).map {
      ShadowCollection($0, $1, order: reader.order($0.placements, seed: seed))
    }
    let shadows = try await reader.collect(collections, recordsFaults: !mayBeOld, within: context)
    return try await offload(sizeBytes: shadows.joined().reduce(0) { $0 + $1.byteCount }) {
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
    do {
      sealed = try sharing.scheme.join(
        shadows: shadows, threshold: sharing.threshold, expectedTags: sharing.tags)
    } catch { throw RPCError(.contradictoryShadows, "image \(sharing.id): \(error)") }
    // This compares only the tag. The user's daemon verifies it over all bytes.
    let tag = image.record.sealedTag
    guard sealed[max(0, sealed.count - tag.count)...] == tag[...] else {
      throw RPCError(.dataLoss, "the rebuilt image has a wrong seal", reason: .sealMismatch)
    }
    return sealed
  }
}
