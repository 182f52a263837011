import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// Writes an export as a ZIP file into the body of an answer.
struct ZipSink: ExportSink {
  private let zip: ZipStream

  /// The most small files that share a call, and their largest size. With a call for each, every
  /// small series would wait for a round trip to the slaves.
  private static let filesInCall = 32
  private static let smallBytes: UInt64 = 1 << 20

  static func response(with export: Export, _ context: RequestContext) -> HTTPResponse {
    response(named: export.name, of: export, context) {
      var sink = ZipSink(zip: $0)
      try await export.write(to: &sink, from: context.site)
    }
  }

  static func response(with export: any BrowsableExport, _ context: RequestContext) -> HTTPResponse
  {
    response(named: export.name, of: export.plan, context) {
      _ = try await export.write(to: $0, from: context.site)
    }
  }

  private static func response(
    named name: String, of plan: Export, _ context: RequestContext,
    _ fill: @escaping @Sendable (ZipStream) async throws -> Void
  ) -> HTTPResponse {
    var response = HTTPResponse(
      type: "application/zip",
      .stream(sizeBytes: nil) { write in
        try await withoutActuallyEscaping(write) { send in
          try await fill(ZipStream(proceed: { try context.requireLogin() }, send: send))
        }
      })
    response.fields["Content-Disposition"] = "attachment; filename=\"\(name).zip\""
    if plan.isPseudonymised { response.fields["Left-Out-Files"] = "\(plan.notPseudonymised.files)" }
    return response
  }

  func write(_ files: [ExportedFile], from site: Site) async throws -> [ExportOutcome] {
    var outcomes: [ExportOutcome] = []
    while outcomes.count < files.count {
      let rest = files[outcomes.count...]
      let small = rest.prefix(Self.filesInCall).prefix {
        $0.entry.metadata?.fileBytes ?? .max <= Self.smallBytes && FileID($0.entry.fileID) != nil
      }
      outcomes +=
        small.count > 1
        ? try await copy(small: small, from: site)
        : [try await copy(files[outcomes.count], from: site)]
    }
    return outcomes
  }

  func finish(manifest: [UInt8], omissions: [UInt8]?) async throws {
    if let omissions { try await zip.add(omissions, named: OmissionTable.fileName) }
    try await zip.add(manifest, named: ExportManifest.fileName)
    try await zip.finish()
  }

  private func copy(small files: ArraySlice<ExportedFile>, from site: Site) async throws
    -> [ExportOutcome]
  {
    let stream = FileStream(
      try files.map { (try FileID(received: $0.entry.fileID), false) }, from: site)
    var outcomes: [ExportOutcome] = []
    for file in files {
      try zip.proceed()
      // A painted copy can be large. Alone, a file also gets its own error or another daemon.
      guard let header = try? await stream.next(), header.fileBytes <= Self.smallBytes,
        let bytes = try? await stream.read(Int(header.fileBytes))
      else {
        outcomes.append(try await copy(file, from: site))
        continue
      }
      try await zip.begin(file.path, sizeBytes: header.fileBytes)
      try await zip.append(bytes)
      outcomes.append(.written(header))
    }
    await stream.finish()
    return outcomes
  }

  /// Copies one file, with a call of its own, so that a slow browser holds little of the daemon's
  /// memory.
  private func copy(_ file: ExportedFile, from site: Site) async throws -> ExportOutcome {
    try zip.proceed()
    let (call, header): (Site.FileCall, GetFileHeader)
    do { (call, header) = try await site.file(GetFileRequest(fileID: file.entry.fileID)) } catch {
      let problem = Problem(error)
      if problem.endsRequest { throw problem }
      return .missing(problem: problem.detail)
    }
    defer { call.cancel() }
    try await zip.begin(file.path, sizeBytes: header.fileBytes)
    try await call.relay(count: header.fileBytes) { try await zip.append($0) }
    return .written(header)
  }
}
