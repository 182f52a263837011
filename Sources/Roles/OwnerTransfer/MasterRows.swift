import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// The rows of the owner's site as the leader has them. It keeps nothing between two reads.
struct MasterRows: RowSource {
  let owner: Owner
  let context: CallContext
  let naming: SiteNaming

  func page(of type: RowType, after id: [UInt8]) async throws -> ([SealedRow], RowCipher) {
    let request = ReadRowsRequest(selection: .type(type.number), id: id)
    let found = try await owner.rows.read(request, context)
    return (found.rows, found.cipher)
  }

  func row(_ name: RowName) async throws -> PlainRow {
    let draft = try Draft(at: owner, context)
    try await draft.load(row: name)
    return draft[name]
  }

  func files(of series: SeriesID) async throws -> [ObjectFile] {
    let draft = try Draft(at: owner, context)
    try await draft.load([series.bytes], .everything)
    return draft.found.objects(of: .series(series)).flatMap(draft.found.files(of:)).map(\.file)
  }

  func series(withFiles names: [[UInt8]]) async throws -> Set<SeriesID> {
    var series: Set<SeriesID> = []
    for part in names.parts(of: RowLimits.targets) {
      let draft = try Draft(at: owner, context)
      try await draft.load(part, .objects)
      series.formUnion(part.flatMap(draft.found.copies).map(\.object.lineage.series))
    }
    return series
  }

  func isHeld(_ series: SeriesID) async throws -> Bool {
    let draft = try Draft(at: owner, context)
    let holds = try await draft.holds(under: [series.bytes])
    return !holds.isEmpty
  }

  /// The owner deletes such messages as a part of each erasure.
  func hasErased(_ people: [PatientAlias], sinceMilliseconds time: UInt64) -> Bool { false }

  func text(ofReport label: Label) async throws -> String {
    try await owner.text(ofReport: label, context)
  }
}
