import Enrollment
import Messages
import RPC

/// Streams for the daemons of image users, which keep a copy of all records and of some
/// regions.
extension MasterService {
  /// Sends pages of changes until the reader has everything that was committed before the call.
  func streamChanges(_ call: ServerCall<StreamChangesRequest, ImageChanges>) async throws {
    let request = try await call.receiveMessage()
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let caller = call.context.identity
    let access = access(of: caller)
    // With other grants the reader's copy has too many images, or too few.
    let position = request.position.flatMap { $0.grants == access.digest ? $0 : nil }
    var (page, startsAgain) = try await queries.run(for: caller) {
      try await state.changes(
        after: position ?? ChangePosition(),
        mayBeBehind: request.maximumAgeMilliseconds > 0)
    }
    if startsAgain, !page.items.isEmpty {
      call.context.audit(detail: "all records that it may open")
    }
    var sent = startsAgain ? nil : position
    while true {
      let changes = try ImageChanges(page, startsAgain: startsAgain, for: caller, with: access)
      for part in changes.parts(after: sent) { try await call.send(part) }
      sent = changes.position
      if page.isLast { return }
      let next = page.next
      page = try await queries.run(for: caller) { try await state.changes(at: next) }
      startsAgain = false
    }
  }

  private static let maximumRegionImages = 1000

  func fetchRegions(_ call: ServerCall<FetchRegionsRequest, ImageRegions>) async throws {
    let request = try await call.receiveMessage()
    guard request.imageIDs.count <= Self.maximumRegionImages else {
      throw RPCError(
        .invalidArgument,
        "\(request.imageIDs.count) images in one call, at most \(Self.maximumRegionImages)")
    }
    for id in request.imageIDs { _ = try RecordRules.imageID(id) }
    try await log.readBarrier(maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let access = access(of: call.context.identity)
    call.context.audit(detail: "regions of \(request.imageIDs.count) images")
    var remaining = request.imageIDs[...]
    while !remaining.isEmpty {
      let ids = remaining
      let (found, lookedUp) = try await queries.run(for: call.context.caller) {
        try await state.regions(of: ids)
      }
      remaining = remaining.dropFirst(lookedUp)
      var message = ImageRegions()
      for regions in found { message.regions += try ImageRegions(decoding: regions).regions }
      message.regions.removeAll {
        !access.opens(CollectionName(owner: $0.owner, name: $0.collection))
      }
      if !message.regions.isEmpty { try await call.send(message) }
    }
  }
}

extension ImageChanges {
  init(_ page: ChangePage, startsAgain: Bool, for caller: Identity, with access: CollectionAccess)
    throws
  {
    let opened = page.images.filter { access.opens($0.key) }
    let owners = Set(opened.keys.map(\.owner))
    let changes = try page.items.compactMap { item -> ImageChange? in
      let deletion = ImageChange(imageID: item.imageID)
      guard var record = try item.record.map({ try ImageRecord(decoding: $0) }) else {
        return owners.isEmpty ? nil : deletion
      }
      guard access.opens(record.collectionName) else {
        // The image may have been moved out of a collection that the reader opens.
        return !page.isListing && owners.contains(record.owner) ? deletion : nil
      }
      (record.tokens, record.patientToken, record.aliasToken) = (nil, [], [])
      return ImageChange(imageID: item.imageID, record: record.visible(to: caller))
    }
    self.init(
      startsAgain: startsAgain, changes: changes, position: page.next.position,
      images: opened.values.reduce(0, +))
    position?.grants = access.digest
  }

  /// Messages that each fit into a frame. Only the last one advances the reader's position.
  func parts(after previous: ChangePosition?) -> [ImageChanges] {
    var parts = [ImageChanges(startsAgain: startsAgain, position: previous, images: images)]
    var bytes = 0
    for change in changes {
      if bytes >= 2 * StateMachine.pageBytes {
        parts.append(ImageChanges(position: previous, images: images))
        bytes = 0
      }
      parts[parts.count - 1].changes.append(change)
      bytes += change.encoded().count
    }
    parts[parts.count - 1].position = position
    return parts
  }
}
