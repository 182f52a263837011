import Base
import Cases
import HTTP
import Messages
import RPC
import SiteClient
import Tables

/// The routes that read tables and HL7 files, by the rules of the command line.
struct TableRoutes {
  let context: RequestContext

  private static let maximumBodyBytes = 64 << 20
  private static let maximumCells = 1_000_000
  private static let reading = ["encoding", "sheet"]

  /// Answers with one line of JSON for each row of a file of labels.
  func read() async throws -> HTTPResponse {
    let options = try options(in: context.parameters(Self.reading))
    let (rows, memory) = try await parse { try LabelFile($0, named: "", options).rows }
    return Self.lines(leaving: memory) { send in
      try await send(rows.lazy.map(Self.json))
    }
  }

  /// Imports a file of labels, or previews that. The answer has the progress, then each row.
  func importLabels() async throws -> HTTPResponse {
    let parameters = try context.parameters(
      Self.reading + ["preview", "paths", "command", "alone"])
    let options = try options(in: parameters)
    let isPreview = try parameters.flag("preview")
    let hasPaths = try parameters.flag("paths")
    // The API still takes this parameter.
    _ = try parameters.flag("alone")
    let site = context.site.with(command: try parameters.command())
    // Each row would be refused, but only after the answer has begun.
    guard site.person.roles.contains(.uploader) else {
      throw Problem(403, "This needs the role uploader.")
    }
    let (file, memory) = try await parse { try Self.file(in: $0, hasPaths: hasPaths, options) }
    let work = LabelImport(file.rows, at: site)
    return Self.lines(leaving: memory) { send in
      let (progress, reporter) = AsyncStream.makeStream(of: JSONObject.self)
      // A client that leaves must not leave half of an import.
      let running = Task {
        defer { reporter.finish() }
        return try await work.run(isPreview: isPreview) { stage, done, total in
          reporter.yield([
            "type": "progress", "stage": .string(stage.rawValue), "done": JSONValue(done),
            "total": JSONValue(total),
          ])
        }
      }
      defer { if isPreview { running.cancel() } }
      for await line in progress { try await send([line]) }
      let report: LabelImport.Report
      do { report = try await running.value } catch {
        return try await send([Self.json(problem: error)])
      }
      try await send(zip(file.rows, report.results).lazy.map(Self.json))
      var summary = report.results.summary(of: file.rows)
      summary["refused"] = .bool(report.hasFailed)
      summary["complete"] = .bool(report.isComplete)
      summary["remarks"] = JSONValue(file.remarks)
      summary["command_id"] = .string(isPreview || report.hasFailed ? "" : "\(site.command)")
      try await send([summary])
    }
  }

  /// Answers with the ids of the cases that a table names, and with the rows that name none.
  func cohort() async throws -> HTTPResponse {
    let options = try options(in: context.parameters(Self.reading))
    let (table, memory) = try await parse { try CaseTable($0, options) }
    defer { memory.leave() }
    let cohort: Cohort
    do { cohort = try await Cohort(table, at: context.site) } catch let error as TableError {
      throw Problem(error)
    }
    return HTTPResponse(json: [
      "rows": JSONValue(table.rows.count), "cases": JSONValue(cohort.ids.map(\.hex)),
      "remarks": JSONValue(table.remarks),
      "unmatched": .list(
        cohort.unmatched.map { ["line": JSONValue($0.line), "detail": .string($0.rule)] }),
    ])
  }

  private func options(in parameters: Parameters) throws(Problem) -> InputTable.Options {
    var options = InputTable.Options(
      encoding: try parameters.text("encoding"), sheet: try parameters.text("sheet"))
    options.maximumCells = Self.maximumCells
    return options
  }

