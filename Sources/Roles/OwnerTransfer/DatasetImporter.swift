import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Imports data sets: first their cases, and in a later call the row that makes a set visible.
struct DatasetImporter: AttachmentImporter {
  var action: RowAction { .edit }

  func takes(_ item: Carried) -> Bool {
    switch item.value {
    case .dataset?, .datasetCase?: true
    default: false
    }
  }

  func take(_ item: Carried, of files: [FileCopy], in draft: Draft) async throws {
    if case .datasetCase(let one)? = item.value { try await add(one, of: files, in: draft) }
    if case .dataset(let set)? = item.value { try await finish(set, in: draft) }
  }

  /// Whether the site has the set already. Throws if another set has its name and version.
  private func isStored(_ set: Dataset, in draft: Draft) async throws -> Bool {
    guard set.id.count == DatasetRows.idBytes, set.version > 0,
      try Dataset.name(from: set.name) == set.name
    else { throw RPCError(.invalidArgument, "a data set needs an id, a name and a version") }
    let name = DatasetRows.name(of: set.name, version: set.version)
    try await load(name, in: draft)
    draft.depend(on: name)
    guard let stored: Dataset = draft[name].value() else { return false }
    guard stored.id == set.id else {
      throw RPCError(.alreadyExists, "this site has another data set \(set.reference)")
    }
    return true
  }

  private func load(_ name: RowName, in draft: Draft) async throws {
    if draft.typedNames.contains(name.id) { return }
    try await draft.load([], .samples, typed: [name.id])
  }

  private func add(_ one: CarriedCase, of files: [FileCopy], in draft: Draft) async throws {
    let set = Dataset(id: one.datasetID, name: one.name, version: one.version)
    if try await isStored(set, in: draft) { return }
    guard var content = one.content, content.number > 0, content.central < files.count,
      files.count <= DatasetRows.maximumFiles,
      case let series = files[0].object.lineage.series,
      files.allSatisfy({ $0.object.lineage.series == series })
    else { throw RPCError(.invalidArgument, "a case needs a number, and files of one series") }
    let name = DatasetRows.name(ofCase: content.number, in: set.id)
    try await load(name, in: draft)
    if draft[name].typedValue != nil { return }
    // Masters accept a new case only while its files are visible.
    guard files.allSatisfy(draft.isVisible) else {
      throw RPCError(.notStored, "a file of the case is removed")
    }
    content.seriesID = series.bytes
    content.files = []
    draft[name].set(content, parent: .series(series))
    draft[name].facts.keptFiles = files.flatMap(\.file.fileID)
  }

  /// Drafts the row of a set. Its digest covers the ids of files, so this cluster gives a new one.
  private func finish(_ carried: Dataset, in draft: Draft) async throws {
    if try await isStored(carried, in: draft) { return }
    try Dataset.check(shares: carried.shares)
    var set = carried
    if set.deletedAtMilliseconds == 0 { set.digest = try await digest(of: set, in: draft) }
    if set.digest != carried.digest {
      set.formerDigests = (carried.formerDigests + [carried.digest]).suffix(16)
    }
    draft[DatasetRows.name(of: set.name, version: set.version)].set(set, parent: nil)
  }

  private func digest(of set: Dataset, in draft: Draft) async throws -> [UInt8] {
    var tally = DatasetTally(set)
    var after = DatasetRows.name(ofCase: 0, in: set.id).id
    while true {
      let request = ReadRowsRequest(selection: .datasets(DatasetRowSelection(after: after)))
      let page = try await draft.owner.rows.read(request, draft.context)
      for sealed in page.rows {
        let row = try page.cipher.open(sealed)
        guard var one: DatasetCase = row.value() else { continue }
        one.files = row.facts.keptFiles
        tally.add(one, of: nil)
      }
      guard let last = page.rows.last?.id, after.lexicographicallyPrecedes(last) else {
        return try await compute { [tally] in tally.card.presentDigest }
      }
      after = last
    }
  }
}
