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

  /// Returns the encrypted image exactly as it was stored.
  ///
  /// - Parameter mayBeOld: The record may be outdated, so a missing shadow is not counted against
  ///   its slave.
  func fetch(
    _ image: StoredImage, mayBeOld: Bool = false, within context: CallContext
  ) async throws -> [UInt8] {
    do {
      return try await attempt(image, mayBeOld, within: context)
    } catch let error as RPCError where error.reason == .notEnoughShadows {
      // Retry if the record changed, because shadows may have moved.
      guard let now = try await state.image(image.record.imageID), now != image else {
        throw error
      }
      return try await attempt(now, mayBeOld, within: context)
    }
  }

  private func attempt(
    _ image: StoredImage, _ mayBeOld: Bool, within context: CallContext
  ) async throws -> [UInt8] {
    let sharing = try await OpenedSharing(image, keys: keys)
    let (id, scheme, threshold) = (sharing.id, sharing.scheme, sharing.threshold)
    let shadows = try await reader.collect(
      sharing, of: image, recordsFaults: !mayBeOld, within: context)
    let (tags, expected) = (sharing.tags, image.record.sealedTag)
    do {
      return try await offload {
        let sealed = try scheme.join(shadows: shadows, threshold: threshold, expectedTags: tags)
        // This compares only the tag. The user's daemon verifies it over all bytes.
        guard sealed.suffix(expected.count) == expected[...] else {
          throw RPCError(.dataLoss, "the rebuilt image has a wrong seal", reason: .sealMismatch)
        }
        return sealed
      }
    } catch let error as ShadowError {
      throw RPCError(.contradictoryShadows, "image \(id): \(error)")
    }
  }
}
