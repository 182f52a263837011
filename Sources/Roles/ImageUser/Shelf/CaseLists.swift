import Base
import Logging
import Messages
import RPC

/// The lists of cases of a site's readers. Each is one sealed file.
///
/// It has a thread of its own, because it blocks on the disk.
actor CaseLists {
  static let maximumEntries = 1000
  private static let (maximumOfAuthor, maximumLists) = (100, 2000)
  private static let (maximumNameBytes, maximumNoteBytes) = (200, 4000)
  /// A list fits into one message.
  private static let maximumBytes = 512 << 10

  private let queue = BlockingQueue()
  private let folder: SealedFolder
  /// With the version of the key that has sealed the file.
  private var lists: [[UInt8]: (list: CaseList, version: UInt32)] = [:]

  nonisolated var unownedExecutor: UnownedSerialExecutor { queue.asUnownedSerialExecutor() }

  /// Blocks on the disk. A file that cannot be opened stays as it is.
  init(_ folder: SealedFolder, logger: Logger) throws {
    self.folder = folder
    var found: [[UInt8]: (list: CaseList, version: UInt32)] = [:]
    for name in try folder.names() {
      do {
        let (bytes, version) = try folder.read(name)
        let list = try CaseList(decoding: bytes)
        found[list.listID] = (list, version)
      } catch {
        logger.error(
          "a list of cases cannot be opened", metadata: ["list": "\(name)", "reason": "\(error)"])
      }
    }
    lists = found
  }

  var all: [CaseList] { lists.values.map(\.list) }

  func list(_ id: [UInt8]) throws(RPCError) -> CaseList {
    guard let list = lists[id]?.list else { throw RPCError(.noSuchList, "there is no such list") }
    return list
  }

  /// The latest change first.
  func lists(of author: Identity) -> [CaseList] {
    all.filter { $0.author == author.node }
      .sorted { $0.changedAtMilliseconds > $1.changedAtMilliseconds }
  }

  /// Returns the list when the change is on stable storage. A deleted list has no entries.
  func apply(_ change: ChangeListRequest, by author: Identity) throws -> CaseList {
    let id = change.listID
    if change.deleteList, lists[id] == nil { return CaseList(listID: id) }
    var list = change.create && lists[id] == nil ? try new(id, by: author) : try list(id)
    guard list.author == author.node else {
      throw RPCError(.permissionDenied, "only \(list.author) can change this list")
    }
    if change.deleteList {
      try folder.remove(id.hex)
      lists[id] = nil
      return CaseList(listID: id)
    }
    if !change.name.isEmpty { list.name = change.name }
    let removed = Set(change.remove)
    list.entries.removeAll { removed.contains($0.fileID) }
    var places = Dictionary(list.entries.enumerated().map { ($1.fileID, $0) }) { $1 }
    for entry in change.put {
      if let place = places[entry.fileID] {
        list.entries[place] = entry
      } else {
        places[entry.fileID] = list.entries.count
        list.entries.append(entry)
      }
    }
    list.changedAtMilliseconds = Runtime.clock.wallMilliseconds()
    try Self.check(list)
    try store(list)
    return list
  }

  /// Deletes the entries of these images with their notes.
  func forget(_ images: Set<[UInt8]>) throws {
    for var list in all where list.entries.contains(where: { images.contains($0.fileID) }) {
      list.entries.removeAll { images.contains($0.fileID) }
      try store(list)
    }
  }

  /// Seals the files again that have an older key, so that it can be retired.
  func reseal() throws {
    for (list, version) in lists.values where version < folder.currentVersion { try store(list) }
  }

  private func new(_ id: [UInt8], by author: Identity) throws(RPCError) -> CaseList {
    guard id.count == 16 else { throw RPCError(.invalidArgument, "the id of a list has 16 bytes") }
    guard lists(of: author).count < Self.maximumOfAuthor, lists.count < Self.maximumLists else {
      throw RPCError(
        .listFull,
        "a person can have \(Self.maximumOfAuthor) lists, and a site \(Self.maximumLists)")
    }
    return CaseList(listID: id, author: author.node)
  }

  private static func check(_ list: CaseList) throws(RPCError) {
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
    guard list.entries.count <= maximumEntries, list.encoded().count <= maximumBytes else {
      throw RPCError(
        .listFull, "a list may have \(maximumEntries) cases and \(maximumBytes >> 10) KiB of notes")
    }
  }

  private func store(_ list: CaseList) throws {
    let version = folder.currentVersion
    try folder.write(list.encoded(), as: list.listID.hex)
    lists[list.listID] = (list, version)
  }
}
