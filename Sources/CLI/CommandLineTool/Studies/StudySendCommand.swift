import ArgumentParser
import Base
import ClusterClient
import Messages
import RPC
import SiteClient
import SiteMessages
import Terminal

struct StudySendCommand: ClusterCommand {
  static let configuration = CommandConfiguration(
    commandName: "send",
    abstract: "Send patients, studies, series or files to a PACS.",
    discussion: """
      The gateway reads each instance back from the PACS and compares it with the original. After \
      an interruption, the same command continues. Requires the roles uploader and reader.

      EXAMPLE
        sfmedir admin study send --all --to PACS

      JSON: a line {"type":"file"} for each sent file with file_id, status (same_bytes, \
      same_values, failed), error, advice, code, reason; then one {"type":"summary"} with \
      same_bytes, same_values, proven_earlier, failed, not_tried.
      """)

  @OptionGroup var connection: ConnectionOptions
  @OptionGroup var targets: Targets
  @Flag(help: "Send all DICOM files of your site.") var all = false
  @Option(help: ArgumentHelp("The title of a PACS that the gateway knows.", valueName: "title"))
  var to: String
  @Flag(help: "Also send what an interrupted run has proven.") var restart = false

  func validate() throws {
    guard all == targets.texts.isEmpty, !to.isEmpty else {
      throw ValidationError("give either ids, UIDs, --patient or --all, and a title after --to")
    }
  }

  func execute(_ output: Output) async throws -> ExitStatus {
    let cluster = try await connection.connect(output)
    try cluster.require(.reader)
    let sender = try InstanceSender(cluster, to: to)
    let (ids, sizes, malformed) = try await files(at: cluster.site(.imageOwner))
    var progress = try sender.progress(of: targets.texts.joined(separator: " "), restart: restart)
    var waiting = ids.filter { !progress.proven.contains($0) }[...]
    var tally = Tally(earlier: sizes.count - waiting.count, failures: malformed)
    if tally.earlier > 0 {
      output.remark(
        "continuing after \(Units.count(tally.earlier, "instance")); if the PACS has lost them "
          + "since, use --restart")
    }
    let display = ProgressReporter(output: output)
    display.update {
      $0.filesTotal = waiting.count
      $0.bytesTotal = waiting.reduce(0) { $0 + sizes[$1, default: 0] }
    }
    display.start()
    try await withThrowingTaskGroup(of: (FileID, Result<SendInstanceReply, any Error>).self) {
      group in
      var running: [FileID] = []
      while true {
        while !tally.givesUp, let id = waiting.first,
          InstanceSender.allowsAtOnce((running + [id]).compactMap { sizes[$0] })
        {
          running.append(waiting.removeFirst())
          group.addTask { [size = sizes[id, default: 0]] in
            do { return (id, .success(try await sender.send(id, sizeBytes: size))) } catch {
              return (id, .failure(error))
            }
          }
        }
        guard let (id, result) = try await group.next(), !Task.isCancelled else { break }
        running.removeAll { $0 == id }
        if case .success = result { try progress.add(id) }
        let line = tally.add(id, result)
        output.emit(line)
        display.update {
          $0.filesDone += 1
          $0.filesFailed = tally.failures.count
          $0.bytesDone += sizes[id, default: 0]
        }
      }
    }
    await display.finish()
    try Task.checkCancellation()
    // A later run must not trust these proofs: the PACS may have lost the instances again.
    if tally.outagesInARow == 0, waiting.isEmpty { try progress.remove() }
    return tally.report(notTried: waiting.count, output)
  }

  /// The ids of the selected DICOM files in the order of their listing, their sizes, and a failure
  /// for each file whose id is malformed.
  private func files(at owner: Site) async throws -> (
    [FileID], [FileID: UInt64], [CommandFailure]
  ) {
    var ids: [FileID] = []
    var malformed: [CommandFailure] = []
    var sizes: [FileID: UInt64] = [:]
    let selected: [Targets.Named?] =
      all ? [nil] : try await targets.resolved(by: IDCompletion(owner, at: .imageOwner))
    for named in selected {
      var isFound = false
      try await owner.listFiles(ListEntriesRequest(target: named?.target)) { page in
        // A file with unreadable metadata may be an instance, so it must count as a failure.
        for file in page where file.metadata?.dicom != nil || !file.problem.isEmpty {
          do {
            let id = try FileID(received: file.fileID)
            let size = min(file.metadata?.fileBytes ?? 0, 1 << 32)
            if sizes.updateValue(size, forKey: id) == nil { ids.append(id) }
          } catch { malformed.append(CommandFailure(error, during: "listing the files")) }
          isFound = true
        }
      }
      guard isFound else {
        throw CommandFailure(
          .notFound, "\(printable(named?.text ?? "this site")) has no DICOM file",
          advice: "'sfmedir ls --uids' shows the studies")
      }
    }
    return (ids, sizes, malformed)
  }

  private struct Tally {
    let earlier: Int
    var sameBytes = 0
    var sameValues = 0
    var failures: [CommandFailure] = []
    var outagesInARow = 0

    /// Whether to stop because the PACS seems down. One unanswered call proves no outage, because a
    /// PACS may abort on a single object.
    var givesUp: Bool { outagesInARow >= 8 }

    mutating func add(_ id: FileID, _ result: Result<SendInstanceReply, any Error>) -> JSONObject {
      var line: JSONObject = ["type": "file", "file_id": .string(id.description)]
      switch result {
      case .success(let reply):
        if reply.sameBytes { sameBytes += 1 } else { sameValues += 1 }
        line["status"] = reply.sameBytes ? "same_bytes" : "same_values"
        outagesInARow = 0
      case .failure(let error):
        let failure = CommandFailure(error, during: "sending \(id)")
        failures.append(failure)
        if failure.isUnanswered, failure.reason != .notEnoughShadows { outagesInARow += 1 }
        line["status"] = "failed"
        failure.add(to: &line)
      }
      return line
    }

    func report(notTried: Int, _ output: Output) -> ExitStatus {
      output.fail(items: failures)
      output.emit([
        "type": "summary", "same_bytes": JSONValue(sameBytes), "same_values": JSONValue(sameValues),
        "proven_earlier": JSONValue(earlier), "failed": JSONValue(failures.count),
        "not_tried": JSONValue(notTried),
      ])
      output.print(
        "\(Units.count(sameBytes + sameValues + earlier, "instance")) identical in the PACS: "
          + "\(sameBytes) byte for byte, \(sameValues) in all values, \(earlier) proven earlier")
      guard notTried > 0 else { return failures.isEmpty ? .success : .someFailed }
      output.remark("\(notTried) not tried; run the command again to continue")
      return .unavailable
    }
  }
}
