import Dicom
import ImageTestSupport
import Messages
import RPC
import SiteMessages
import TestSupport
import Testing

extension ListedItem {
  package var series: SeriesEntry? { if case .series(let entry) = item { entry } else { nil } }
  package var file: FileEntry? { if case .file(let file) = item { file } else { nil } }
}

extension UserFixture {
  package func items(_ request: ListSeriesRequest, over channel: Channel? = nil) async throws
    -> (items: [ListedItem], more: Bool)
  {
    let call = try await (channel ?? client).open(ImageUserMethods.listSeries, options)
    var request = request
    request.purpose = .care
    try await call.sendLast(request)
    var items = [ListedItem]()
    var more = false
    while let reply = try await call.receiveMessage() {
      items = items + reply.items
      more = !reply.nextCursor.isEmpty
    }
    return (items, more)
  }

  package func series(_ filter: SeriesFilter = SeriesFilter()) async throws -> [SeriesEntry] {
    try await items(ListSeriesRequest(filter: filter)).items.compactMap(\.series)
  }

  /// The patients of the series in a list, in order.
  package func patients(_ filter: SeriesFilter) async throws -> [String] {
    try await series(filter).map { $0.central?.metadata?.shownPatient ?? "" }
  }

  package func found(_ header: QueryImagesHeader, file: [UInt8] = []) async throws -> [String] {
    try await search(file) { [size = file.count] in
      $0 = header
      $0.count = max(header.count, 1)
      $0.fileBytes = UInt64(size)
    }.results.map { $0.metadata?.shownPatient ?? "" }
  }
}

extension UserFixture {
  package func frame(_ picture: GetFrameRequest.Picture, values: Bool = false, number: UInt32 = 0)
    async throws
    -> (header: FrameReply, bytes: [UInt8])
  {
    let call = try await client.open(ImageUserMethods.getFrame, options)
    try await call.sendLast(
      GetFrameRequest(picture: picture, frameNumber: number, side: 4096, withValues: values))
    let header = try #require(try await call.receiveMessage())
    return (header, try await call.receiveBulk(count: header.sizeBytes, maximum: 1 << 24))
  }

  /// The ids of the files whose headers are returned.
  package func headers(_ request: GetHeadersRequest) async throws -> [[UInt8]] {
    let call = try await client.open(ImageUserMethods.getHeaders, options)
    try await call.sendLast(request)
    var ids: [[UInt8]] = []
    while let header = try await call.receiveMessage() {
      _ = try await DicomObject(prefix: call.receiveBulk(count: header.fileBytes, maximum: 1 << 24))
      ids.append(header.fileID)
    }
    return ids
  }

  package func listing(_ request: ListSeriesRequest) async throws -> ListSeriesReply {
    let call = try await client.open(ImageUserMethods.listSeries, options)
    var request = request
    if request.purpose == .unspecified { request.purpose = .care }
    try await call.sendLast(request)
    return try await call.receiveOnly()
  }
}

extension UserFixture {
  package static func caching(
    like other: UserFixture? = nil, site: String = "main", network: TestNetwork? = nil
  ) async throws -> UserFixture {
    let folder = try other?.folder ?? TemporaryDirectory()
    let fixture = try UserFixture(
      keys: TestImages.keys(site: site), indexPath: folder.path("index"),
      network: other?.network ?? network,
      node: other != nil ? "mu-2" : site == "main" ? "mu-1" : "\(site)/mu-1", folder: folder
    ) {
      $0.cacheBytes = 64 << 20
      $0.wholeFileBytes = 1 << 20
    }
    if other == nil { try await fixture.core.readChanges() }
    return fixture
  }

  package var fetches: Int {
    master.requests(MasterCloudMethods.fetchFiles).count { !$0.withoutContent }
  }
}
