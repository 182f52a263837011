import Base
import ImagePipeline
import Keys
import Messages
import RPC

/// A sealed store on disk for the query files of searches, so that links to a search outlast a
/// restart. A file is kept for 28 days, or until newer files need its space in the quota of 2 GiB.
///
/// The actor has a thread of its own, because it blocks on the disk.
actor KeptQueries {
  private struct Entry {
    let id: QueryID
    /// A hash of the name of the person or gateway.
    let keeper: String
    let keptAt: Timestamp
    var sizeBytes = 0

    var name: String { "\(id).\(keeper).\(keptAt)" }
  }

  static let lifetime = Duration.days(28)
  /// The size that smaller files count as, which bounds their number.
  private static let leastBytes = 128 << 10

  private let queue = BlockingQueue()
  private let folder: SealedFolder
  private let clock: any Clock
  private let quotaBytes: Int
  private var entries: [QueryID: Entry] = [:]

  nonisolated var unownedExecutor: UnownedSerialExecutor { queue.asUnownedSerialExecutor() }

  /// Opens or creates the folder `queries` in the daemon's state directory, and lists the query
  /// files in it. Blocks on the disk.
  init(stateDirectory: String, keys: KeySource) throws {
    try self.init(SealedFolder(stateDirectory + "/queries", keys: keys))
  }

  init(_ folder: SealedFolder, quotaBytes: Int = 2 << 30, clock: any Clock = Runtime.clock) throws {
    self.folder = folder
    self.quotaBytes = quotaBytes
    self.clock = clock
    var found: [QueryID: Entry] = [:]
    for name in try folder.names() {
      let parts = name.split(separator: ".").map(String.init)
      guard parts.count == 3, let bytes = [UInt8](hex: parts[0]), let id = QueryID(bytes),
        let time = UInt64(parts[2])
      else { continue }
      let entry = Entry(
        id: id, keeper: parts[1], keptAt: Timestamp(milliseconds: time),
        sizeBytes: max(try folder.sizeBytes(of: name), Self.leastBytes))
      // A crash can leave two copies.
      if let other = found.updateValue(entry, forKey: entry.id) { try folder.remove(other.name) }
    }
    entries = found
  }

  /// Keeps a query file, and returns its id when the file is on stable storage.
  func keep(_ file: [UInt8], for caller: Identity) throws -> QueryID {
    // A researcher's copy must not pass to the next person who keeps the same file.
    let named = caller.isResearcher ? sha256(file) + Self.keeper(caller).utf8 : file
    let id = QueryID(prefixOf: try folder.keyedHash(of: named))
    let entry = Entry(
      id: id, keeper: Self.keeper(caller),
      keptAt: clock.wallTime(), sizeBytes: max(file.count, Self.leastBytes))
    try folder.write(file, as: entry.name)
    if let old = entries.updateValue(entry, forKey: entry.id), old.name != entry.name {
      try folder.remove(old.name)
    }
    try makeRoom(sparing: entry.id)
    return id
  }

  private static func keeper(_ caller: Identity) -> String {
    Array(sha256(Array(Identity.person(named: caller.author).utf8)).prefix(8)).hex
  }

  /// Throws `NoSuchQuery` if a researcher asks for the file of someone else, which may name a
  /// patient.
  func admit(_ id: QueryID, to caller: Identity?) throws {
    guard let caller, caller.isResearcher else { return }
    guard try entry(id).keeper == Self.keeper(caller) else { throw Self.unknown }
  }

  /// Returns an upper bound for the size of a kept file. Throws `NoSuchQuery`.
  func sizeBytes(of id: QueryID) throws -> Int { try entry(id).sizeBytes }

  /// Reads and decrypts a kept file. Throws `NoSuchQuery`.
  func file(_ id: QueryID) throws -> [UInt8] {
    let name = try entry(id).name
    guard let file = try? folder.read(name) else { throw Self.unknown }
    return file
  }

  func removeExpired() throws {
    for entry in entries.values where isExpired(entry) { try remove(entry) }
  }
  func removeAll() throws { for entry in entries.values { try remove(entry) } }

  static let unknown = RPCError(.noSuchQuery, "the picture of this search is no longer kept")

  private func entry(_ id: QueryID) throws -> Entry {
    guard let entry = entries[id], !isExpired(entry) else { throw Self.unknown }
    return entry
  }

  private func isExpired(_ entry: Entry) -> Bool {
    entry.keptAt + Self.lifetime <= clock.wallTime()
  }

  /// Evicts the oldest file of the caller with the most bytes, until all files fit the quota.
  private func makeRoom(sparing id: QueryID) throws {
    while entries.values.reduce(0, { $0 + $1.sizeBytes }) > quotaBytes {
      let shares = Dictionary(grouping: entries.values.filter { $0.id != id }, by: \.keeper).values
        .map { (entries: $0, bytes: $0.reduce(0) { $0 + $1.sizeBytes }) }
      let largest = shares.max { $0.bytes < $1.bytes }?.entries
      guard let oldest = largest?.min(by: { $0.keptAt < $1.keptAt }) else {
        return
      }
      try remove(oldest)
    }
  }

  private func remove(_ entry: Entry) throws {
    try folder.remove(entry.name)
    entries[entry.id] = nil
  }
}

extension CaseAccess {
  /// Keeps the caller's query file, and returns its id when the file is on stable storage.
  package func keep(query file: [UInt8]) async throws -> QueryID {
    try await core.queries.keep(file, for: context.identity)
  }

  /// Reads a kept query within the limit for memory, if the caller may have it.
  package func withKeptQuery<Value: Sendable>(
    _ idBytes: [UInt8], read: ([UInt8]) async throws -> Value
  ) async throws -> Value {
    guard let id = QueryID(idBytes) else { throw KeptQueries.unknown }
    try await core.queries.admit(id, to: context.caller)
    let sizeBytes = try await core.queries.sizeBytes(of: id)
    context.audit(detail: "query \(id)")
    // Reserve memory for the sealed file and for two copies while it is opened.
    let memory = try await resources.filesInMemory.enter(
      sizeBytes: 3 * sizeBytes, for: context.caller)
    defer { memory.leave() }
    return try await read(core.queries.file(id))
  }
}
