import Base
import Cases
import ClusterClient
import Messages
import SiteMessages
import Terminal

struct UploadReport {
  private(set) var stored = 0
  private(set) var alreadyStored = 0
  private(set) var duplicates = 0
  /// Files in folders that contain no picture.
  private(set) var notImages = 0
  private(set) var failures: [(path: String, failure: CommandFailure)] = []
  private(set) var notTried = 0
  /// Files that the owner has left out on purpose. They count as skipped.
  private(set) var dropped = 0
  private var drops = DropCounts()
  /// Whether an erasure, a removal or a correction has kept a file out.
  private(set) var hasOverruled = false
  /// Files that were stored with damage.
  private var damaged = 0
  /// The pictures among `notImages` that lie beside a DICOMDIR.
  private var copies = 0
  /// Remarks on stored pictures, one sentence each.
  private(set) var remarks: [String] = []
  private(set) var bytes: UInt64 = 0
  private(set) var sealedBytes: UInt64 = 0
  private(set) var shadowBytes: UInt64 = 0
  private let unreadable: [DiskError]
  private let skipped: [SkippedFile]
  private let fileCount: Int
  /// The numbers of patients, studies, series and files that are stored, including earlier uploads
  /// of these files.
  private let counts: SubjectCounts
  private let seconds: Double

  init(
    outcomes: [UploadOutcome], unreadable: [DiskError], skipped: [SkippedFile] = [],
    seconds: Double
  ) {
    self.unreadable = unreadable
    self.skipped = skipped
    self.seconds = seconds
    fileCount = outcomes.count + unreadable.count
    failures = unreadable.map { ($0.path, CommandFailure($0)) }
    counts = SubjectCounts(of: outcomes.compactMap(\.stored).flatMap(\.subjectIDs))
    var notes: [(path: String, text: String)] = []
    var onPictures: [(path: String, text: String)] = []
    for outcome in outcomes {
      if case .stored(let reply) = outcome.result, let note = Self.note(on: reply) {
        // Damaged files come first, because they fail the upload.
        notes.insert(
          (outcome.item.path, "\(outcome.item.path): \(note)"),
          at: reply.damageNote == nil ? notes.count : damaged)
        if reply.damageNote != nil { damaged += 1 }
      }
      switch outcome.result {
      case .stored(let reply) where !reply.verdict.isKept:
        dropped += 1
        drops.add(reply)
        hasOverruled = hasOverruled || reply.isOverruled
      // The file was stored by an earlier attempt whose reply was lost, or by someone else in the
      // meantime.
      case .stored(let reply) where reply.existed: alreadyStored += 1
      case .stored(let reply):
        stored += 1
        bytes += outcome.item.sizeBytes
        sealedBytes = sealedBytes.addingClamped(reply.sealedBytes)
        shadowBytes = shadowBytes.addingClamped(reply.shadowBytes)
        onPictures += reply.remarks.compactMap { QueryRemarks.text($0, of: outcome.item.path) }.map
        { (outcome.item.path, $0) }
      case .alreadyStored: alreadyStored += 1
      case .duplicate: duplicates += 1
      case .noPicture(let why):
        notImages += 1
        if why == FolderRule.copyOnMedium { copies += 1 }
      case .failed(let failure): failures.append((outcome.item.path, failure))
      case .notTried: notTried += 1
      }
    }
    // Only the first remarks are printed.
    remarks = Self.counted(notes + onPictures).map(\.text)
  }

  /// One failure for each cause.
  var causes: [CommandFailure] {
    Self.counted(failures.map { ($0.path, $0.failure.message) }).map { index, text in
      var failure = failures[index].failure
      failure.message = text
      return failure
    }
  }

  /// Keeps the first of the texts that differ only in their paths, and counts the others.
  private static func counted(_ items: [(path: String, text: String)]) -> [(
    index: Int, text: String
  )] {
    let groups = Dictionary(grouping: items.indices) {
      printable(items[$0].text).replacing(printable(items[$0].path), with: "")
    }
    return groups.values.sorted { $0[0] < $1[0] }.map {
      let others =
        $0.count == 1 ? "" : " (and \(Units.count($0.count - 1, "more file")); --json names all)"
      return ($0[0], items[$0[0]].text + others)
    }
  }

  /// Whether all pictures are stored intact. Other files do not matter.
  var allStored: Bool { failures.isEmpty && notTried == 0 && damaged == 0 }
  /// Whether no file of the upload is stored, neither now nor from before.
  var storedNothing: Bool { stored + alreadyStored == 0 }

  /// The failure of an upload of a single file, whose exit code is more specific than "some
  /// failed".
  var onlyFailure: CommandFailure? { fileCount == 1 ? failures.first?.failure : nil }

  /// Returns what a person would not expect of a successful upload, such as damage, or nil.
  private static func note(on reply: StoreReply) -> String? {
    var notes: [String] = []
    if !reply.dropped.isEmpty { notes.append("skipped: \(reply.dropped)") }
    if let damage = reply.damageNote {
      notes.append(damage)
    } else if let metadata = reply.metadata, !metadata.noCase.isEmpty {
      notes.append("stored, but searches do not find it: \(metadata.noCase)")
    }
    if !reply.staysAtSite.isEmpty {
      notes.append("it stays in the collection 'default': \(reply.staysAtSite)")
    }
    if !reply.removedIDs.isEmpty {
      notes.append(
        "it replaces or rejects \(Units.count(reply.removedIDs.count, "file")) (ls --removed)")
    }
    return notes.isEmpty ? nil : notes.joined(separator: "; ")
  }

