import Enrollment
import Messages
import RPC

/// Streams for the daemons of image users, which keep a copy of all descriptors and of some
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
      call.context.audit(detail: "all descriptors that it may open")
    }
    while true {
      try await call.send(ImageChanges(page, startsAgain: startsAgain, for: access))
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
  init(_ page: ChangePage, startsAgain: Bool, for access: CollectionAccess) throws {
    let opened = page.images.filter { access.opens($0.key) }
    let owners = Set(opened.keys.map(\.owner))
    let changes = try page.items.map(ImageChange.init).compactMap { change -> ImageChange? in
      if change.deleted { return owners.isEmpty ? nil : change }
      let collection = CollectionName(owner: change.owner, name: change.collection)
      if access.opens(collection) { return change }
      guard !page.isListing, owners.contains(change.owner) else { return nil }
      // The image may have been moved out of a collection that the reader opens.
      return ImageChange(imageID: change.imageID, deleted: true)
    }
    self.init(
      startsAgain: startsAgain, changes: changes, position: page.next.position,
      images: opened.values.reduce(0, +))
    position?.grants = access.digest
  }
}

extension ImageChange {
  init(_ item: ChangePage.Item) throws {
    self.init(imageID: item.imageID)
    guard let bytes = item.pictures else {
      deleted = true
      return
    }
    let record = try ImageRecord(decoding: bytes)
    (owner, collection) = (record.owner, record.collection)
    for picture in record.pictures where !picture.sealedDescriptor.isEmpty {
      pictures.append(DescribedPicture(picture))
    }
  }
}
