import Base
import Enrollment
import Messages
import RPC

/// The changes that the fake master knows.
struct ChangeLog {
  /// Only the last change of each image, with its index.
  private var indices: [FileID: UInt64] = [:]
  private(set) var last: UInt64 = 0
  var history: [UInt8] = Array(repeating: 1, count: 8)
  var requests: [StreamChangesRequest] = []
  var imagesInMessage = 1000
  var altered: @Sendable ([ObjectChanges]) -> [ObjectChanges] = { $0 }

  mutating func note(_ image: FileID) {
    last += 1
    indices[image] = last
  }

  func since(_ index: UInt64) -> [(image: FileID, index: UInt64)] {
    indices.filter { $0.value > index }.map { ($0.key, $0.value) }.sorted { $0.index < $1.index }
  }

  func continues(_ position: ChangePosition) -> Bool {
    position.index > 0 && position.index <= last && position.history == history
  }

  func position(_ index: UInt64, listedThrough: [UInt8] = []) -> ChangePosition {
    ChangePosition(index: index, history: history, listedThrough: listedThrough)
  }
}

extension FakeMaster {
  /// The requests for changes in the order of arrival.
  public var changeRequests: [StreamChangesRequest] { state.withLock { $0.changes.requests } }

  /// Limits the images in a message, so that listings and large changes take several messages.
  public func sendChanges(inMessagesOf count: Int) {
    state.withLock { $0.changes.imagesInMessage = count }
  }

  /// Replaces the messages of later calls.
  public func alterChanges(_ change: @escaping @Sendable ([ObjectChanges]) -> [ObjectChanges]) {
    state.withLock { $0.changes.altered = change }
  }

  /// Makes every client start a new listing.
  public func beginAnotherHistory() {
    state.withLock { $0.changes.history = $0.changes.history.map { $0 &+ 1 } }
  }

  func registerChanges(in router: inout Router) {
    router.streaming(MasterCloudMethods.streamChanges) { [self] call in
      try await counted(MasterCloudMethods.streamChanges) {
        let request = try await call.receiveMessage()
        state.withLock { $0.changes.requests.append(request) }
        try await obstacles(MasterCloudMethods.streamChanges)
        for message in changes(since: request.position ?? ChangePosition()) {
          try await call.send(message)
        }
      }
    }
    router.streaming(MasterCloudMethods.fetchRegions) { [self] call in
      try await counted(MasterCloudMethods.fetchRegions) {
        let request = try await call.receiveMessage()
        try await obstacles(MasterCloudMethods.fetchRegions)
        let regions = regions(of: request.fileIDs)
        if !regions.regions.isEmpty { try await call.send(regions) }
      }
    }
  }

  private func changes(since position: ChangePosition) -> [ObjectChanges] {
    state.withLock { state in
      let log = state.changes
      let continues = log.continues(position)
      var messages: [ObjectChanges] = []
      func add(_ images: [FileID], _ position: ChangePosition) {
        let message = ObjectChanges(
          startsAgain: messages.isEmpty && !continues,
          changes: images.map { ObjectChange(fileID: $0.bytes, record: state.images[$0]?.record) },
          position: position,
          images: UInt64(state.images.count))
        messages.append(message)
      }
      if continues && position.listedThrough.isEmpty {
        let due = log.since(position.index)
        for start in stride(from: 0, to: due.count, by: log.imagesInMessage) {
          let part = due[start..<min(start + log.imagesInMessage, due.count)]
          add(part.map(\.image), log.position(part.last?.index ?? log.last))
        }
      } else {
        let (after, mark) = continues ? (position.listedThrough, position.index) : ([], log.last)
        let due = state.images.keys.sorted().filter { after.lexicographicallyPrecedes($0.bytes) }
        for start in stride(from: 0, to: due.count, by: log.imagesInMessage) {
          let part = due[start..<min(start + log.imagesInMessage, due.count)]
          let listed = part.endIndex == due.endIndex ? [] : part.last?.bytes ?? []
          add(Array(part), log.position(mark, listedThrough: listed))
        }
        // Images that changed during the listing.
        let later = log.since(mark)
        if !later.isEmpty { add(later.map(\.image), log.position(log.last)) }
      }
      if messages.isEmpty { add([], log.position(log.last)) }
      return log.altered(messages)
    }
  }

  private func regions(of ids: [[UInt8]]) -> ObjectRegions {
    let images = images()
    var message = ObjectRegions()
    for stored in ids.compactMap({ FileID($0).flatMap { images[$0] } }) {
      for picture in stored.record.pictures where !picture.sealedRegions.isEmpty {
        let regions = DescribedRegions(
          fileID: stored.record.fileID, frame: picture.frame,
          encoder: picture.encoder, sealedRegions: picture.sealedRegions,
          owner: stored.record.owner, collection: stored.record.collection)
        message.regions.append(regions)
      }
    }
    return message
  }
}
