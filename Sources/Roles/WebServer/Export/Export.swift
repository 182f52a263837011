import Base
import Cases
import HTTP
import ImagePipeline
import Messages
import RPC

/// The originals of some cases as a ZIP file: patient/study/series/file, and manifest.csv.
struct Export: Sendable {
  let context: RequestContext
  let plan: ExportPlan

  private static let maximumManifestBytes = 128 << 20

  var response: HTTPResponse {
    var response = HTTPResponse(
      type: "application/zip", .stream(sizeBytes: nil) { try await write(to: $0) })
    response.fields["Content-Disposition"] = "attachment; filename=\"\(plan.name).zip\""
    if plan.isPseudonymised { response.fields["Left-Out-Files"] = "\(plan.leftOut.count)" }
    return response
  }

  private func write(to write: HTTPResponse.Write) async throws {
    let zip = try ZipWriter()
    var manifest = ExportManifest(entries: plan.entries)
    for page in plan.pages {
      let reply = try await context.site.list(
        ListSeriesRequest(ids: page, pseudonymised: plan.isPseudonymised))
      let rows = reply.series.map(CaseSummary.init)
      let listed = Dictionary(grouping: reply.files, by: \.seriesID)
      var missing = Set(page).subtracting(rows.flatMap(\.ids))
      for row in rows {
        guard manifest.bytes.count <= Self.maximumManifestBytes else {
          throw Problem(413, "The labels are too long for one export.")
        }
        let all = plan.isPseudonymised ? listed[row.id] ?? [] : try await files(of: row)
        let named = plan.namedFiles[row.id]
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

  private func files(of row: CaseSummary) async throws -> [FileEntry] {
    if row.series.files == 1 { return [row.file] }
    return try await context.site.list(ListSeriesRequest(withFiles: true, ids: [row.id])).files
  }

  /// Copies one file into the ZIP file. Returns why the file is missing, or an empty text.
  private func copy(
    _ file: FileEntry, as path: String, _ zip: ZipWriter, _ write: HTTPResponse.Write
  )
    async throws -> String
  {
    try context.requireLogin()
    let (call, header): (ClientCall<GetFileRequest, GetFileHeader>, GetFileHeader)
    do {
      (call, header) = try await context.site.original(
        FileID(received: file.fileID), pseudonymised: plan.isPseudonymised)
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
