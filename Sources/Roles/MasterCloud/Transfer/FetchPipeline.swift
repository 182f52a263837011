import Base
import Enrollment
import Keys
import MasterState
import Messages
import RPC
import Shadows

/// Rebuilds an object from r verified shadows, those of the slaves that answer first. This is
/// ImgReconstruct (paper, Algorithm 3).
struct FetchPipeline: Sendable {
  let reader: ShadowReader
  let state: ClusterState
  let keys: KeySource

  /// Returns how many bytes a fetch of `count` bytes holds in memory at a time.
  static func memoryBytes(for count: UInt64) -> Int {
    min(Int(clamping: count), 2 * StripeLayout.windowBytes)
  }

  /// Some stripes of an object, at most a window.
  private struct Piece: Sendable {
    var object: StoredObject
    var stripes: @Sendable (StripeLayout) -> Range<Int> = { $0.stripes }
  }

  /// Fetches the descriptions of the first files, at least one. An error is about the first file.
  ///
  /// - Parameters:
  ///   - withContents: also returns the encrypted contents. Together they must fit a window.
  ///   - mayBeOld: The records may be outdated, so a missing shadow is not counted against its
  ///   slave.
  func fetch(
    _ files: [RequestedFile], withContents: Bool, mayBeOld: Bool, within context: CallContext
  ) async throws -> [(description: FileDescription?, content: [UInt8])] {
    let wanted = files.map { requested -> [Piece] in
      let object = requested.object
      // The two parts of a sole file are adjacent, so each slave reads once.
      if withContents, object.record.fileCount == 1 { return [Piece(object: object)] }
      let parts = object.parts(ofFile: requested.file.number)
      return ([parts.description] + (withContents ? [parts.content] : [])).map { part in
        Piece(object: object) { $0.stripes(ofPart: part) }
      }
    }
    var arrived: ArraySlice<[UInt8]> = []
    while arrived.count < wanted[0].count {
      arrived += try await fetch(
        Array(wanted.joined().dropFirst(arrived.count)), mayBeOld, within: context)
    }
    var found: [(FileDescription?, [UInt8])] = []
    for (requested, pieces) in zip(files, wanted) {
      guard pieces.count <= arrived.count else { break }
      let first = arrived.removeFirst()
      let end = Int(requested.object.record.partBytes[Int(requested.file.number)])
      let content = pieces.count == 1 ? Array(first[end...]) : arrived.removeFirst()
      found.append((try? FileDescription(decoding: Array(first[..<end])), content))
    }
    return found
  }

  /// Adds the descriptions to files of one object like `describe`, but leaves out those that cannot
  /// be read.
  func describeIfReadable(
    _ files: inout [RequestedFile], mayBeOld: Bool, within context: CallContext
  ) async throws {
    guard let object = files.first?.object else { return }
    do {
      try await describe(&files, of: object, mayBeOld: mayBeOld, within: context)
    } catch let error as RPCError where ![.cancelled, .deadlineExceeded].contains(error.code) {
      // A lost object must not hide the others, and a person needs its ids to remove its files.
      guard error.reason == .notEnoughShadows, object.record.fileCount > 1 else { return }
      try await describeOneByOne(&files, of: object, mayBeOld: mayBeOld, within: context)
    }
  }

  /// Adds the descriptions whose own stripes can be read, so that a lost one hides no other.
  private func describeOneByOne(
    _ files: inout [RequestedFile], of object: StoredObject, mayBeOld: Bool,
    within context: CallContext
  ) async throws {
    let sharing = try await OpenedSharing(object, keys: keys)
    let order = reader.order([object.placements.filter { reader.slaves.isReachable($0.slave) }])[0]
    guard order.count >= sharing.threshold, let last = files.last?.file.number else { return }
    let end = sharing.layout.stripes(ofPart: Int(last)).upperBound
    var window: StripeShares?
    for place in files.indices where files[place].file.sealed == nil {
      let stripes = sharing.layout.stripes(ofPart: Int(files[place].file.number))
      if window?.stripes.upperBound ?? 0 < stripes.upperBound {
        let ahead = sharing.layout.window(in: stripes.lowerBound..<end).upperBound
        window = await reader.gather(
          stripes.lowerBound..<max(ahead, stripes.upperBound), sharing, of: object, from: order,
          recordsFaults: !mayBeOld, within: context
        ).shares
      }
      guard let shares = window else { return }
      let bytes = try? await compute { try sharing.codec.join(shares, in: stripes) }
      files[place].file.sealed = bytes.flatMap { try? FileDescription(decoding: $0) }
    }
    try Task.checkCancellation()
  }

