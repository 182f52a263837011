import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteRules

/// Takes erased patients out of the rows of consents, which outlast them. It is a part of a purge
/// (docs/design/archive.md, section 7).
struct ErasureTraces {
  let owner: Owner

  func remove() async throws {
    let committer = Committer(.derive, at: owner, .background(seconds: 600))
    try await committer.attempting { draft in
      try await blankConsents(in: draft)
      try await committer.commit(draft)
    }
  }

  /// Takes the Patient ID out of the consent rows of erased patients, unless a stored study has it
  /// too. An objection stays in force, because its row's id is a token of that Patient ID.
  private func blankConsents(in draft: Draft) async throws {
    let found = try await owner.rows.read(
      ReadRowsRequest(selection: .kind(.consent)), draft.context)
    try draft.add(found.rows, keys: owner.keys.ring)
    let named = found.rows.map(\.name).filter { !draft[$0].content.patient.isEmpty }
    draft.erased.ask(for: named.map(\.id))
    try await draft.load([], .samples)
    let erased = named.filter { draft.erased[$0.id].erasure > 0 }
    try await draft.load(erased.map(\.id), .samples)
    for name in erased {
      let content = draft[name].content
      // An objection from after the erasure is a new record. Clocks may differ by a minute.
      let isLater =
        content.action != .rewrap
        && content.writtenAtMilliseconds > draft.erased[name.id].erasedAtMilliseconds + 60_000
      let isInUse = draft.found.objects(named: name.id).contains {
        draft[.study($0.lineage.study)].content.patient == content.patient
      }
      if !isLater, !isInUse { draft[name].content.patient = "" }
    }
  }
}
