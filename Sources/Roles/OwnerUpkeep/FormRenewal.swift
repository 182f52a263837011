import Base
import Dicom
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

extension Backfill {
  /// The job that writes objects with an outdated pseudonymised form anew, and shares them again
  /// (docs/formats/pseudonym.md#forms-of-the-first-release).
  static let forms = Backfill(
    name: "forms", level: .series, mark: FormsRenewed.mark,
    fill: { series, draft in
      guard draft.found.objects(of: series).allSatisfy({ $0.view?.hasOutdatedForm == false }) else {
        throw RPCError(.aborted, "an object does not open, or has an outdated pseudonymised form")
      }
      let name = FormsRenewed.rowType.name(for: series.bytes)
      try await draft.load(row: name)
      draft[name].set(
        FormsRenewed(rules: Pseudonymiser.rules), parent: series, tokens: [FormsRenewed.mark])
    },
    prepare: { series, owner in try await FormRenewal(owner: owner).renew(series) })
}

private struct FormRenewal {
  let owner: Owner

  func renew(_ subjects: [Subject]) async throws {
    let draft = try Draft(at: owner, .background())
    try await draft.load(subjects.map(\.bytes), .objects)
    for case .series(let series) in subjects {
      let objects = draft.found.objects(of: .series(series))
      for object in objects where object.view?.hasOutdatedForm == true {
        try await owner.yieldToUploads()
        try await renew(object.id)
      }
      // A daemon may have ended after the last object, so this does not depend on the loop.
      guard !objects.isEmpty, !draft[.series(series)].facts.collection.isEmpty else { continue }
      try await Sharing.align([series], by: Committer(.derive, at: owner, .background()))
    }
  }

  /// Withdraws an object, and replaces it. The new one keeps the collection of the old one, and
  /// has the originals if the present rules keep them at the site.
  private func renew(_ id: ObjectID) async throws {
    let committer = Committer(.derive, at: owner, .background())
    try await committer.attempting { draft in
      try await draft.load([id.bytes], .objects)
      guard let row = draft.found.object(id)?.row, !draft[row].facts.collection.isEmpty else {
        return
      }
      draft[row].facts.collection = ""
      try await committer.commit(draft)
    }
    let draft = try Draft(at: owner, .background())
    // Another owner may have been faster.
    guard let source = try await RewriteSource.all(named: id.bytes, in: draft).first,
      source.present.facts.collection.isEmpty
    else { return }
    try await ObjectRewrite(owner: owner, sources: [source], renewsForms: true).run()
  }
}
