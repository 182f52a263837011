import Base
import Enrollment
import Keys
import MasterState
import Messages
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

  /// Some stripes of an image, at most a window.
  private struct Piece: Sendable {
    var image: StoredObject
    var stripes: @Sendable (StripeLayout) -> Range<Int> = { $0.stripes }
  }

  /// Returns the first files, at least one. An error is about the first one. The record of a file
  /// in a pack gets its description.
  ///
  /// - Parameters:
  ///   - withImages: also returns the encrypted files. Together they must fit a window.
  ///   - mayBeOld: The records may be outdated, so a missing shadow is not counted against its
  ///   slave.
  func fetch(
    _ files: [StoredFile], withImages: Bool, mayBeOld: Bool = false, within context: CallContext
  ) async throws -> [(record: ObjectRecord, sealed: [UInt8]?)] {
    let wanted = files.map { file -> [Piece] in
      guard let number = file.record.packedFile?.number else {
        return withImages ? [Piece(image: file.image)] : []
      }
      let (description, content) = file.image.parts(ofFile: number)
      return (withImages ? [description, content] : [description]).map { part in
        Piece(image: file.image) { $0.stripes(ofPart: part) }
      }
    }
    var arrived: ArraySlice<[UInt8]> = []
    while arrived.count < wanted[0].count {
      arrived += try await fetch(
        Array(wanted.joined().dropFirst(arrived.count)), mayBeOld, within: context)
    }
    var found: [(ObjectRecord, [UInt8]?)] = []
    for (var record, pieces) in zip(files.map(\.record), wanted) {
      guard pieces.count <= arrived.count else { break }
      if record.packedFile != nil {
        record.files[0].sealed = try? FileDescription(decoding: arrived.removeFirst())
      }
      found.append((record, withImages ? arrived.removeFirst() : nil))
    }
    return found
  }

  /// Adds the descriptions to files of a pack, which are in the order of their numbers.
  func describe(
    _ files: inout [ObjectFile], of pack: StoredObject, mayBeOld: Bool, within context: CallContext
  ) async throws {
    guard let first = files.first?.number, let last = files.last?.number else { return }
    let starts = pack.record.partBytes.reduce(into: [0]) { $0.append($0[$0.count - 1] + Int($1)) }
    let range = starts[Int(first)]..<starts[Int(last) + 1]
    var (bytes, offset, next) = ([UInt8]()[...], range.lowerBound, 0)
    try await fetch(pack, range: range, mayBeOld: mayBeOld, within: context) { window in
      bytes += window
      while next < files.count, case let number = Int(files[next].number),
        starts[number + 1] <= offset + bytes.count
      {
        let part = bytes.prefix(starts[number + 1] - offset).dropFirst(starts[number] - offset)
        files[next].sealed = try? FileDescription(decoding: Array(part))
        (bytes, offset, next) = (bytes[part.endIndex...], starts[number + 1], next + 1)
      }
    }
  }

  /// Passes a part of an encrypted image to `take`, and fetches the next window meanwhile.
  ///
  /// - Parameter range: not empty. Nil is the whole image.
  func fetch(
    _ image: StoredObject, range: Range<Int>? = nil, mayBeOld: Bool = false,
    within context: CallContext, take: ([UInt8]) async throws -> Void
  ) async throws {
    let layout = try await OpenedSharing(image, keys: keys).layout
    let range = range ?? 0..<layout.secretByteCount
    var previous: [UInt8]?
    for stripes in layout.windows(of: layout.stripes(covering: range)) {
      async let window = fetch([Piece(image: image) { _ in stripes }], mayBeOld, within: context)
      if let bytes = previous.take() { try await take(bytes) }
      let (bytes, place) = (try await window[0], layout.secretRange(of: stripes))
      let wanted = place.clamped(to: range)
      previous =
        wanted == place
        ? bytes : Array(bytes[(wanted.lowerBound - place.lowerBound)...].prefix(wanted.count))
    }
    if let previous { try await take(previous) }
  }

  private func fetch(_ pieces: [Piece], _ mayBeOld: Bool, within context: CallContext) async throws
    -> [[UInt8]]
  {
    do {
      return try await attempt(pieces, mayBeOld, within: context)
    } catch let error as RPCError where error.reason == .notEnoughShadows {
      // Retry if the record changed, because shadows may have moved.
      let before = pieces[0].image
      guard let now = try await state.image(before.record.objectID), now != before,
        now.record.sealedTag == before.record.sealedTag,
        now.record.sealedBytes == before.record.sealedBytes,
        now.record.partBytes == before.record.partBytes
      else { throw error }
      return try await attempt(
        [Piece(image: now, stripes: pieces[0].stripes)], mayBeOld, within: context)
    }
  }

  private func attempt(_ pieces: [Piece], _ mayBeOld: Bool, within context: CallContext)
    async throws -> [[UInt8]]
  {
    let images = pieces.map(\.image)
    var opened = [try await OpenedSharing(images[0], keys: keys)]
    for image in images.dropFirst() {
      var sharing = opened.last { $0.id.bytes == image.record.objectID }
      if sharing == nil { sharing = try? await OpenedSharing(image, keys: keys) }
      guard let sharing else { break }
      opened.append(sharing)
    }
    let (sharings, seed) = (opened, Int.random(in: 0 ... .max, using: &Runtime.random))
    let collections = zip(pieces, sharings).map {
      ShadowCollection(
        $0.image, $1, stripes: $0.stripes($1.layout),
        order: reader.order($0.image.placements, seed: seed))
    }
    let shadows = try await reader.collect(collections, recordsFaults: !mayBeOld, within: context)
    return try await compute(sizeBytes: shadows.joined().reduce(0) { $0 + $1.body.count }) {
      var joined = [try Self.join(shadows[0], images[0], sharings[0])]
      for at in shadows.indices.dropFirst() {
        guard let sealed = try? Self.join(shadows[at], images[at], sharings[at]) else { break }
        joined.append(sealed)
      }
      return joined
    }
  }

  private static func join(_ shadows: [Shadow], _ image: StoredObject, _ sharing: OpenedSharing)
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
        || !sharing.layout.erasedParts.isEmpty
        || sealed[(sealed.count - tag.count)...] == tag
    else { throw RPCError(.dataLoss, "the rebuilt image has a wrong seal", reason: .sealMismatch) }
    return sealed
  }
}
