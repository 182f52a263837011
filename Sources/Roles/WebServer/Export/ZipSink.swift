import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient

/// Writes an export as a ZIP file into the body of an answer.
struct ZipSink: ExportSink {
  private let context: RequestContext
  private let zip: ZipWriter
  private let send: ([UInt8]) async throws -> Void

  static func response(with export: Export, _ context: RequestContext) -> HTTPResponse {
    var response = HTTPResponse(
      type: "application/zip",
      .stream(sizeBytes: nil) { write in
        try await withoutActuallyEscaping(write) { send in
          var sink = ZipSink(context: context, zip: try ZipWriter(), send: send)
          try await export.write(to: &sink, from: context.site)
        }
      })
    response.fields["Content-Disposition"] = "attachment; filename=\"\(export.name).zip\""
    if export.isPseudonymised {
      response.fields["Left-Out-Files"] = "\(export.notPseudonymised.files)"
    }
    return response
  }

  func write(_ files: [ExportedFile], from site: Site) async throws -> [ExportOutcome] {
    var outcomes: [ExportOutcome] = []
    for file in files { outcomes.append(try await copy(file, from: site)) }
    return outcomes
  }

  func finish(manifest: [UInt8], omissions: [UInt8]?) async throws {
    if let omissions { try await add(omissions, named: OmissionTable.fileName) }
    try await add(manifest, named: ExportManifest.fileName)
    try await send(zip.finish())
  }

  private func add(_ table: [UInt8], named name: String) async throws {
    try await send(zip.begin(name, sizeBytes: UInt64(table.count)))
    for start in stride(from: 0, to: table.count, by: 1 << 20) {
      try await send(zip.append(Array(table[start...].prefix(1 << 20))))
    }
  }

  /// Copies one file, with a call of its own, so that a slow browser holds little of the daemon's
  /// memory.
  private func copy(_ file: ExportedFile, from site: Site) async throws -> ExportOutcome {
    try context.requireLogin()
    let (call, header): (Site.FileCall, GetFileHeader)
    do { (call, header) = try await site.file(GetFileRequest(fileID: file.entry.fileID)) } catch {
      let problem = Problem(error)
      if problem.endsRequest { throw problem }
      return .missing(problem: problem.detail)
    }
    defer { call.cancel() }
    try await send(zip.begin(file.path, sizeBytes: header.fileBytes))
    try await call.relay(count: header.fileBytes) { try await send(zip.append($0)) }
    return .written(header)
  }
}