  static func line(of outcome: UploadOutcome) -> JSONObject {
    var line: JSONObject = [
      "type": "file", "path": .string(outcome.item.path), "status": "not_tried",
      "bytes": JSONValue(outcome.item.sizeBytes),
    ]
    switch outcome.result {
    case .stored(let reply) where !reply.verdict.isKept:
      line["status"] = "skipped"
      line["remark"] = .string(reply.dropped)
      if !reply.droppedReason.isEmpty { line["reason"] = .string(reply.droppedReason) }
    case .stored(let reply):
      line["status"] = reply.existed ? "already_stored" : "stored"
      CaseLine.add(ids: reply.subjectIDs, to: &line)
      line["sealed_bytes"] = JSONValue(reply.sealedBytes)
      line["shadow_bytes"] = JSONValue(reply.shadowBytes)
      line["remarks"] = .array(reply.remarks.map { .string($0.key) })
      if let note = Self.note(on: reply) { line["remark"] = .string(note) }
    case .alreadyStored(let reply):
      line["status"] = "already_stored"
      CaseLine.add(ids: reply.subjectIDs, to: &line)
    case .duplicate(let path):
      line["status"] = "duplicate"
      line["duplicate_of"] = .string(path)
    case .noPicture(let why):
      line["status"] = "no_picture"
      line["remark"] = .string(why)
    case .failed(let failure): Self.add(failure, to: &line)
    case .notTried: break
    }
    return line
  }

  private static func add(_ failure: CommandFailure, to line: inout JSONObject) {
    line["status"] = "failed"
    failure.add(to: &line)
  }

  func print(as command: CommandID, to output: Output) {
    for error in unreadable {
      var line: JSONObject = ["type": "file", "path": .string(error.path)]
      Self.add(CommandFailure(error), to: &line)
      output.emit(line)
    }
    for file in skipped {
      output.emit([
        "type": "file", "path": .string(file.path), "status": "skipped",
        "remark": .string(file.reason.rawValue),
      ])
    }
    output.emit(summaryLine(of: command))
    output.fail(items: causes)
    for remark in remarks.prefix(Self.shownRemarks) { output.remark(printable(remark)) }
    if remarks.count > Self.shownRemarks {
      output.remark("\(remarks.count - Self.shownRemarks) more remarks; see --json")
    }
    if copies > 0 {
      output.remark(
        "\(Units.count(copies, "picture")) beside a DICOMDIR left out as copies or icons; "
          + "to store any, name them or their subfolder")
    }
    let folders = skipped.count { $0.reason == .folder }
    if folders > 0 { output.remark("\(Units.count(folders, "subfolder")) skipped") }
    output.print(summary)
    if counts.files > 0 { output.print("stored as \(counts.text)") }
    if drops.has(.instanceReplaced) {
      output.remark("to make a replaced version the present one again, add --bring-back")
    }
    if notTried > 0 {
      output.print("run the command again to upload the rest; stored files are not sent again")
    }
  }

  private static let shownRemarks = 10

  func summaryLine(of command: CommandID) -> JSONObject {
    var line: JSONObject = [
      "type": "summary", "files": JSONValue(fileCount), "stored": JSONValue(stored),
      "already_stored": JSONValue(alreadyStored), "duplicates": JSONValue(duplicates),
      "without_picture": JSONValue(notImages), "skipped": JSONValue(skipped.count + dropped),
      "failed": JSONValue(failures.count), "not_tried": JSONValue(notTried),
      "bytes": JSONValue(bytes),
      "sealed_bytes": JSONValue(sealedBytes), "shadow_bytes": JSONValue(shadowBytes),
      "seconds": JSONValue(seconds), "command_id": .string(command.description),
      "dropped_by_reason": drops.json,
    ]
    counts.add(to: &line)
    return line
  }

  var summary: String {
    var parts = ["\(stored) stored"]
    if damaged > 0 { parts.append("\(damaged) of them damaged") }
    if alreadyStored > 0 { parts.append("\(alreadyStored) already stored") }
    if duplicates > 0 { parts.append("\(duplicates) duplicates") }
    if dropped > 0 { parts.append("\(dropped) skipped" + (drops.isEmpty ? "" : " (\(drops))")) }
    if notImages > 0 { parts.append("\(notImages) without a picture") }
    if !failures.isEmpty { parts.append("\(failures.count) failed") }
    if notTried > 0 { parts.append("\(notTried) not tried") }
    var text = "\(Units.count(fileCount, "file")): \(parts.joined(separator: ", "))"
    let others = skipped.count { $0.reason != .folder }
    if others > 0 { text += "; \(others) skipped (hidden or special files)" }
    if stored > 0 {
      let rate = Units.rate(bytesPerSecond: Double(bytes) / max(seconds, 1e-9))
      text += "; \(Units.bytes(bytes)) in \(Units.duration(seconds: seconds)) (\(rate))"
    }
    return text
  }
}
