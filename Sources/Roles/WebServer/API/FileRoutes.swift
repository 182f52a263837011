import Base
import HTTP
import ImagePipeline
import Messages
import RPC

/// Uploads and labels.
struct FileRoutes {
  let visit: Visit

  private static let maximumListBytes = 192 << 10
  private static let targets = ["case", "image", "digest", "uid", "accession"]

  /// Answers when the masters have committed the file.
  func store() async throws -> HTTPResponse {
    let parameters = try visit.parameters(["name", "label", "collection", "on_medium"])
    guard let name = try parameters.text("name") else { throw Problem(400, "'name' is missing.") }
    let header = StoreImageHeader(
      fileName: name, fileBytes: try visit.fileBytes(isQuery: false), labels: parameters.labels,
      collection: try parameters.text("collection") ?? "")
    var first: [UInt8]? = try await start(ofPicture: name, isOnMedium: parameters.flag("on_medium"))
    let reply = try await visit.site.send(ImageOwnerMethods.storeImage, header) {
      if let piece = first.take() { piece } else { try await visit.request.body.next() }
    } _: {
      try await $0.receiveOnly()
    }
    return HTTPResponse(
      status: reply.dropped.isEmpty && !reply.existed ? 201 : 200, json: Self.result(of: reply))
  }

  /// The first bytes of the body. Throws unless ``FolderRule`` lets the file be stored.
  private func start(ofPicture name: String, isOnMedium: Bool) async throws -> [UInt8] {
    var start: [UInt8] = []
    while start.count < FolderRule.startBytes, let piece = try await visit.request.body.next() {
      start += piece
    }
    switch FolderRule.verdict(name: name, start: start, isOnMedium: isOnMedium) {
    case .store: return start
    case .skip(let why): throw RPCError(.notAnImage, why)
    case .refuse(let why, let advice): throw RPCError(.undecodableImage, "\(why); \(advice)")
    }
  }

  /// The body is a line of JSON that lists the files, followed by their bytes.
  func storeSeries() async throws -> HTTPResponse {
    let parameters = try visit.parameters(["label", "collection"])
    let sizeBytes = try visit.fileBytes(isQuery: false)
    var start: [UInt8] = []
    while !start.contains(0x0A), start.count <= Self.maximumListBytes,
      let piece = try await visit.request.body.next()
    { start += piece }
    guard let end = start.prefix(Self.maximumListBytes).firstIndex(of: 0x0A),
      let list = try? JSONValue(parsing: Array(start[..<end]))
    else { throw Problem(400, "The body must begin with a line of JSON that lists the files.") }
    let files = try JSONFields(list, keys: ["files"])
      .objects("files", count: 1...ObjectLimits.files, keys: ["name", "bytes"]).map {
        SeriesFile(
          fileName: try $0.text("name", bytes: 1...255),
          fileBytes: try $0.number("bytes", in: 1...UInt64(ObjectLimits.fileBytes)))
      }
    guard files.reduce(UInt64(end + 1), { $0 + $1.fileBytes }) == sizeBytes else {
      throw Problem(400, "The sizes of the files do not add up to the length of the body.")
    }
    let header = StoreSeriesHeader(
      files: files, labels: parameters.labels, collection: try parameters.text("collection") ?? "")
    var first = end + 1 < start.count ? Array(start[(end + 1)...]) : nil
    let results = try await visit.site.send(ImageOwnerMethods.storeSeries, header) {
      if let piece = first.take() { piece } else { try await visit.request.body.next() }
    } _: { call in
      var results = files.map { _ in JSONValue.null }
      while let stored = try await call.receiveMessage(), stored.index < results.count {
        results[Int(stored.index)] = .object(Self.result(of: stored.reply ?? StoreImageReply()))
      }
      return results
    }
    return HTTPResponse(json: ["files": .array(results)])
  }

  private static func result(of reply: StoreImageReply) -> JSONObject {
    let outcome =
      if !reply.dropped.isEmpty { "dropped" } else if reply.damageNote != nil { "damaged" } else {
        reply.existed ? "already_stored" : "stored"
      }
    let noCase = reply.tags?.noCase ?? ""
    let remarks = [
      reply.dropped, reply.damageNote ?? "", reply.staysAtSite,
      reply.removedIDs.isEmpty
        ? "" : "it replaces or rejects another copy, which 'sfmedir rm --undo' restores",
      noCase.isEmpty || reply.damageNote != nil
        ? "" : "\(noCase), so library and searches leave it out",
    ].filter { !$0.isEmpty }
    return [
      "id": .string(reply.fileID.hex), "outcome": .string(outcome), "remarks": JSONValue(remarks),
    ]
  }

  func check() async throws -> HTTPResponse {
    let digests = try await visit.body(keys: ["digests"]).ids("digests", count: 1...1000, bytes: 32)
    let reply = try await visit.site.call(
      ImageOwnerMethods.checkFiles, CheckFilesRequest(fileDigests: digests))
    return HTTPResponse(json: [
      "ids": .array(zip(reply.stored, reply.fileIDs).map { $0 ? .string($1.hex) : .null })
    ])
  }

  /// All changes are checked before the first one is made. Each has its own result.
  func label() async throws -> HTTPResponse {
    let requests = try await visit.body(keys: ["changes"])
      .objects("changes", count: 1...200, keys: Self.targets + ["labels"]).map(Self.request)
    var results: [JSONObject] = []
    for request in requests {
      var (reply, problem) = (LabelImagesReply(), Problem?.none)
      do { reply = try await visit.site.call(ImageOwnerMethods.labelImages, request) } catch {
        problem = Problem(error)
      }
      if let problem, problem.endsRequest { throw problem }
      var result: JSONObject = [
        "files": JSONValue(reply.images), "changed": JSONValue(reply.changed),
        "outranked": JSONValue(reply.outranked),
      ]
      result["problem"] = problem.map { .object($0.json) }
      results.append(result)
    }
    return HTTPResponse(json: ["results": .list(results)])
  }

  private static func request(_ change: JSONFields) throws -> LabelImagesRequest {
    let key = try change.choice(among: targets)
    let target: LabelImagesRequest.Target =
      switch key {
      case "case": .seriesOf(try change.id(key))
      case "image": .fileID(try change.id(key))
      case "digest": .fileDigest(try change.id(key, bytes: 32))
      case "uid": .uid(try change.text(key, bytes: 1...64))
      default: .accession(try change.text(key, bytes: 1...64))
      }
    let labels = try change.pairs("labels").map { Label(writtenKey: $0.key, value: $0.value) }
    try labels.check()
    return LabelImagesRequest(target: target, labels: labels)
  }
}
