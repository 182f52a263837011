import ArchiveReader
import ArgumentParser
import Base
import Installation
import KeyControl
import RPC
import Terminal

/// The sources and the key of `restore` and `check`.
struct ArchiveOptions: ParsableArguments, Sendable {
  static let help = """
    A slave is its folder or a copy of it, the URL of its bucket, or its configuration file. The \
    slaves may be running; nothing is changed there. No daemon and no certificate is needed. \
    After an interruption, run the same command again: it continues.
    """

  static let resultHelp = """
    JSON: a line {"type":"problem"} for each fault with problem, and if known source, file, \
    offset, size_bytes, or site, patient, patient_id, series_id, lost_files, lost_file_ids; lines \
    {"type":"remark"} with remark, and for damage in unused bytes source, file, offset, \
    size_bytes; then one {"type":"summary"} with files, lost_files, unread_files, \
    problems, read_bytes, ends_at_milliseconds.
    Exit codes: 0 all is well; 1 something is lost, damaged or unproven; 65 the key is mistyped, \
    or the archive has a later format; 66 there is no archive; 69 a source cannot be read now, or \
    its daemon runs; 74 an output exists or cannot be written; 77 the key belongs to another \
    archive; 78 a configuration is wrong.
    """

  @Argument(
    help: ArgumentHelp("Folders, buckets or configurations of the slaves.", valueName: "slave"))
  var slaves: [String]
  @Option(
    help: ArgumentHelp(
      "The recovery sheet, or - to type its lines. Repeat it for a split key.", valueName: "file"))
  var key: [String]

  func validate() throws {
    guard !key.isEmpty else { throw ValidationError("name the recovery sheet with --key") }
  }

  func sources(_ buckets: StoreOptions) throws -> [SlaveSource] {
    try buckets.stores(slaves.filter { $0.contains("://") }).map(SlaveSource.init(store:))
      + slaves.filter { !$0.contains("://") }.flatMap(SlaveSource.find)
  }

  func recoveryKey(_ output: Output) throws -> RecoveryKey {
    var sheets: [(name: String, text: [UInt8])] = []
    defer { for place in sheets.indices { zero(&sheets[place].text) } }
    for path in key {
      sheets.append(
        path == "-"
          ? ("standard input", Self.typedSheet(output))
          : (path, try Self.sheet(at: path)))
    }
    do { return try RecoveryKey(sheets: sheets) } catch {
      throw CommandFailure(
        .badInput, "\(error)",
        advice: "give each sheet with --key; a line looks like '1: 3F2A 9C41 0B7E 55D0'")
    }
  }

  private static let sheetBytes = TypedSheet.maximumBytes

  private static func sheet(at path: String) throws -> [UInt8] {
    do throws(DiskError) { return try Runtime.disk.read(path, maximumBytes: sheetBytes) } catch {
      guard error == DiskError.tooLarge(path: path, maximumBytes: sheetBytes) else { throw error }
      throw CommandFailure(
        .badInput, "\(path) is too large for a recovery sheet",
        advice: "type the sheet's six lines into a text file")
    }
  }

  /// Reads a sheet from standard input. If a person has typed it on the server that still has the
  /// sheet's file, deletes that file.
  private static func typedSheet(_ output: Output) -> [UInt8] {
    if TypedSheet.hasTerminal { output.remark(TypedSheet.prompt) }
    let typed = TypedSheet.read()
    if let server = try? KeyControlConfiguration(path: FirstServer.keyControlPath),
      (try? server.deleteSheet(provenBy: typed)) != nil
    {
      output.remark("your copy of the sheet is correct; \(server.sheetPath) is deleted")
    }
    return typed.text.withBytes { Array($0) }
  }

  /// Runs `body`, and converts the errors of the daemons' modules to failures with exit codes.
  static func reporting(_ body: () async throws -> ExitStatus) async throws -> ExitStatus {
    do { return try await body() } catch let error as RPCError where error.reason == .inUse {
      throw CommandFailure(.unavailable, error.message)
    } catch let error as any ExitStatusConvertible where !(error is DiskError) {
      throw CommandFailure(error.exitStatus, "\(error)")
    }
  }
}

extension SlaveSource {
  init(store: Store) {
    switch store {
    case .folder(let path): self.init(folder: path)
    case .bucket(let settings): self.init(settings)
    }
  }
}

extension Archive {
  /// Deletes the work folder, prints the summary, and returns the exit code.
  func finish(saying results: [String]) throws -> ExitStatus {
    try close()
    let output = findings.output
    output.emit([
      "type": "summary", "files": JSONValue(findings.files),
      "lost_files": JSONValue(findings.lostFiles), "unread_files": JSONValue(findings.unreadFiles),
      "problems": JSONValue(findings.problems), "read_bytes": JSONValue(readBytes),
      "ends_at_milliseconds": JSONValue(endsAt?.milliseconds ?? 0),
    ])
    if let end = endsAt?.milliseconds {
      output.print(
        "cluster '\(keyStore.cluster)', last change at \(Units.time(milliseconds: end))"
      )
    }
    for line in results { output.print(printable(line)) }
    if findings.problems == 0 { return .success }
    var lost = findings.lostFiles > 0 ? ", \(Units.count(findings.lostFiles, "file")) lost" : ""
    if findings.unreadFiles > 0 {
      lost += ", \(Units.count(findings.unreadFiles, "file")) cannot be read now"
    }
    output.print(
      output.styled(
        "\(Units.count(findings.problems, "problem"))\(lost); see above, and the runbook restore",
        .red))
    return findings.unreadSources.isEmpty ? .someFailed : .unavailable
  }
}
