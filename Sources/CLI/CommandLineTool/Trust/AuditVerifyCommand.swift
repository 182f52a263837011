import ArgumentParser
import Audit
import Base
import ClusterClient
import Messages
import RPC
import Terminal

struct AuditVerifyCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "verify",
    abstract: "Check that no audit journal was changed, and name each gap.",
    discussion: """
      It checks each daemon's journal and the sealed copy on the slaves, and remembers the end \
      of each journal. A gap fails the check until you accept it.

      EXAMPLE
        sfmedir admin audit verify
        sfmedir admin audit verify --folder /var/lib/sfmedir/mu/audit

      JSON: a line {"type":"finding"} for each change with node, file, entry, offset, problem; a \
      line {"type":"journal"} for each journal with node, entries, since_milliseconds, \
      tip_sequence, tip_hash, intact; a line {"type":"gap"} for each gap with node, after_entry, \
      last_entry (0 if unknown), since_milliseconds, problem, accepted; a line {"type":"kept"} \
      for each journal on the slaves with node, kept_entries, until_milliseconds; a line \
      {"type":"problem"} with error, advice, code for each journal that could not be checked.

      Exit codes: 0 all are intact; 1 some are not, have a new gap, or were not checked.
      """)

  @OptionGroup var connection: ConnectionOptions

  @Option(help: ArgumentHelp("Check this journal without a cluster.", valueName: "dir"))
  var folder: String?

  @Flag(help: "Accept the present gaps. Later runs name them, but do not fail.")
  var acceptGaps = false

  func validate() throws {
    if acceptGaps, folder != nil { throw ValidationError("--accept-gaps needs a cluster") }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    if let folder {
      var verifier = ChainVerifier()
      let files = AuditFolder(folder)
      do {
        try files.checkFormat()
        for number in try files.numbers() { verifier.add(try files.read(number)) }
      } catch { throw CommandFailure(.inputOutput, "\(error)") }
      return Self.report(verifier, of: folder, to: output) ? .success : .someFailed
    }
    let cluster = try await connection.connect(output)
    try cluster.require(.auditor)
    await AuditCommand.remarkOnGaps(cluster, output)
    var (daemons, failures) = await cluster.auditedDaemons(timeout: connection.timeouts.small)
    // The slaves come first, so that each daemon has all that they list.
    let kept = await KeptAudit(cluster, connection)
    var copies = kept.daemons
    if cluster.person.site != Identity.mainSite {
      daemons.removeAll { !$0.role.servesOneSite }
      copies.removeAll { !$0.node.role.servesOneSite }
      output.remark("auditors of the site 'main' verify the journals that cover all sites")
    }
    if let failure = kept.failure {
      failures.append(failure)
    } else if kept.daemons.isEmpty {
      output.remark(
        "the slaves keep no audit yet; it reaches them some seconds after 'sfmedir admin upgrade'")
    }
    try Runtime.disk.createDirectories(cluster.auditTipsFolder)
    var areIntact = true
    var unseen = Set(copies.compactMap { $0.spans.last?.end }.map(ChainTip.init))
    var silent: [AuditedDaemon] = []
    let knowsAll = failures.isEmpty
    for daemon in daemons {
      do {
        if try await !verify(daemon, seeking: &unseen, cluster, output) { areIntact = false }
      } catch {
        silent.append(daemon)
        failures.append(CommandFailure(error, during: "verifying the audit of \(daemon.name)"))
      }
    }
    let gaps = AuditGaps(
      kept: kept, acceptedPath: "\(cluster.auditTipsFolder)/accepted-gaps", acceptsAll: acceptGaps,
      output: output)
    let result = try await gaps.verify(copies) { node, end in
      knowsAll && unseen.contains(ChainTip(end))
        && !silent.contains { $0.role == node.role && $0.node ?? node.node == node.node }
    }
    failures += result.failures
    AuditCommand.report(failures, to: output)
    return areIntact && result.isWhole && failures.isEmpty ? .success : .someFailed
  }

  /// Verifies a daemon's own journal, and removes the entries that it has from `unseen`.
  private func verify(
    _ daemon: AuditedDaemon, seeking unseen: inout Set<ChainTip>, _ cluster: ClusterConnection,
    _ output: Output
  ) async throws -> Bool {
    let name = "\(daemon.role).\(daemon.node ?? "\(daemon.address)")".utf8
      .map { $0 == UInt8(ascii: "/") ? UInt8(ascii: ".") : $0 }
    let path = "\(cluster.auditTipsFolder)/\(printable(String(decoding: name, as: UTF8.self)))"
    var verifier = ChainVerifier(remembered: try Self.tip(at: path), seeking: unseen)
    let call = try await AuditCommand.open(
      AuditJournalMethods.copyAudit, Empty(), at: daemon, cluster, connection)
    defer { call.cancel() }
    while let header = try await call.receiveMessage() {
      let bytes = try await call.receiveBulk(
        count: header.sizeBytes, maximum: AuditSegment.maximumBytes)
      verifier.add(AuditSegment(number: header.number, bytes: bytes))
    }
    unseen = verifier.unseen
    // After a finding the old tip stays, because it is the evidence.
    guard Self.report(verifier, of: daemon.name, to: output) else {
      if Runtime.disk.exists(path) {
        output.print("if \(daemon.name) has got a new disk, delete \(path)")
      }
      return false
    }
    try Runtime.disk.write(
      Array("\(verifier.tip.sequence) \(verifier.tip.hash.hex)\n".utf8), to: path)
    return true
  }

  private static func tip(at path: String) throws -> ChainTip? {
    guard try Runtime.disk.contains(path) else { return nil }
    let words = try Runtime.disk.read(path, maximumBytes: 100).split { $0 <= 0x20 }
    guard words.count == 2, let sequence = UInt64(String(decoding: words[0], as: UTF8.self)),
      let hash = [UInt8](hex: words[1])
    else { throw CommandFailure(.badInput, "\(path) is damaged", advice: "restore or delete it") }
    return ChainTip(sequence: sequence, hash: hash)
  }

  /// Prints the findings of a verification, and returns whether the journal is intact.
  private static func report(
    _ verifier: ChainVerifier, of node: String, to output: Output
  ) -> Bool {
    let findings = verifier.findings
    for finding in findings {
      output.emit([
        "type": "finding", "node": .string(node), "file": .string(finding.file),
        "entry": JSONValue(finding.entry), "offset": JSONValue(finding.offset),
        "problem": .string(finding.problem.rawValue),
      ])
      output.print(
        "\(node): \(finding.file), entry \(finding.entry), offset \(finding.offset): "
          + finding.problem.rawValue)
    }
    output.emit([
      "type": "journal", "node": .string(node), "entries": JSONValue(verifier.entries),
      "since_milliseconds": JSONValue(verifier.since?.milliseconds ?? 0),
      "tip_sequence": JSONValue(verifier.tip.sequence),
      "tip_hash": .string(verifier.tip.hash.hex), "intact": JSONValue(findings.isEmpty),
    ])
    output.print(
      "\(node): \(findings.isEmpty ? "intact" : output.styled("CHANGED", .red)), "
        + "\(Units.count(verifier.entries, "entry", "entries")) since "
        + Units.time(milliseconds: verifier.since?.milliseconds ?? 0))
    return findings.isEmpty
  }
}
