import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import UserCore

/// The lists of cases of a site's readers. Each is one row at the masters.
struct CaseLists: Sendable {
  let rows: ValueRows

  static let maximumEntries = 1000
  private static let maximumOfAuthor = 100
  private static let maximumLists = 2000
  private static let maximumNameBytes = 200
  private static let maximumNoteBytes = 4000
  /// The size of the largest encoded list. A list must fit into one row.
  private static let maximumBytes = 500 << 10
  /// The limit for all lists together, because one read returns them all. Beyond it, only small
  /// lists can grow.
  private static let maximumTotalBytes = 32 << 20
  private static let smallBytes = 16 << 10
  private static let unknown = RPCError(.noSuchList, "there is no such list")

  /// Returns all lists of the site, the most recently changed first.
  func all(_ context: CallContext) async throws -> [CaseList] {
    try await rows.all(context).compactMap(Self.list).sorted {
      $0.changedAtMilliseconds > $1.changedAtMilliseconds
    }
  }

  /// Reads the id in a request. Throws `NoSuchList` if no list can have it.
  static func id(_ bytes: [UInt8]) throws(RPCError) -> ListID {
    guard let id = ListID(bytes) else { throw unknown }
    return id
  }

  func list(_ id: ListID, _ context: CallContext) async throws -> CaseList {
    let row = try await rows.row(id.bytes, context)
    guard let list = Self.list(in: row) else { throw Self.unknown }
    return list
  }

  /// Commits a change, and returns the changed list. A deleted list has no entries.
  ///
  /// - Parameter change: names only files, and has its author.
  func apply(_ change: ChangeListRequest, _ context: CallContext) async throws -> CaseList {
    let id = change.listID
    func write(_ value: [UInt8], to row: PlainRow) async throws {
      try await rows.write(
        [(row, value)], by: context.identity.node, command: CommandID(change.command), context)
    }
    return try await rows.retryingConflicts {
      let row = try await rows.row(id, context)
      let old = Self.list(in: row)
      if let old, !old.isBy(change.author) {
        throw RPCError(.permissionDenied, "only \(old.author) can change this list")
      }
      if change.deleteList {
        if old != nil { try await write([], to: row) }
        return CaseList(listID: id)
      }
      guard old != nil || change.create else { throw Self.unknown }
      var list = old ?? CaseList(listID: id, author: change.author)
      Self.edit(&list, by: change)
      try list.arrange(change.order)
      if list == old { return list }
      list.changedAtMilliseconds = Runtime.clock.wallMilliseconds()
      try Self.check(list)
      try await checkRoom(for: list, replacing: old, context)
      try await write(list.encoded(), to: row)
      return list
    }
  }

  /// Deletes the entries of files that are gone, with their notes.
  func purge(at site: SiteAccess) async throws {
    let access = site.access(AccessTerms(purpose: .care), seconds: 600)
    let view = CatalogueView(index: await site.snapshot.index, access: access)
    let context = access.context

    for list in try await all(context) {
      let saved = list.entries.compactMap { FileID($0.fileID) }
      let known = try await view.entries(saved)
      let shown = (known.stored.map(\.fileID) + known.unreadable).compactMap { FileID($0) }
      let hidden = Set(saved).subtracting(shown)
      let gone = try await site.gone(among: Array(hidden), context)
      if gone.isEmpty { continue }
      try await rows.retryingConflicts {
        let row = try await rows.row(list.listID, context)
        guard var present = Self.list(in: row) else { return }
        present.entries.removeAll { FileID($0.fileID).map(gone.contains) == true }
        try await rows.write(
          [(row, present.encoded())], by: site.resources.identity.node, context
        )
      }
    }
  }

  private static func list(in row: PlainRow) -> CaseList? {
    (try? CaseList(decoding: row.content.value)).flatMap {
      $0.listID == row.name.id && !$0.listID.isEmpty ? $0 : nil
    }
  }

  private static func edit(_ list: inout CaseList, by change: ChangeListRequest) {
    if !change.name.isEmpty { list.name = change.name }
    let removed = Set(change.remove)
    list.entries.removeAll { removed.contains($0.fileID) }
    var places = Dictionary(list.entries.enumerated().map { ($1.fileID, $0) }) { $1 }
    for given in change.put {
      let entry = given.replacing(places[given.fileID].map { list.entries[$0] })
      if let place = places[entry.fileID] {
        list.entries[place] = entry
      } else {
        places[entry.fileID] = list.entries.count
        list.entries.append(entry)
      }
    }
  }

  private func checkRoom(for list: CaseList, replacing old: CaseList?, _ context: CallContext)
    async throws
  {
    let growsLarge = list.encodedByteCount > max(Self.smallBytes, old?.encodedByteCount ?? 0)
    guard old == nil || growsLarge else { return }
    let lists = try await all(context)
    let ofAuthor = lists.count { $0.isBy(list.author) }
    if old == nil, ofAuthor >= Self.maximumOfAuthor || lists.count >= Self.maximumLists {
      throw RPCError(
        .listFull,
        "a person can have \(Self.maximumOfAuthor) lists, and a site \(Self.maximumLists)")
    }
    if growsLarge, lists.reduce(0, { $0 + $1.encodedByteCount }) >= Self.maximumTotalBytes {
      throw RPCError(.listFull, "the lists of a site can have \(Self.maximumTotalBytes >> 20) MiB")
    }
  }

  private static func check(_ list: CaseList) throws(RPCError) {
    guard ListID(list.listID) != nil else {
      throw RPCError(.invalidArgument, "the id of a list has 16 bytes")
    }
    guard list.author.utf8.count <= maximumNameBytes else {
      throw RPCError(.invalidArgument, "an author's name may have \(maximumNameBytes) bytes")
    }
    guard (1...maximumNameBytes).contains(list.name.utf8.count) else {
      throw RPCError(.invalidArgument, "the name of a list has 1 to \(maximumNameBytes) bytes")
    }
    guard
      list.entries.allSatisfy({
        $0.label.utf8.count <= maximumNameBytes && $0.note.utf8.count <= maximumNoteBytes
      })
    else {
      throw RPCError(
        .invalidArgument,
        "a label may have \(maximumNameBytes) bytes, and a note \(maximumNoteBytes)")
    }
    if let fault = list.entries.lazy.compactMap(\.view?.fault).first {
      throw RPCError(.invalidArgument, fault)
    }
    guard list.entries.count <= maximumEntries, list.encodedByteCount <= maximumBytes else {
      throw RPCError(
        .listFull, "a list may have \(maximumEntries) cases and \(maximumBytes >> 10) KiB of notes")
    }
  }
}
