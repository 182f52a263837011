import Base
import Cases
import Dicom
import HTTP
import Messages

/// The route that reads a client's pictures by the rules of the command line. It stores nothing.
struct ReadingRoutes {
  let context: RequestContext

  private static let maximumBodyBytes = 16 << 20
  private static let maximumHeaders = 4096
  private static let maximumDeflated = 256
  private static let maximumHeaderBytes = 64 << 10

  /// Chooses the query among files. The body has the start of each, after its length (BE32).
  func middle() async throws -> HTTPResponse {
    let bytes = try await context.bodyBytes(maximum: Self.maximumBodyBytes, growth: 2)
    let (ranked, series, levels) = try await compute {
      var files: [QueryCandidate] = []
      var offset = 0
      var deflated = 0
      while offset < bytes.count {
        guard let count = UInt32(bigEndian: bytes, at: offset).map(Int.init),
          count <= min(Self.maximumHeaderBytes, bytes.count - offset - 4),
          files.count < Self.maximumHeaders
        else {
          throw Problem(
            400, "Send at most \(Self.maximumHeaders) parts of up to 64 KiB, each after its length."
          )
        }
        let start = Array(bytes[(offset + 4)...].prefix(count))
        // A deflated header can grow to a megabyte.
        if start[...].firstOffset(of: Array(TransferSyntax.deflated.utf8)) != nil { deflated += 1 }
        let header = deflated > Self.maximumDeflated ? nil : try? DicomObject(prefix: start)
        files.append(QueryCandidate(header))
        offset += 4 + count
      }
      let ranked = QueryCandidate.ranked(files)
      let series = ranked.first.map { QueryCandidate.series(of: $0, among: files) } ?? []
      return (ranked, series, series.map { SliceLevel(files[$0].place) })
    }
    return HTTPResponse(json: [
      "files": .array(ranked.map { JSONValue($0) }), "series": .array(series.map { JSONValue($0) }),
      "levels": .array(levels.map { $0?.json ?? .null }),
    ])
  }
}
