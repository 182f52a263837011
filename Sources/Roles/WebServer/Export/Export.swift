import Base
import HTTP
import ImagePipeline
import Messages
import RPC

/// The originals of some cases as a ZIP file: patient/study/series/file, and manifest.csv.
struct Export: Sendable {
  private let visit: Visit
  /// A file of each series.
  private var cases: [[UInt8]] = []
  private var files: UInt64 = 0
  private var entries: [CaseListEntry] = []
  private var name = "cases"

  /// Manifest and directory stay in memory until the end.
  static let maximumFiles: UInt64 = 100_000
  private static let maximumManifestBytes = 128 << 20
  private static let pageRows = 200

  /// Finds the cases: the named ones, those of a list, or those that match the filters.
  init(_ visit: Visit, named: [[UInt8]]? = nil) async throws {
    self.visit = visit
    var named = named
    let parameters = try visit.parameters(named == nil ? Parameters.filters + ["list"] : [])
    if let id = try parameters.text("list") {
      _ = try visit.parameters(["list"])
      let list = try await visit.site.lists(JSONFields.id(id, "list", 16)).first ?? CaseList()
      (named, name) = (list.entries.map(\.fileID), ExportManifest.safe(list.name, or: name))
      entries = list.entries
    }
    if let named {
      for page in Self.pages(of: named) {
        let found = try await visit.site.series(of: page)
        guard found.count == page.count else { throw RPCError(.notStored, "") }
        try add(found)
      }
      return
    }
    var request = ListSeriesRequest(filter: try parameters.filter(), limit: UInt32(Self.pageRows))
    repeat {
      let reply = try await visit.site.list(request)
      try add(reply.series)
      request.after = reply.next
    } while request.after != 0
  }

  var response: HTTPResponse {
    var response = HTTPResponse(
      type: "application/zip", .stream(sizeBytes: nil) { try await write(to: $0) })
    response.fields["Content-Disposition"] = "attachment; filename=\"\(name).zip\""
    return response
  }

  private mutating func add(_ series: [SeriesEntry]) throws {
    cases += series.compactMap(\.central?.fileID)
    files = series.reduce(files) { $0.addingClamped($1.files) }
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
      let rows = try await visit.site.series(of: page).map(CaseSummary.init)
      for id in Set(page).subtracting(rows.map(\.file.fileID)) {
        let gone = CaseSummary(SeriesEntry(central: FileEntry(fileID: id)))
        manifest.add(gone.file, in: gone, path: "", problem: "This case is no longer available.")
      }
      for row in rows where !manifest.contains(row.file) {
        guard manifest.bytes.count <= Self.maximumManifestBytes else {
          throw Problem(413, "The labels are too long for one export.")
        }
        let request = ListSeriesRequest(withFiles: true, fileIDs: [row.file.fileID])
        for file in row.series.files == 1 ? [row.file] : try await visit.site.list(request).files {
          let path = manifest.path(of: file, in: row)
          manifest.add(
            file, in: row, path: path, problem: try await copy(file, as: path, zip, write))
        }
      }
    }
    try await write(zip.begin(ExportManifest.fileName, sizeBytes: UInt64(manifest.bytes.count)))
    for start in stride(from: 0, to: manifest.bytes.count, by: 1 << 20) {
      try await write(zip.append(Array(manifest.bytes[start...].prefix(1 << 20))))
    }
    try await write(zip.finish())
  }

  /// Returns why the file is missing, or an empty text.
  private func copy(
    _ file: FileEntry, as path: String, _ zip: ZipWriter, _ write: HTTPResponse.Write
  )
    async throws -> String
  {
    guard visit.web.logins.lasts(visit.login) else { throw Problem(401, "The login has ended.") }
    let (call, header): (ClientCall<GetFileRequest, GetFileHeader>, GetFileHeader)
    do { (call, header) = try await visit.site.original(file.fileID) } catch {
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
