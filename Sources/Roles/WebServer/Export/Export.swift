import Base
import HTTP
import ImagePipeline
import Messages
import RPC

/// The originals of some cases as a ZIP file: patient/study/series/file, and manifest.csv.
struct Export: Sendable {
  private let context: RequestContext
  /// One id for each series: its own, or that of the file which a list has.
  private var cases: [[UInt8]] = []
  private var wholeSeries: Set<[UInt8]> = []
  /// The named files of those series that are not exported as a whole.
  private var namedFiles: [[UInt8]: Set<[UInt8]>] = [:]
  private var files: UInt64 = 0
  private var entries: [CaseListEntry] = []
  private var name = "cases"
  private let isPseudonymised: Bool
  /// The files that have no pseudonymised form.
  private(set) var leftOut = 0

  /// Manifest and directory stay in memory until the end.
  static let maximumFiles: UInt64 = 100_000
  private static let maximumManifestBytes = 128 << 20
  private static let pageRows = 200

  /// Finds the cases of a list, or those that match the filters.
  ///
  /// - Parameter named: ids of any level instead. The id of a file means only that file.
  init(_ context: RequestContext, named: [[UInt8]]? = nil) async throws {
    self.context = context
    guard context.site.person.opensFiles else {
      throw Problem(403, "This needs the role reader or researcher.")
    }
    let parameters = try context.parameters(
      ["pseudonymised"] + (named == nil ? Parameters.filters + ["list"] : []))
    isPseudonymised = try parameters.flag("pseudonymised") && !context.site.person.isResearcher
    try await select(named, parameters)
    if isPseudonymised { try await dropNames() }
  }

  /// Keeps only ids. The order of the cases would reveal that of their true dates.
  private mutating func dropNames() async throws {
    name = "pseudonymised"
    entries = []
    cases = []
    var kept = 0
    for id in wholeSeries.union(namedFiles.keys).sorted(by: { $0.lexicographicallyPrecedes($1) }) {
      let found = try await context.site.list(ListSeriesRequest(ids: [id], pseudonymised: true))
        .files.map(\.fileID)
      namedFiles[id]?.formIntersection(found)
      let count = namedFiles[id]?.count ?? found.count
      if count > 0 { cases.append(id) }
      kept += count
    }
    leftOut = max(0, Int(files) - kept)
    guard kept > 0 || leftOut == 0 else {
      throw Problem(
        409, "Everything is \(ExportManifest.remark(leftOut: leftOut)).",
        advice: "Your administrator can admit such pictures by a rule.")
    }
  }

  private mutating func select(_ named: [[UInt8]]?, _ parameters: Parameters) async throws {
    if let id = try parameters.text("list") {
      _ = try context.parameters(["list", "pseudonymised"])
      let list = try await context.site.lists(JSONFields.id(id, "list", 16)).first ?? CaseList()
      name = ExportManifest.safe(list.name, or: name)
      entries = list.entries
      for page in Self.pages(of: entries.map(\.fileID)) {
        for row in try await rows(of: page) { try add(row, by: row.file.fileID) }
      }
      return
    }
    if let named {
      let fileIDs = named.filter { Subject($0)?.level == .file }
      for page in Self.pages(of: named.filter { Subject($0)?.level != .file }) {
        for row in try await rows(of: page) { try add(row, by: row.id) }
      }
      for page in Self.pages(of: fileIDs) {
        for row in try await rows(of: page) { try add(onlyFileOf: row) }
      }
      return
    }
    var request = ListSeriesRequest(filter: try parameters.filter(), limit: UInt32(Self.pageRows))
    repeat {
      let reply = try await context.site.list(request)
      try context.site.requireCurrent()
      for row in reply.series.map(CaseSummary.init) { try add(row, by: row.id) }
      request.after = reply.next
    } while request.after != 0
  }

  var response: HTTPResponse {
    var response = HTTPResponse(
      type: "application/zip", .stream(sizeBytes: nil) { try await write(to: $0) })
    response.fields["Content-Disposition"] = "attachment; filename=\"\(name).zip\""
    if isPseudonymised { response.fields["Left-Out-Files"] = "\(leftOut)" }
    return response
  }

