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
  /// (docs/formats/pseudonym.md#forms-of-the-first-release). It also has the pixels checked again
  /// that an earlier version has taken for subsampled.
  static let forms = Backfill(
    name: "forms", level: .series, mark: FormsRenewed.mark,
    fill: { series, draft in
      guard draft.found.objects(of: series).allSatisfy({ $0.view?.hasOutdatedForm == false }) else {
        throw RPCError(.aborted, "an object does not open, or has an outdated pseudonymised form")
      }
      try await draft.dropCheckOfMisreadColours(in: series)
      let name = FormsRenewed.rowType.name(for: series.bytes)
      try await draft.load(row: name)
      draft[name].set(
        FormsRenewed(rules: Pseudonymiser.rules), parent: series, tokens: [FormsRenewed.mark])
    },
    prepare: { series, owner in try await FormRenewal(owner: owner).renew(series) })
}

extension Draft {
  /// Withdraws the objects of a loaded series that say YBR_FULL_422 without being subsampled, and
  /// deletes the check of their pixels, which may have seen a garbled picture.
  fileprivate func dropCheckOfMisreadColours(in subject: Subject) async throws {
    guard case .series(let series) = subject, needsPixelChecks(series) else { return }
    for object in found.objects(of: subject) where object.mayHaveUncompressedColour {
      guard try await attributes(in: object)?.lacksStatedSubsampling() == true else { continue }
      self[object.row].facts.collection = ""
      try await loadPixelChecks(of: [series])
      self[.check(series)].delete()
      depend(on: .check(series))
    }
  }
}

extension FoundObject {
  /// Whether the files may leave, and have room for three bytes in each pixel. This saves reading
  /// the attributes of nearly all objects.
  fileprivate var mayHaveUncompressedColour: Bool {
    let files = common
    let pixels = Double(files.width) * Double(files.height) * Double(files.frames)
    return files.burntInText && files.staysAtSite.isEmpty && pixels > 0
      && Double(files.fileBytes) >= 3 * pixels * Double(record.fileCount)
  }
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
