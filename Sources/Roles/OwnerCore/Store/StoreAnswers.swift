import Base
import Cases
import Enrollment
import ImagePipeline
import Messages
import RPC
import SiteMessages

/// Sends the answers of a `Store` stream from any task.
final class StoreAnswers: Sendable {
  private struct Archive {
    var unansweredFiles = 0
    var answer: StoreReply?
  }

  private let call: StoreStream.Call
  private let audit: (any AuditTrail)?
  /// Lets one task send at a time. The stream's tasks bound the queue.
  private let turn = AdmissionGate(name: "answers", places: 1, bytes: 1, queueLimit: .max)
  private let archives = Locked<[UInt32: Archive]>([:])
  /// The answers that wait for their turn, as they were passed to ``send(_:)``.
  private let waiting = Locked<[[StoreReply]]>([])
  /// The collection of each new file that has no answer yet.
  private let collections = Locked<[[UInt8]: String]>([:])

  init(_ call: StoreStream.Call, audit: (any AuditTrail)?) {
    self.call = call
    self.audit = audit
  }

  /// Holds back the answer for an archive until one more of its files is answered.
  func expectFile(in archive: UInt32) {
    archives.withLock { $0[archive, default: Archive()].unansweredFiles += 1 }
  }

  /// Notes the collection of files that were just stored, for the audit.
  func note(_ files: [FileID], in collection: String) {
    collections.withLock { for file in files { $0[file.bytes] = collection } }
  }

  /// Sends the answers after their entry in the audit is flushed. Answers that come up meanwhile
  /// share the next entry, if it says the same about them.
  func send(_ replies: [StoreReply]) async throws {
    waiting.withLock { $0.append(replies) }
    // The files of a cancelled call need their entry too.
    let pass = try? await turn.enter()
    defer { pass?.leave() }
    var entries: [(detail: String, replies: [StoreReply])] = []
    for replies in waiting.withLock({ exchange(&$0, with: []) }) {
      let detail = detail(of: replies)
      if entries.last?.detail != detail { entries.append((detail, [])) }
      entries[entries.count - 1].replies += replies
    }
    var failure: (any Error)? = pass == nil ? CancellationError() : nil
    for (detail, replies) in entries {
      await addToAudit(replies, detail: detail)
      for var reply in replies.flatMap(due) where failure == nil {
        // Clients take an id for the sign of a stored file.
        if reply.obstacle != nil { reply.fileID = [] }
        do { try await call.send(reply) } catch { failure = error }
      }
    }
    if let failure { throw failure }
  }

  private func detail(of replies: [StoreReply]) -> String {
    let stored = collections.withLock { collections in
      replies.filter { !$0.existed }.compactMap { collections.removeValue(forKey: $0.fileID) }
    }
    let notes = replies.filter { $0.obstacle == nil }.compactMap { reply -> String? in
      if !reply.dropped.isEmpty { return "skipped: \(reply.dropped)" }
      return reply.existed
        ? "was stored already" : reply.removedIDs.isEmpty ? nil : "removes other files"
    }
    return Set(stored.map { "in \($0)" } + notes).sorted().joined(separator: "; ")
  }

  private func addToAudit(_ replies: [StoreReply], detail: String) async {
    let kept = replies.filter { $0.obstacle == nil }
    call.context.audit(
      files: (kept.map(\.fileID) + replies.flatMap(\.removedIDs)).filter { !$0.isEmpty },
      detail: detail)
    await record(replies.filter { $0.obstacle != nil })
  }

  /// Gives the files that were not kept entries of their own, so that none appears as stored.
  private func record(_ replies: [StoreReply]) async {
    let context = call.context
    let groups = Dictionary(grouping: replies) {
      [$0.failure == nil ? "dropped" : "refused", $0.obstacle ?? ""]
    }
    for (names, group) in groups {
      let count = SubjectLevel.file.text(count: group.count)
      var event = AuditEvent(
        action: "\(names[0]) files", person: (context.person ?? context.caller)?.uri ?? "",
        files: group.map(\.fileID).filter { !$0.isEmpty },
        detail: ["\(count): \(names[1])", context.purpose].compactMap { $0 }.joined(separator: "; ")
      )
      event.outcome = group[0].failure?.error.code ?? .failedPrecondition
      // The audit reports and counts the entries that it cannot write.
      try? await audit?.record(event)
    }
  }

  private func due(with reply: StoreReply) -> [StoreReply] {
    archives.withLock { archives in
      guard var archive = archives[reply.index] else { return [reply] }
      let inner = reply.innerPath.isEmpty ? [] : [reply]
      if inner.isEmpty { archive.answer = reply } else { archive.unansweredFiles -= 1 }
      archives[reply.index] = archive.unansweredFiles > 0 ? archive : nil
      guard archive.unansweredFiles == 0, let answer = archive.answer else { return inner }
      return inner + [answer]
    }
  }
}

/// The place of a file in a `Store` stream.
struct FileSlot: Sendable {
  let index: UInt32
  let header: StoreHeader
  /// The path of the file inside its archive, or empty if it is in no archive.
  var innerPath = ""

  var name: String { innerPath.isEmpty ? header.fileName : innerPath }

  func reply(_ fill: (inout StoreReply) -> Void) -> StoreReply {
    var reply = StoreReply(index: index, innerPath: innerPath)
    fill(&reply)
    return reply
  }

  /// Returns the answer for a refused file. Some refusals are reported as a successful drop,
  /// because a PACS would keep such a file in its queue for ever.
  func reply(_ error: any Error) -> StoreReply {
    let refusal = RPCError(answering: error)
    let isDropped = refusal.reason.map(Reason.ofDrops.contains) == true
    let failure = ItemFailure(error)
    guard isDropped else { return reply { $0.failure = failure } }
    return reply {
      $0.dropped = refusal.message
      $0.droppedReason = failure.reasonName
    }
  }
}

extension Arrival {
  /// Returns the answer for a refused or dropped file, with its id for the audit.
  func reply(_ error: any Error) -> StoreReply {
    var reply = slot.reply(error)
    reply.fileID = file.id.bytes
    return reply
  }
}

extension StoreReply {
  /// The name of the reason or the status for which the file was refused or dropped, or nil.
  fileprivate var obstacle: String? {
    guard let failure else { return droppedReason.isEmpty ? nil : droppedReason }
    return failure.reasonName.isEmpty ? "\(failure.error.code)" : failure.reasonName
  }

  /// Sets the ids of the file and its place, and whether the draft withholds its patient.
  package mutating func identify(_ file: FileID, in lineage: Lineage, _ draft: Draft) {
    withheld = draft.isWithheld(lineage.study)
    fileID = file.bytes
    seriesID = lineage.series.bytes
    studyID = lineage.study.bytes
    patientID = lineage.patient.bytes
  }
}
