import Base
import ImagePipeline
import Imaging
import Messages
import RPC
import Terminal

/// A search through the image user's daemon.
package struct SimilarityQuery {
  package let channel: Channel
  package let timeouts: CallTimeouts
  /// The request, without the size of the picture.
  let header: QueryImagesHeader

  package init(channel: Channel, timeouts: CallTimeouts, _ header: QueryImagesHeader) {
    self.channel = channel
    self.timeouts = timeouts
    self.header = header
  }

  package typealias Call = ClientCall<QueryImagesHeader, QueryReply>

  /// Sends the picture and passes each result to `handle` in order. If a result's `fileBytes` is
  /// not 0, `handle` must receive the original that follows it.
  ///
  /// - Returns: Remarks on the query and its results.
  @discardableResult package func run(
    path: String, sizeBytes: UInt64,
    _ handle: (QueryResult, Call) async throws -> Void
  ) async throws -> QuerySummary {
    do {
      return try await RestartPatience.run(timeouts) {
        try await attempt(path: path, sizeBytes: sizeBytes, handle)
      }
    } catch let error as RPCError {
      throw CommandFailure(error, during: "querying with \(printable(path))")
    }
  }

  /// Sends the picture, and returns a link to its cases on the daemon's page.
  package func openPage(path: String, sizeBytes: UInt64) async throws -> OpenPageReply {
    do {
      return try await RestartPatience.run(timeouts) {
        // The daemon checks the originals of the cases.
        let expected = sizeBytes + UInt64(CaseSheet.maximumCases) << 24
        let call = try await channel.open(
          ImageUserMethods.openPage, CallOptions(timeout: timeouts.transfer(sizeBytes: expected)))
        try await call.send(OpenPageHeader(fileBytes: sizeBytes, region: header.region))
        try await call.sendFile(path, sizeBytes: sizeBytes)
        return try await call.receiveOnly()
      }
    } catch let error as RPCError {
      throw CommandFailure(error, during: "querying with \(printable(path))")
    }
  }

  private func attempt(
    path: String, sizeBytes: UInt64, _ handle: (QueryResult, Call) async throws -> Void
  ) async throws -> QuerySummary {
    // The sizes of the originals are not known yet: allow 16 MiB for each.
    let expected = sizeBytes + (header.withImages ? UInt64(header.count) << 24 : 0)
    let call = try await channel.open(
      ImageUserMethods.queryImages,
      CallOptions(timeout: timeouts.transfer(sizeBytes: expected)))
    var request = header
    request.fileBytes = sizeBytes
    try await call.send(request)
    try await call.sendFile(path, sizeBytes: sizeBytes)
    var summary = QuerySummary()
    while let reply = try await call.receiveMessage() {
      switch reply.content {
      case .summary(let received): summary = received
      case .result(let result): try await handle(result, call)
      case nil: break
      }
    }
    return summary
  }
}

/// Measures a query whose originals are received, verified and discarded.
package struct TimedQuery {
  package private(set) var results = 0
  /// Until the first original had arrived, and until the last had.
  package private(set) var firstNanoseconds: UInt64 = 0
  package private(set) var nanoseconds: UInt64 = 0

  /// Throws if there are no results, or if an original is missing.
  package init(_ item: UploadItem, over channel: Channel, count: Int) async throws {
    let clock = SystemClock()
    let query = SimilarityQuery(
      channel: channel, timeouts: CallTimeouts(),
      QueryImagesHeader(count: UInt32(count), withImages: true))
    let start = clock.monotonicNanoseconds()
    try await query.run(path: item.path, sizeBytes: item.sizeBytes) { result, call in
      guard result.imageStatus == 0, result.fileBytes > 0 else {
        throw CommandFailure(.unavailable, "an original is missing: \(result.problem)")
      }
      let sink = try OriginalSink(
        .nowhere, tags: result.tags ?? ImageTags(), imageID: result.imageID)
      try await call.receiveFile(count: result.fileBytes) { try sink.take($0) }
      try sink.finish()
      if results == 0 { firstNanoseconds = clock.monotonicNanoseconds() - start }
      results += 1
    }
    nanoseconds = clock.monotonicNanoseconds() - start
    guard results > 0 else {
      throw CommandFailure(.internalError, "a query with \(item.path) has no results")
    }
  }
}

