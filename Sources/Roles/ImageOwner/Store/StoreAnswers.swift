import Base
import Enrollment
import ImagePipeline
import Messages
import RPC

/// Sends the answers of a `Store` stream from any task.
final class StoreAnswers: Sendable {
  private struct Archive {
    var unansweredFiles = 0
    var answer: StoreReply?
  }

  private let call: StoreStream.Call
  private let turn = AdmissionGate(name: "answers", places: 1, bytes: 1, queueLimit: 256)
  private let archives = Locked<[UInt32: Archive]>([:])

  init(_ call: StoreStream.Call) { self.call = call }

  /// Holds back the answer for an archive until one more of its files is answered.
  func expectFile(in archive: UInt32) {
    archives.withLock { $0[archive, default: Archive()].unansweredFiles += 1 }
  }

  func send(_ replies: [StoreReply]) async throws {
    let pass = try await turn.enter()
    defer { pass.leave() }
    // All replies share one entry of the audit.
    let notes = replies.compactMap { reply -> String? in
      if let failure = reply.failure { return "refused: \(failure.reasonName)" }
      if !reply.dropped.isEmpty { return "dropped: \(reply.dropped)" }
      return reply.existed
        ? "was stored already" : reply.removedIDs.isEmpty ? nil : "removes other files"
    }
    call.context.audit(
      files: replies.flatMap { [$0.fileID] + $0.removedIDs }.filter { !$0.isEmpty },
      detail: Set(notes).sorted().joined(separator: "; "))
    for reply in replies.flatMap(due) { try await call.send(reply) }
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
    let isDropped = [.ownAnswer, .instanceRejected, .instanceErased].contains(refusal.reason)
    return reply {
      if isDropped { $0.dropped = refusal.message } else { $0.failure = ItemFailure(error) }
    }
  }
}

extension StoreReply {
  /// Sets the ids of the file and its place, and whether the draft withholds its patient.
  mutating func identify(_ file: FileID, in lineage: Lineage, _ draft: Draft) {
    withheld = draft.isWithheld(lineage.study)
    fileID = file.bytes
    seriesID = lineage.series.bytes
    studyID = lineage.study.bytes
    patientID = lineage.patient.bytes
  }
}