  /// Throws unless each id names something that the person may open.
  private func rows(of ids: [[UInt8]]) async throws -> [CaseSummary] {
    let rows = try await context.site.series(of: ids).map(CaseSummary.init)
    guard Set(ids).isSubset(of: rows.flatMap(\.ids)) else { throw RPCError(.notStored, "") }
    return rows
  }

  private mutating func add(_ row: CaseSummary, by id: [UInt8]) throws {
    guard wholeSeries.insert(row.id).inserted else { return }
    cases.append(id)
    try count(files: row.series.files)
  }

  /// Call it after all whole series have been added.
  private mutating func add(onlyFileOf row: CaseSummary) throws {
    let series = row.id
    if wholeSeries.contains(series) { return }
    if namedFiles[series] == nil { cases.append(series) }
    namedFiles[series, default: []].insert(row.file.fileID)
    try count(files: 1)
  }

  private mutating func count(files more: UInt64) throws {
    files = files.addingClamped(more)
    guard files <= Self.maximumFiles else {
      throw Problem(
        413, "An export can have \(Self.maximumFiles) files.", advice: "Export it in parts.")
    }
  }

  private static func pages(of ids: [[UInt8]]) -> [[[UInt8]]] {
    stride(from: 0, to: ids.count, by: pageRows).map { Array(ids[$0...].prefix(pageRows)) }
  }

  private func write(to write: HTTPResponse.Write) async throws {
    let zip = try ZipWriter()
    var manifest = ExportManifest(entries: entries)
    for page in Self.pages(of: cases) {
      let rows = try await context.site.series(of: page).map(CaseSummary.init)
      var missing = Set(page).subtracting(rows.flatMap(\.ids))
      for selected in rows {
        guard manifest.bytes.count <= Self.maximumManifestBytes else {
          throw Problem(413, "The labels are too long for one export.")
        }
        guard let (row, all) = try await content(of: selected) else {
          missing.insert(selected.id)
          continue
        }
        let named = namedFiles[row.id]
        missing.formUnion((named ?? [row.file.fileID]).subtracting(all.map(\.fileID)))
        for file in all where named?.contains(file.fileID) ?? true {
          let path = manifest.path(of: file, in: row)
          manifest.add(
            file, in: row, path: path, problem: try await copy(file, as: path, zip, write))
        }
      }
      for id in missing {
        try context.site.requireCurrent()
        let gone = CaseSummary(SeriesEntry(central: FileEntry(fileID: id)))
        manifest.add(gone.file, in: gone, path: "", problem: "This is no longer available.")
      }
    }
    try await write(zip.begin(ExportManifest.fileName, sizeBytes: UInt64(manifest.bytes.count)))
    for start in stride(from: 0, to: manifest.bytes.count, by: 1 << 20) {
      try await write(zip.append(Array(manifest.bytes[start...].prefix(1 << 20))))
    }
    try await write(zip.finish())
  }

  /// A series with its files, in the form of the export.
  private func content(of row: CaseSummary) async throws -> (CaseSummary, [FileEntry])? {
    if row.series.files == 1, !isPseudonymised { return (row, [row.file]) }
    let reply = try await context.site.list(
      ListSeriesRequest(withFiles: true, ids: [row.id], pseudonymised: isPseudonymised))
    return isPseudonymised
      ? reply.series.first.map { (CaseSummary($0), reply.files) } : (row, reply.files)
  }

  /// Returns why the file is missing, or an empty text.
  private func copy(
    _ file: FileEntry, as path: String, _ zip: ZipWriter, _ write: HTTPResponse.Write
  )
    async throws -> String
  {
    try context.requireLogin()
    let (call, header): (ClientCall<GetFileRequest, GetFileHeader>, GetFileHeader)
    do {
      (call, header) = try await context.site.original(file.fileID, pseudonymised: isPseudonymised)
    } catch {
      let problem = Problem(error)
      if problem.endsRequest { throw problem }
      return problem.detail
    }
    defer { call.cancel() }
    try await write(zip.begin(path, sizeBytes: header.fileBytes))
    try await call.relay(count: header.fileBytes) { try await write(zip.append($0)) }
    return ""
  }
}

extension CaseSummary {
  fileprivate var ids: [[UInt8]] { [file.patientID, file.studyID, file.seriesID, file.fileID] }
}
