import Base
import Cases
import Dicom
import FoundationEssentials
import HTTP
import Messages
import RPC
import SiteMessages

/// The routes that list and describe cases. A case is a series, and an id of any level leads to
/// one.
struct CaseRoutes {
  let context: RequestContext

  private static let maximumSeriesOfStudy: UInt32 = 200

  func list() async throws -> HTTPResponse {
    let parameters = try context.parameters(
      Parameters.filters + ["limit", "after", "counts", "features", "apart", "priors"])
    guard let cursor = [UInt8](hex: try parameters.text("after") ?? "") else {
      throw Problem(400, "'after' must be the 'next' of the previous page.")
    }
    let wantsCounts =
      try cursor.isEmpty && (parameters.text("counts") == nil || parameters.flag("counts"))
    let withFeatures = try parameters.flag("features")
    let withApart = try parameters.text("apart") == nil ? wantsCounts : parameters.flag("apart")
    let reply = try await context.site.list(
      ListSeriesRequest(
        filter: try parameters.filter(),
        limit: UInt32(try parameters.number("limit", in: 1...(withFeatures ? 50 : 500)) ?? 50),
        withCounts: wantsCounts, withFeatures: withFeatures, cursor: cursor, withApart: withApart),
      with: try parameters.flag("priors") ? .priors : nil,
      showsGaps: true)
    var json: JSONObject = [
      "cases": .list(reply.series.map { CaseSummary($0).json(at: context.web) }),
      "listed": .counts(reply.listed ?? SubjectCounts()),
      "next": reply.nextCursor.isEmpty ? .null : .string(reply.nextCursor.hex),
    ]
    reply.coverage?.add(to: &json)
    if var apart = reply.apartCounts?.json {
      apart["cases"] = .list(
        reply.apart.map {
          var found = CaseSummary($0.series ?? SeriesEntry()).json(at: context.web)
          found["reason"] = .string($0.reason)
          return found
        })
      json["apart"] = .object(apart)
    }
    if let counts = reply.counts {
      json["total"] = JSONValue(counts.series)
      json["total_is_partial"] = .bool(counts.partial)
      json["counts"] = .list(
        counts.values.map {
          ["filter": .string($0.filter), "value": .string($0.value), "cases": JSONValue($0.series)]
        })
    }
    return HTTPResponse(json: json)
  }

  /// Finds the whole id for its first digits.
  func complete() async throws -> HTTPResponse {
    guard let prefix = IDPrefix(context.names[0]) else {
      throw Problem(404, "An id has 12 to 32 hexadecimal digits.")
    }
    let ids = try await context.site.complete(
      CompletionRequest(digits: prefix.digits), at: .imageUser)
    guard let id = ids.first else { throw RPCError(.notStored, "") }
    guard ids.count == 1 else {
      throw Problem(409, "Several ids begin with these digits.", advice: "Give more digits.")
    }
    return HTTPResponse(json: ["id": .string(id.hex)])
  }

  func describe() async throws -> HTTPResponse {
    var id = try context.id()
    let omissions = try await omittedPictures(of: id)
    if [.patient, .study].contains(Subject(id)?.level) {
      id = try await context.site.mainSeries(of: id).id
    }
    let reply = try await context.site.list(ListSeriesRequest(withFiles: true, ids: [id]))
    guard let series = reply.series.first else { throw RPCError(.notStored, "") }
    let row = CaseSummary(series)
    let filter = SeriesFilter(
      sites: [row.site], ids: [row.file.studyID.isEmpty ? id : row.file.studyID])
    let study = try await context.site.list(
      ListSeriesRequest(filter: filter, limit: Self.maximumSeriesOfStudy)
    ).series.reversed()
    let widerLabels = series.labels.filter { $0.level != .file && $0.key != Label.report }
    return HTTPResponse(json: [
      "case": .object(row.json(at: context.web)),
      "labels": .list(widerLabels.map(\.json)),
      "files": .list(reply.files.map(Self.json)),
      "study": .list(study.map { CaseSummary($0).json(at: context.web, withReport: false) }),
      "left_out": .list(Self.counts(of: omissions.filter { $0.seriesID == row.file.seriesID })),
    ])
  }

  /// Returns the pictures that a researcher does not get. Waits for the check of new ones.
  private func omittedPictures(of id: [UInt8]) async throws -> [Omission] {
    guard context.site.person.isResearcher else { return [] }
    let site = context.site.with(purpose: .research)
    let request = ListSeriesRequest(ids: [id], withOmissions: true)
    var omissions = try await site.list(request).omissions
    let unchecked = Set(omissions.filter { $0.reason == .unchecked }.map(\.seriesID))
    if !unchecked.isEmpty {
      try await site.awaitPixelCheck(of: unchecked.map { SubjectTarget(name: .id($0)) })
      omissions = try await site.list(request).omissions
    }
    return omissions.filter { $0.cause != Omission.filesWithoutForm }
  }

  private static func counts(of omissions: [Omission]) -> [JSONObject] {
    Dictionary(omissions.map { ($0.cause, $0.files) }, uniquingKeysWith: +).sorted(by: <).map {
      ["cause": .string($0), "files": JSONValue($1)]
    }
  }

  /// Returns what a viewer needs to know about a file of a series.
  static func json(of entry: FileEntry) -> JSONObject {
    let metadata = entry.metadata ?? FileMetadata()
    var file: JSONObject = [
      "id": .string(entry.fileID.hex),
      "frames": JSONValue(metadata.width == 0 ? 0 : max(1, metadata.frames)),
    ]
    if let dicom = metadata.dicom { file["transfer_syntax"] = .string(dicom.transferSyntax) }
    let damage = entry.problem.isEmpty ? metadata.defect : entry.problem
    if !damage.isEmpty { file["damage"] = .string(damage) }
    let labels = metadata.labels.filter { $0.level == .file }
    if !labels.isEmpty { file["labels"] = .list(labels.map(\.json)) }
    if let geometry = metadata.frameGeometry {
      file["frame_order"] = .array(geometry.order.map { JSONValue($0 + 1) })
      file["middle_frame"] = JSONValue(geometry.middles[0] + 1)
    }
    if case let levels = metadata.sliceLevels, levels.contains(where: { $0 != nil }) {
      file["levels"] = .array(levels.map { $0?.json ?? .null })
    } else if metadata.frames > 1, metadata.frameSpacingMicrometres >= 100 {
      // A smaller spacing has another unit than millimetres.
      file["frame_spacing_millimetres"] = .number(Double(metadata.frameSpacingMicrometres) / 1000)
    }
    return file
  }
}

extension SliceFeatures {
  fileprivate var json: JSONObject {
    [
      "file_id": .string(fileID.hex), "frame": JSONValue(frameNumber),
      "descriptor": .string(Data(descriptorValues).base64EncodedString()),
      "embedding": .string(Data(embedding).base64EncodedString()), "encoder": .string(encoder),
    ]
  }
}

extension CaseSummary {
  func json(at web: WebContext, withReport: Bool = true) -> JSONObject {
    var json = json(.http, isOwn: site == web.identity.site)
    if !series.features.isEmpty { json.append(new: "features", .list(series.features.map(\.json))) }
    if withReport {
      json.append(new: "report", .string(series.labels[Label.report] ?? ""))
      series.addReports(to: &json)
    }
    return json
  }
}
