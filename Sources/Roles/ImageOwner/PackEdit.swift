import Base
import ImagePipeline
import Keys
import Messages
import RPC

/// Changes the record of a pack for one of its files.
struct PackEdit: Sendable {
  private let file: ObjectRecord
  private let number: UInt32
  private let owner: ImageOwner
  private let context: CallContext

  /// Opens the file's record, so that a master cannot pass another pack off as its own.
  init(_ file: ObjectRecord, at owner: ImageOwner, _ context: CallContext) async throws {
    _ = try await owner.opened(file)
    (self.file, number, self.owner, self.context) = (
      file, file.packedFile?.number ?? 0, owner, context
    )
  }

  /// - Parameter change: gets the pack and the file's number. See `ImageOwner.update`.
  func update(_ change: @Sendable (ObjectRecord, UInt32) async throws -> ObjectRecord?) async throws
  {
    try await owner.packEdits.run(for: context.caller) {
      try await owner.update(owner.record(file.packID, context), context) {
        try await change($0, number)
      }
    }
  }

  /// Moves the whole pack. Sharing it needs the ids of all its files, also of the removed ones,
  /// which may return. Returns the number of moved files, without the removed ones.
  func move(_ request: MoveImageRequest) async throws -> Int {
    if file.collection == request.collection { return 0 }
    let visible = try await owner.listing.files(ofPack: file.packID, context).map(\.fileID)
    let prefixes = Set(request.named + [Array(file.fileID.prefix(6))])
    try await update { pack, _ in
      let named = Set(visible + pack.files.map(\.fileID)).count {
        prefixes.contains(Array($0.prefix(6)))
      }
      let count = try await owner.opened(pack).tags.instanceNumbers.count
      let missing = count - pack.files.count(where: \.fileID.isEmpty) - named
      guard missing <= 0 || request.collection == CollectionName.defaultName else {
        throw RPCError(
          .storedWithSeries,
          "\(missing) other file\(missing == 1 ? "" : "s") of its series would be shared with it")
      }
      return try await owner.moved(pack, to: request.collection)
    }
    context.audit(images: visible.filter { $0 != file.fileID })
    return visible.count
  }

  /// Gives a removed file the labels of its new upload. If all its files are removed, the pack also
  /// gets the new collection.
  func prepareRestoration(as new: ObjectRecord) async throws {
    let labels = try await owner.opened(new).tags.labels.filter { !$0.ofStudy }
    try await update { pack, number in
      let moves = pack.collection != new.collection && !pack.withheld && !context.isFromGateway
      guard !moves || pack.visibleFiles == 0 else {
        throw RPCError(
          .storedWithSeries,
          "it was removed from a series in '\(pack.collection)', and can return only there"
        )
      }
      let before = try await owner.opened(pack).tags
      let tags = before.relabelled(by: labels, file: number)
      guard moves || tags != before else { return nil }
      return try await owner.resealed(
        pack, into: moves ? new.collection : pack.collection, labels: tags.labels,
        fileLabels: tags.fileLabels)
    }
  }
}