/// A result of a query, and what happened to its original.
package struct QueryAnswer {
  package let result: QueryResult
  package let byCode: Bool
  package var path: String?
  package var picture: ShownImage?
  package var failure: CommandFailure?

  package init(result: QueryResult, byCode: Bool) {
    (self.result, self.byCode) = (result, byCode)
    if result.imageStatus != 0 {
      let code = StatusCode(rawValue: result.imageStatus) ?? .unknown
      failure = CommandFailure(
        RPCError(code, result.problem), during: "the original of \(result.imageID.hex)")
    }
  }

  private var tags: ImageTags { result.tags ?? ImageTags() }

  package var safeName: String {
    SafeName.result(
      rank: Int(result.rank), measure: byCode ? "d" : "s",
      Int(byCode ? result.distance : result.similarity), imageID: result.imageID.hex,
      fileName: tags.fileName)
  }

  /// How similar the result is: "very alike", or "distance 3" for codes.
  package var comparison: String {
    byCode ? "distance \(result.distance)" : result.likeness.term
  }

  package var line: JSONObject {
    var line: JSONObject = [
      "type": "result", "rank": JSONValue(result.rank), "image_id": .string(result.imageID.hex),
      "owner": .string(result.owner), "frame": JSONValue(result.frame),
    ]
    if byCode {
      line["distance"] = JSONValue(result.distance)
    } else {
      line["likeness"] = .string(result.likeness.term)
      line["similarity"] = JSONValue(result.similarity)
    }
    ImageLine.add(tags, to: &line)
    if let path { line["path"] = .string(path) }
    if let failure {
      failure.add(to: &line)
    } else if !result.problem.isEmpty {
      line["error"] = .string(result.problem)
    }
    return line
  }

  package static func table(_ answers: [QueryAnswer], withPaths: Bool) -> Table {
    var columns = [
      Table.Column("rank", .right), .init("comparison"), .init("id"), .init("file"),
      .init("owner"), .init("picture", .right), .init("size", .right),
    ]
    if withPaths { columns.append(.init("written to")) }
    var table = Table(columns)
    for answer in answers {
      let tags = answer.tags
      var row = [
        "\(answer.result.rank)", answer.comparison, answer.result.imageID.hex,
        shortened(tags.fileName, to: 40), answer.result.owner, ImageLine.picture(tags),
        Units.bytes(tags.fileBytes),
      ]
      if withPaths { row.append(answer.path ?? "-") }
      table.add(row)
    }
    return table
  }
}

/// Formats an image's tags for tables and JSON.
package enum ImageLine {
  package static func add(_ tags: ImageTags, to line: inout JSONObject) {
    line["file_name"] = .string(tags.fileName)
    line["format"] = .string(tags.format)
    line["width"] = JSONValue(tags.width)
    line["height"] = JSONValue(tags.height)
    line["frames"] = JSONValue(tags.frames)
    line["file_bytes"] = JSONValue(tags.fileBytes)
    line["file_sha256"] = .string(tags.fileDigest.hex)
    var pairs = JSONObject()
    for entry in tags.tags { pairs[entry.key] = .string(entry.value) }
    line["tags"] = .object(pairs)
    if let dicom = tags.dicom { line["dicom"] = .object(attributes(dicom)) }
    add(outcome: tags.outcome, to: &line)
    if tags.pseudonymised { line["pseudonymised"] = .bool(true) }
    if !tags.staysAtSite.isEmpty { line["stays_at_site"] = .string(tags.staysAtSite) }
  }

  package static func add(outcome: CaseOutcome?, to line: inout JSONObject) {
    guard let outcome else { return }
    line["outcome"] = .object([
      "code": .string(outcome.code), "system": .string(outcome.system),
      "source": .string(outcome.source),
      "date": .string(outcome.date), "text": .string(outcome.text),
    ])
  }

  private static func attributes(_ dicom: DicomTags) -> JSONObject {
    [
      "patient_id": .string(dicom.patientID), "patient_name": .string(dicom.patientName),
      "accession": .string(dicom.accession), "study_uid": .string(dicom.studyUid),
      "series_uid": .string(dicom.seriesUid), "instance_uid": .string(dicom.instanceUid),
      "class_uid": .string(dicom.classUid), "transfer_syntax": .string(dicom.transferSyntax),
      "modality": .string(dicom.modality), "body_part": .string(dicom.bodyPart),
      "age": .string(dicom.age), "sex": .string(dicom.sex), "study_date": .string(dicom.studyDate),
      "series_description": .string(dicom.seriesDescription),
      "instance_number": JSONValue(dicom.instanceNumber),
    ]
  }

  /// "dicom 512x512", or with several frames "dicom 512x512x20".
  package static func picture(_ tags: ImageTags) -> String {
    guard tags.width > 0 else { return "-" }
    let frames = tags.frames > 1 ? "x\(tags.frames)" : ""
    return "\(tags.format) \(tags.width)x\(tags.height)\(frames)"
  }
}
