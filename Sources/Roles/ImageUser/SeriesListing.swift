import Catalogue
import Messages
import RPC

/// Answers `sfmedir ls` from the catalogue.
struct SeriesListing {
  private let call: ServerCall<ListSeriesRequest, ListSeriesReply>
  private var reply = ListSeriesReply()
  private var replyBytes = 0

  /// Rows and files that are read at once. Queries wait for the catalogue meanwhile.
  private static let pageRows = 200
  /// With one more item, a message still fits into a frame.
  private static let maximumReplyBytes = 256 << 10
  private static let catchUpTimeout = Duration.seconds(20)

  static func run(_ call: ServerCall<ListSeriesRequest, ListSeriesReply>, at user: ImageUser)
    async throws
  {
    let request = try await call.receiveMessage()
    let isReader = call.context.identity.roles.contains(.reader)
    let condition = try Condition(
      request.filter ?? SeriesFilter(), site: isReader ? nil : user.site)
    var snapshot = await user.index.current(timeout: catchUpTimeout)
    if !snapshot.problem.isEmpty || !snapshot.isComplete {
      // Wait for an election like any other read, or for a master whose state is young enough.
      let age = request.maximumAgeMilliseconds
      _ = try await user.reads.ask(maximumAgeMilliseconds: age, within: call.context) {
        try await $0.unary(
          MasterCloudMethods.listImages, ListImagesRequest(limit: 1, maximumAgeMilliseconds: age),
          CallOptions(within: call.context))
      }
      if age == 0 { snapshot = await user.index.current(timeout: catchUpTimeout) }
      guard snapshot.isComplete, age > 0 || snapshot.problem.isEmpty else {
        throw RPCError(
          .catalogueBehind,
          "the catalogue is not up to date (\(snapshot.images) of \(snapshot.storedImages) "
            + "images): \(snapshot.problem)")
      }
    }
    var listing = SeriesListing(call: call)
    try await listing.send(request, condition, from: snapshot.index)
  }

  private mutating func send(
    _ request: ListSeriesRequest, _ condition: Condition, from index: ImageIndex
  ) async throws {
    var left = request.limit == 0 ? Int.max - 1 : Int(request.limit)
    var position: Int64 = 0
    while true {
      // One more row shows whether the limit cuts the list.
      let wanted = min(left + 1, Self.pageRows)
      let rows = try await index.series(meeting: condition, after: position, limit: wanted)
      for row in rows.prefix(left) {
        try await add(.series(row.entry), naming: request.withFiles ? nil : row.entry.central)
        var offset = 0
        while request.withFiles, offset < row.entry.files {
          let files = try await index.files(
            ofSeries: row.number, from: offset, limit: Self.pageRows)
          for file in files { try await add(.file(file), naming: file) }
          offset += Self.pageRows
        }
      }
      reply.more = rows.count > left
      guard !reply.more, rows.count == wanted, let last = rows.last else { break }
      (left, position) = (left - rows.count, last.position)
    }
    try await call.send(reply)
  }

  private mutating func add(_ item: ListedItem.Item, naming image: OwnImage?) async throws {
    if replyBytes >= Self.maximumReplyBytes {
      try await call.send(reply)
      (reply, replyBytes) = (ListSeriesReply(), 0)
    }
    let listed = ListedItem(item: item)
    reply.items.append(listed)
    replyBytes += listed.encoded().count
    if let image { call.context.audit(images: [image.imageID]) }
  }
}