  /// Parses the body. The result's memory stays reserved until the caller leaves the pass.
  private func parse<Value: Sendable>(_ read: @escaping @Sendable ([UInt8]) throws -> Value)
    async throws -> (Value, AdmissionPass)
  {
    let bytes = try await context.bodyBytes(maximum: Self.maximumBodyBytes, growth: 1)
    // A workbook is compressed.
    let growth = bytes.starts(with: "PK".utf8) ? 4096 : 128
    let memory = try await context.web.files.enter(
      sizeBytes: min(growth * bytes.count, 128 << 20), for: context.site.person)
    do { return (try await compute { try read(bytes) }, memory) } catch {
      memory.leave()
      throw (error as? TableError).map(Problem.init) ?? error
    }
  }

  /// Parses a file of labels.
  ///
  /// - Parameter hasPaths: whether a line of JSON comes first, which has the SHA-256 of each path
  ///   in the table, or null to leave its rows out.
  private static func file(in body: [UInt8], hasPaths: Bool, _ options: InputTable.Options) throws
    -> LabelFile
  {
    let line = hasPaths ? body.prefix { $0 != 10 } : []
    guard let paths = hasPaths ? JSONObject(parsing: Array(line)) : [:] else {
      throw Problem(400, "With 'paths', a JSON object in one line must come before the file.")
    }
    var digests: [String: [UInt8]?] = [:]
    for member in paths.members {
      guard case .string(let digits) = member.value else {
        guard member.value == .null else { throw Problem(400, "A path needs a SHA-256, or null.") }
        digests.updateValue(nil, forKey: member.key)
        continue
      }
      digests[member.key] = try JSONFields.id(digits, "paths", 32)
    }
    let bytes = hasPaths ? Array(body.dropFirst(line.count + 1)) : body
    var file = try LabelFile(bytes, named: "", options)
    file.rows = file.rows.compactMap { written in
      var row = written
      if row.takesLabels, row.labels.isEmpty, row.skipped.isEmpty {
        row.skipped = "the row has no label"
      }
      guard case .path(let path) = row.target, let known = digests[path] else { return row }
      row.found = known.map { FoundFiles([FoundFiles.File(digest: $0)]) }
      return known == nil ? nil : row
    }
    return file
  }

  private typealias Send = (any Sequence<JSONObject>) async throws -> Void

  private static func lines(
    leaving memory: AdmissionPass, _ produce: @escaping @Sendable (Send) async throws -> Void
  ) -> HTTPResponse {
    HTTPResponse(
      type: "application/x-ndjson",
      .stream(sizeBytes: nil) { write in
        defer { memory.leave() }
        try await produce { lines in
          var bytes: [UInt8] = []
          for line in lines {
            bytes += (line.line + "\n").utf8
            if bytes.count >= 64 << 10 { try await write(exchange(&bytes, with: [])) }
          }
          if !bytes.isEmpty { try await write(bytes) }
        }
      })
  }

  private static func json(_ row: LabelAssignment) -> JSONObject {
    [
      "kind": .string(row.target.kind), "target": .string(row.target.text),
      "level": .string(row.level == .unspecified ? "" : row.level.name),
      "labels": .list(row.labels.map(\.json)), "verbatim": .bool(row.isVerbatim),
    ]
  }

  private static func json(_ row: LabelAssignment, _ result: LabelResult) -> JSONObject {
    var line = result.json(of: row)
    line["labels"] = .string(row.preview.shortened(toBytes: 300))
    line["counts"] = .counts(result.counts)
    if let failure = result.failure { line["error"] = .string(failure.message) }
    return line
  }

  /// Returns the last line of an import that has failed.
  private static func json(problem error: any Error) -> JSONObject {
    let interruption = error as? LabelImport.Interruption
    var line = Problem(interruption?.cause ?? error).json
    line["type"] = "problem"
    let advice = interruption?.advice ?? "nothing was changed"
    line["advice"] = .string("\(advice.prefix(1).uppercased())\(advice.dropFirst()).")
    return line
  }
}

extension Problem {
  fileprivate init(_ error: TableError) {
    self.init(400, "Line \(error.line): \(error.rule).", advice: "Correct the file.")
  }
}
