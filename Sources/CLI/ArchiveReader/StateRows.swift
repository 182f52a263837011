import Base
import ImagePipeline
import MasterState
import Messages
import SiteMessages
import SiteRules

/// The rows of a site in a state that a restore has built.
struct StateRows: RowSource {
  let walk: FileWalk
  let site: String
  let naming: SiteNaming

  private var state: StateMachine { walk.state }
  private var cipher: RowCipher { RowCipher(site: site, keys: walk.archive.keys) }

  func page(of type: RowType, after id: [UInt8]) throws -> ([SealedRow], RowCipher) {
    let names = try state.typedRowIndex(of: site).names(.type(type.number), after: id, limit: 1000)
    return (try names.compactMap(state.rowTable(of: site).present), cipher)
  }

  func row(_ name: RowName) throws -> PlainRow {
    try state.rowTable(of: site).present(name).flatMap { try? cipher.open($0) } ?? PlainRow(name)
  }

  func files(of series: SeriesID) throws -> [ObjectFile] {
    let objects = try state.nameTable(of: site).matches(of: series.bytes).map(\.objectID)
    return try objects.compactMap { try state.objectTable.entry($0) }
      .flatMap { try state.fileTable.files(of: $0) }.filter(\.isKept)
  }

  func series(withFiles names: [[UInt8]]) throws -> Set<SeriesID> {
    let copies = try names.flatMap { try state.fileTable.copies(named: $0, at: site) }
    return Set(try copies.compactMap { try state.objectTable.entry($0.objectID)?.series })
  }

  func isHeld(_ series: SeriesID) throws -> Bool {
    try !state.holdTable(of: site).ids(under: series.bytes).isEmpty
  }

  /// Masters cannot read waiting messages, so an erasure that a restore repeats leaves them.
  func hasErased(_ people: [PatientAlias], sinceMilliseconds time: UInt64) throws -> Bool {
    let names = state.erasedNames(of: site)
    func isErased(_ token: [UInt8]) throws -> Bool {
      let entry = try names.entry(token)
      return entry.erasure > 0 && entry.erasedAtMilliseconds >= time
    }
    return try people.contains { alias in
      let own = naming.tokens(of: alias)
      guard !own.id.isEmpty, try isErased(own.id) else { return false }
      return try ([own.exact] + naming.tokens(ofPeopleLike: alias)).contains(where: isErased)
    }
  }

  func text(ofReport label: Label) throws -> String { try walk.text(ofReport: label, at: site) }
}
