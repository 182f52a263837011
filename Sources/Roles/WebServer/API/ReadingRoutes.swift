import Base
import Cases
import Dicom
import HTTP
import Messages

/// The routes that read a client's files by the rules of the command line. They store nothing.
struct ReadingRoutes {
  let context: RequestContext

  private static let maximumBodyBytes = 16 << 20
  private static let maximumCells = 400_000
  private static let maximumHeaders = 4096
  private static let maximumDeflated = 256
  private static let maximumHeaderBytes = 64 << 10

  /// Answers with one line of JSON for each row of a table of labels.
  func table() async throws -> HTTPResponse {
    let bytes = try await context.bodyBytes(maximum: Self.maximumBodyBytes, growth: 1)
    // The rows stay in memory while the client reads them.
    let memory = try await context.web.files.enter(
      sizeBytes: min(128 * bytes.count, 128 << 20), for: context.site.person)
    let table = try await compute {
      do throws(TableError) {
        return try LabelTable(bytes, maximumCells: Self.maximumCells)
      } catch {
        throw Problem(400, "Line \(error.line): \(error.rule).", advice: "Correct the table.")
      }
    }
    return HTTPResponse(
      type: "application/x-ndjson",
      .stream(sizeBytes: nil) { write in
        defer { memory.leave() }
        for start in stride(from: 0, to: table.rows.count, by: 100) {
          let lines = table.rows[start...].prefix(100).map { Self.json($0, of: table).line + "\n" }
          try await write(lines.flatMap(\.utf8))
        }
      })
  }

  /// Chooses the query among files. The body has the start of each, after its length (BE32).
  func middle() async throws -> HTTPResponse {
    let bytes = try await context.bodyBytes(maximum: Self.maximumBodyBytes, growth: 2)
    let (ranked, series) = try await compute {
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
      return (ranked, ranked.first.map { QueryCandidate.series(of: $0, among: files) } ?? [])
    }
    return HTTPResponse(json: [
      "files": .array(ranked.map { JSONValue($0) }), "series": .array(series.map { JSONValue($0) }),
    ])
  }

  private static func json(_ row: LabelTable.Row, of table: LabelTable) -> JSONObject {
    let kind =
      switch row.target {
      case .path: "path"
      case .id: "id"
      case .digest: "digest"
      case .uid: "uid"
      case .accession: "accession"
      }
    return [
      "kind": .string(kind), "target": .string(row.target.text),
      "level": .string(row.level == .unspecified ? "" : row.level.name),
      "labels": .list(row.labels.map(\.json)), "verbatim": .bool(table.isVerbatim),
    ]
  }
}