  /// Adds the descriptions to files of one object, which are in the order of their numbers.
  func describe(
    _ files: inout [RequestedFile], of object: StoredObject, mayBeOld: Bool,
    within context: CallContext
  ) async throws {
    guard let first = files.first?.file.number, let last = files.last?.file.number else { return }
    let starts = object.record.partBytes.reduce(into: [0]) { $0.append($0[$0.count - 1] + Int($1)) }
    let range = starts[Int(first)]..<starts[Int(last) + 1]
    var bytes = [UInt8]()[...]
    var offset = range.lowerBound
    var next = 0
    try await fetch(object, range: range, mayBeOld: mayBeOld, within: context) { window in
      bytes += window
      while next < files.count, case let number = Int(files[next].file.number),
        starts[number + 1] <= offset + bytes.count
      {
        let part = bytes.prefix(starts[number + 1] - offset).dropFirst(starts[number] - offset)
        files[next].file.sealed = try? FileDescription(decoding: Array(part))
        bytes = bytes[part.endIndex...]
        offset = starts[number + 1]
        next = next + 1
      }
    }
  }

  /// Passes a part of an encrypted object to `take`, and fetches the next window meanwhile.
  ///
  /// - Parameter range: not empty.
  func fetch(
    _ object: StoredObject, range: Range<Int>, mayBeOld: Bool = false,
    within context: CallContext, take: ([UInt8]) async throws -> Void
  ) async throws {
    let layout = try await OpenedSharing(object, keys: keys).layout
    var previous: [UInt8]?
    for stripes in layout.windows(of: layout.stripes(covering: range)) {
      async let window = fetch([Piece(object: object) { _ in stripes }], mayBeOld, within: context)
      if let bytes = previous.take() { try await take(bytes) }
      let bytes = try await window[0]
      let place = layout.secretRange(of: stripes)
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
      let before = pieces[0].object
      guard let now = try await state.object(before.id), now != before,
        now.record.lastMac == before.record.lastMac,
        now.record.sealedBytes == before.record.sealedBytes,
        now.record.partBytes == before.record.partBytes
      else { throw error }
      return try await attempt(
        [Piece(object: now, stripes: pieces[0].stripes)], mayBeOld, within: context)
    }
  }

  private func attempt(_ pieces: [Piece], _ mayBeOld: Bool, within context: CallContext)
    async throws -> [[UInt8]]
  {
    let objects = pieces.map(\.object)
    var opened = [try await OpenedSharing(objects[0], keys: keys)]
    for object in objects.dropFirst() {
      var sharing = opened.last { $0.id == object.id }
      if sharing == nil { sharing = try? await OpenedSharing(object, keys: keys) }
      guard let sharing else { break }
      opened.append(sharing)
    }
    let sharings = opened
    let orders = reader.order(objects.map(\.placements))
    let collections = sharings.enumerated().map { at, sharing in
      ShadowCollection(
        objects[at], sharing, stripes: pieces[at].stripes(sharing.layout), order: orders[at])
    }
    let shadows = try await reader.collect(collections, recordsFaults: !mayBeOld, within: context)
    let sizeBytes = shadows.flatMap(\.pieces).reduce(0) { $0 + $1.body.count }
    return try await compute(sizeBytes: sizeBytes) {
      var joined = [try Self.join(shadows[0], objects[0], sharings[0])]
      for at in shadows.indices.dropFirst() {
        guard let sealed = try? Self.join(shadows[at], objects[at], sharings[at]) else { break }
        joined.append(sealed)
      }
      return joined
    }
  }

  private static func join(
    _ shares: StripeShares, _ object: StoredObject, _ sharing: OpenedSharing
  ) throws(RPCError) -> [UInt8] {
    let sealed: [UInt8]
    do { sealed = try sharing.codec.join(shares) } catch {
      throw RPCError(.contradictoryShadows, "object \(sharing.id): \(error)")
    }
    // This compares only the last MAC. The user's daemon verifies all of them.
    let mac = object.record.lastMac.suffix(sealed.count)
    guard
      shares.stripes.upperBound < sharing.layout.stripes.upperBound
        || sealed[(sealed.count - mac.count)...] == mac
    else { throw RPCError(.dataLoss, "the rebuilt object has a wrong seal", reason: .sealMismatch) }
    return sealed
  }
}
