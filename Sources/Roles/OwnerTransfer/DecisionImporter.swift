import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Imports the decisions of the review. The commit rules bring them into the checks of pixels.
struct DecisionImporter: AttachmentImporter {
  var action: RowAction { .review }

  func takes(_ item: Carried) -> Bool {
    if case .decision? = item.value { true } else { false }
  }

  func take(_ item: Carried, of files: [FileCopy], in draft: Draft) async throws {
    guard case .decision(let carried)? = item.value,
      files.count == ([.file, .series].contains(carried.scope) ? 1 : 0)
    else { throw RPCError(.invalidArgument, "only a decision about pictures needs one file") }
    var new = ReviewDecision(
      scope: carried.scope, verdict: carried.verdict, added: carried.added, cleared: carried.cleared
    )
    let series = files.first?.object.lineage.series
    var tokens: [[UInt8]] = []
    let name: RowName
    switch (carried.scope, series, carried.device) {
    case (.file, let series?, _):
      new.subject = files[0].file.fileID
      name = .decision(about: files[0].file, in: series)
      tokens = [RowName.decision(series.bytes).id]
    case (.series, let series?, _):
      new.subject = series.bytes
      if new.isRelease {
        try await draft.load([series.bytes], .everything)
        let copies = draft.found.objects(of: .series(series)).flatMap(draft.found.files(of:))
        new.seenUntilMilliseconds = copies.map(\.storedAt.milliseconds).max() ?? 0
      }
      name = .decision(new.subject)
    case (.device, _, let device?):
      new.subject = draft.naming.deviceID(device)
      new.title = device.title
      new.device = device
      name = .decision(new.subject)
    case (.diagnosis, _, _) where !carried.diagnosis.isEmpty:
      new.subject = draft.naming.token(ofDiagnosis: carried.diagnosis)
      new.title = new.isRelease ? carried.diagnosis : ""
      name = .decision(new.subject)
    default: throw RPCError(.invalidArgument, "a decision needs a scope and its subject")
    }
    try await draft.load(row: name)
    let joined = draft[name].value(ReviewDecision.self)?.taking(new) ?? new
    guard max(joined.added.count, joined.cleared.count) <= ReviewDecision.maximumBoxes else {
      throw RPCError(
        .invalidArgument, "a decision has at most \(ReviewDecision.maximumBoxes) boxes")
    }
    draft[name].set(joined, parent: series.map(Subject.series), tokens: tokens)
  }
}

extension ReviewDecision {
  /// Returns this site's decision together with an imported one. What people have decided here
  /// only becomes stricter.
  fileprivate func taking(_ imported: ReviewDecision) -> ReviewDecision {
    // The copies of an instance share a row, which names the copy that was released.
    let isForOtherCopy = subject != imported.subject && imported != imported.forOtherCopy
    guard isForOtherCopy else { return protecting(like: imported) }
    return self == forOtherCopy ? imported.protecting(like: self) : protecting(like: imported)
  }
}
