import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Imports the doubts about studies, and ends those that an import itself has raised.
struct DoubtImporter: AttachmentImporter {
  var action: RowAction { .identify }

  func takes(_ item: Carried) -> Bool {
    if case .doubt? = item.value { true } else { false }
  }

  func take(_ item: Carried, of files: [FileCopy], in draft: Draft) async throws {
    guard case .doubt(let carried)? = item.value, let stated = carried.doubt, files.count == 1
    else { throw RPCError(.invalidArgument, "a doubt needs a reason and one file") }
    try await draft.load(digests: [stated.otherStudy, stated.otherPatient])
    let own = files[0].object.lineage
    let study = draft.copy(withDigest: stated.otherStudy)?.object.lineage.study
    let patient = draft.copy(withDigest: stated.otherPatient)?.object.lineage.patient
    // A doubt that names the study's own patient would end at once.
    let doubt = StudyDoubt(
      reason: stated.reason, otherStudy: study?.bytes ?? [],
      otherPatient: patient == own.patient ? [] : patient?.bytes ?? [])
    try await draft.editDoubts(of: own.study) { doubts in
      guard carried.isDecided else { return doubts.raise(doubt) }
      guard !doubts.open.contains(doubt), !doubts.decided.contains(doubt) else { return }
      doubts.decided = (doubts.decided + [doubt]).suffix(StudyDoubts.maximumCount)
    }
  }

  /// Answers `FinishImport`.
  static func finish(_ request: FinishedImport, at owner: Owner, _ context: CallContext)
    async throws -> ChangeReply
  {
    guard request.fileDigests.count <= RowLimits.targets else {
      throw RPCError(.invalidArgument, "a call takes at most \(RowLimits.targets) files")
    }
    let committer = Committer(.identify, id: CommandID(request.command), at: owner, context)
    return try await committer.run { draft in
      try await draft.load(digests: request.fileDigests)
      let copies = request.fileDigests.compactMap { draft.copy(withDigest: $0) }
      for study in Set(copies.map(\.object.lineage.study)).sorted() {
        try await draft.editDoubts(of: study) { doubts in
          doubts.open.removeAll { $0.reason == .unfinishedImport }
        }
      }
      return request.fileDigests.map { _ in TargetOutcome() }
    }
  }
}
