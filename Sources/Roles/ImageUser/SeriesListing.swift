import Base
import Catalogue
import Messages
import RPC

/// Answers `ListSeries` from the catalogue.
struct SeriesListing {
  private let call: ServerCall<ListSeriesRequest, ListSeriesReply>
  private let request: ListSeriesRequest
  private let view: CatalogueView
  private var index: ImageIndex { view.index }
  private var reply = ListSeriesReply()
  private var replyBytes = 0

  /// Rows that are read at once. Queries wait for the catalogue meanwhile.
  private static let pageRows = 200
  /// With one more item, a message still fits into a frame.
  private static let maximumReplyBytes = 256 << 10
  private static let maximumNamed = 1000

  private init(
    call: ServerCall<ListSeriesRequest, ListSeriesReply>, request: ListSeriesRequest,
    view: CatalogueView
  ) { (self.call, self.request, self.view) = (call, request, view) }

  static func run(_ call: ServerCall<ListSeriesRequest, ListSeriesReply>, at user: ImageUser)
    async throws
  {
    let request = try await call.receiveMessage()
    let site = call.context.identity.roles.contains(.reader) ? nil : user.site
    let condition = try Condition(request.filter ?? SeriesFilter(), site: site)
    guard request.fileIDs.count <= maximumNamed else {
      throw RPCError(.invalidArgument, "at most \(maximumNamed) files can be named")
    }
    let index = try await user.currentCatalogue(
      call.context, maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    let view = CatalogueView(
      index: index, user: user, context: call.context,
      maximumAgeMilliseconds: request.maximumAgeMilliseconds)
    var listing = SeriesListing(call: call, request: request, view: view)
    if request.fileIDs.isEmpty {
      try await listing.add(meeting: condition)
    } else {
      try await listing.addNamed(at: site)
    }
    try await call.send(listing.reply)
  }

  private mutating func add(meeting condition: Condition) async throws {
    var left = request.limit == 0 ? Int.max - 1 : Int(request.limit)
    var position = Int64(min(request.after, 1 << 62))
    while true {
      // One more row shows whether the limit cuts the list.
      let wanted = min(left + 1, Self.pageRows)
      let rows = try await index.series(meeting: condition, after: position, limit: wanted)
      for row in rows.prefix(left) {
        try await add(row.entry, number: row.number)
        position = row.position
      }
      if rows.count > left { reply.next = UInt64(position) }
      guard rows.count <= left, rows.count == wanted else { break }
      left -= rows.count
    }
    if request.withCounts { reply.counts = try await index.counts(meeting: condition) }
  }

  /// - Parameter site: admits only the series of this site's owners.
  private mutating func addNamed(at site: String?) async throws {
    for id in request.fileIDs.compactMap(FileID.init) {
      guard let slice = try await view.slice(id),
        site == nil || site == Identity.site(of: slice.file.owner),
        !(slice.file.withheld && request.filter?.consented == true)
      else { continue }
      var entry = slice.series
      entry.central = slice.file
      try await add(entry, number: slice.seriesNumber)
    }
  }

  private mutating func add(_ entry: SeriesEntry, number: UInt32) async throws {
    try await add(.series(entry), naming: request.withFiles ? nil : entry.central)
    guard request.withFiles else { return }
    for file in try await view.files(ofSeries: number) { try await add(.file(file), naming: file) }
  }

  private mutating func add(_ item: ListedItem.Item, naming image: FileEntry?) async throws {
    if replyBytes >= Self.maximumReplyBytes {
      try await call.send(reply)
      (reply, replyBytes) = (ListSeriesReply(), 0)
    }
    let listed = ListedItem(item: item)
    reply.items.append(listed)
    replyBytes += listed.encoded().count
    if let image { call.context.audit(images: [image.fileID]) }
  }
}

extension ImageUser {
  /// The catalogue with all changes from before the call. Throws `CatalogueBehind`.
  ///
  /// - Parameter age: not 0: it may be this old.
  func currentCatalogue(_ context: CallContext, maximumAgeMilliseconds age: UInt64 = 0) async throws
    -> ImageIndex
  {
    let timeout = Duration.seconds(20)
    var snapshot = await index.current(timeout: timeout)
    if snapshot.problem.isEmpty, snapshot.isComplete { return snapshot.index }
    if case let outage = await index.outage, !outage.isEmpty {
      throw RPCError(.indexDatabaseFailed, outage)
    }
    // Wait for an election like any other read, or for a master whose state is young enough.
    _ = try await reads.ask(maximumAgeMilliseconds: age, within: context) {
      try await $0.unary(
        MasterCloudMethods.listFiles, ListFilesRequest(limit: 1, maximumAgeMilliseconds: age),
        CallOptions(within: context))
    }
    if age == 0 { snapshot = await index.current(timeout: timeout) }
    guard snapshot.isComplete, age > 0 || snapshot.problem.isEmpty else {
      throw RPCError(
        .catalogueBehind,
        "the catalogue is not up to date (\(snapshot.images) of \(snapshot.storedImages) "
          + "images): \(snapshot.problem)")
    }
    return snapshot.index
  }
}
