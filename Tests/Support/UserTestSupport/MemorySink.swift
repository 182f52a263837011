import Messages
import SiteClient
import SiteMessages

/// Keeps an export in memory.
package struct MemorySink: ExportSink {
  package var files: [String: [UInt8]] = [:]
  package var manifest = ""
  package var omissions = ""
  /// Runs after the files were listed, and before they are fetched.
  package var interlude: () async throws -> Void

  package mutating func write(_ wanted: [ExportedFile], from site: Site) async throws
    -> [ExportOutcome]
  {
    try await interlude()
    var outcomes: [ExportOutcome] = []
    for file in wanted {
      var bytes: [UInt8] = []
      do {
        let header = try await site.download(GetFileRequest(fileID: file.entry.fileID)) {
          bytes += $1
        }
        files[file.path] = bytes
        outcomes.append(.written(header))
      } catch { outcomes.append(.missing(problem: "\(error)")) }
    }
    return outcomes
  }

  package mutating func finish(manifest: [UInt8], omissions: [UInt8]?) {
    self.manifest = String(decoding: manifest, as: UTF8.self)
    self.omissions = String(decoding: omissions ?? [], as: UTF8.self)
  }

  package init(interlude: @escaping () async throws -> Void = {}) { self.interlude = interlude }
}
