import Base

extension Spool {
  /// A file that is being received. Without a commit, it is deleted with its last reference. A
  /// small file that comes in one piece stays in memory until its commit.
  ///
  /// One task uses it at a time, and drops it after an error.
  final class Draft: @unchecked Sendable {
    private let spool: Spool
    private let cipher: SpoolCipher
    private let isCharged: Bool
    /// The file on the disk, or nil before the first write.
    private var file: (any DiskFile)?
    /// The temporary name of the file, while it has one.
    private var name: String?
    /// The whole content, while it is only in memory.
    private var held: [UInt8]?
    private var chargedBytes: UInt64 = 0
    /// The bytes that fill no chunk yet, or nil when the file is complete.
    private var tail: [UInt8]? = []
    private var chunks: UInt64 = 0
    private(set) var sizeBytes: UInt64 = 0

    /// - Parameter isCharged: whether the quota and the reserve of free space limit the file.
    init(in spool: Spool, isCharged: Bool = true) throws {
      cipher = SpoolCipher(try spool.keys.current())
      self.spool = spool
      self.isCharged = isCharged
    }

    deinit {
      guard let name else {
        spool.release(chargedBytes)
        return
      }
      // The last reference may end on an event loop.
      spool.removals.submit { [spool, chargedBytes] in
        try? spool.disk.removeIfPresent(spool.path(name))
        spool.release(chargedBytes)
      }
    }

    /// The complete file.
    var content: SpoolFile {
      precondition(tail == nil, "the draft is not finished")
      return SpoolFile(
        file ?? BytesFile(held ?? []), path: spool.folder, cipher: file == nil ? nil : cipher,
        sizeBytes: sizeBytes)
    }

    func append(_ bytes: [UInt8]) throws { try write(bytes, isLast: false) }

    /// Appends the last bytes.
    func finish(with bytes: [UInt8] = []) throws {
      guard file == nil, bytes.count <= SpoolBatches.objectBytes else {
        return try write(bytes, isLast: true)
      }
      guard tail.take() != nil else { preconditionFailure("the draft has ended") }
      try charge(bytes.count)
      held = bytes
      sizeBytes = UInt64(bytes.count)
    }

    /// Makes the file an entry, and returns when content and name are durable.
    func commit(_ kind: SpoolEntry.Kind, title: String, instanceUID: String) throws -> SpoolEntry {
      func makeEntry() -> SpoolEntry {
        SpoolEntry(
          number: spool.nextNumber(), kind: kind, title: title,
          instance: SpoolEntry.key(instanceUID), sizeBytes: sizeBytes)
      }
      // A query may wait for its PACS for a day, and would keep its whole batch on the disk.
      guard kind != .query, let content = held.take() else { return try commit(as: makeEntry) }
      var record = cipher.seal(content, room: SpoolRecord.headerBytes).sealed
      let entry = makeEntry()
      do {
        try spool.announce(entry, charged: exchange(&chargedBytes, with: 0))
        try spool.batches.append(&record, as: entry.name, number: spool.nextNumber)
      } catch {
        spool.forget([entry])
        throw error
      }
      return entry
    }

    /// Commits the file as the entry, which is made when the content is durable. It replaces an
    /// entry with the same name.
    @discardableResult
    func commit(as makeEntry: () -> SpoolEntry) throws -> SpoolEntry {
      try flush()
      let entry = makeEntry()
      let name = entry.name + Spool.sealedEnding
      let replaces = spool.contains(entry)
      do {
        try spool.announce(entry, charged: exchange(&chargedBytes, with: 0))
        try rename(to: name)
      } catch {
        if replaces { throw error }
        // A rename that reports an error may have happened.
        try? spool.disk.removeIfPresent(spool.path(name))
        spool.forget([entry])
        throw error
      }
      return entry
    }

    /// Stores a file that is no entry, and returns when it is durable.
    func store(as name: String) throws {
      try flush()
      try rename(to: name)
    }

    private func flush() throws {
      if let content = held.take() { try openFile().write(cipher.seal(content).sealed, at: 0) }
      try file?.synchronizeData()
    }

    private func openFile() throws -> any DiskFile {
      if let file { return file }
      let name = "\(spool.nextNumber())\(Spool.draftEnding)"
      // An opening that reports an error may have created the file.
      self.name = name
      let file = try spool.disk.open(spool.path(name), mode: .createNew)
      self.file = file
      return file
    }

    private func charge(_ count: Int) throws {
      guard isCharged else { return }
      let cost = UInt64(count) + (chargedBytes == 0 ? Spool.overheadBytes : 0)
      try spool.charge(cost)
      chargedBytes += cost
    }

    private func rename(to target: String) throws {
      guard let name, tail == nil else { preconditionFailure("unfinished, or committed twice") }
      try spool.disk.rename(spool.path(name), to: spool.path(target))
      try spool.disk.synchronizeDirectory(spool.folder)
      self.name = nil
    }

    private func write(_ bytes: [UInt8], isLast: Bool) throws {
      // After an error the draft stays without a tail, so no nonce is used twice.
      guard let pending = tail.take() else { preconditionFailure("the draft has ended") }
      try charge(bytes.count)
      let file = try openFile()
      let first = chunks
      let (output, rest) = cipher.seal(bytes, after: pending, from: first, isLast: isLast)
      chunks += UInt64((pending.count + bytes.count) / SpoolCipher.chunkBytes)
      if isLast || chunks > first {
        try file.write(output, at: first == 0 ? 0 : SpoolCipher.offset(ofChunk: first))
      }
      sizeBytes += UInt64(bytes.count)
      if !isLast { tail = rest }
    }
  }
}
