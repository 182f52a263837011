import Base
import Enrollment
import MasterState
import Messages
import RPC

/// Answers `ListFiles`. The descriptions of files come from the shadows.
struct FileListing: Sendable {
  let queries: StateQueries
  let fetches: FetchPipeline
  let request: ListFilesRequest
  let context: CallContext

  /// The numbers of the named files of each named object. The number nil stands for all files.
  private typealias Selection = [ObjectID: Set<UInt32?>]

  private static let objectsAtOnce = 4

  private var isOwner: Bool { context.identity.role == .imageOwner }
  private var listsRemoved: Bool { isOwner && request.removed }

  func page() async throws -> ListFilesReply {
    try CallLimits.check(request.names, atMost: RowLimits.targets)
    let selection = try await selection()
    // Begin with the object in which the previous page has ended.
    let start = ObjectID(Array(request.after.prefix(ObjectID.byteCount)))
    let named: [ObjectID] = selection?.keys.sorted() ?? start.map { [$0] } ?? []
    var ids = named.drop { id in start.map { id < $0 } ?? false }
    var scanned = start
    var isScanning = selection == nil
    var reply = ListFilesReply()
    var listed: [(bare: ObjectRecord, files: [RequestedFile])] = []
    var left = CallLimits.pageLimit(request.limit)
    var room = CallLimits.replyBytes
    while !reply.more {
      while ids.isEmpty, isScanning {
        let next = try await nextObjects(after: scanned)
        ids = next.listed[...]
        scanned = next.last
        isScanning = next.last != nil
      }
      guard let id = ids.popFirst() else { break }
      guard let (bare, all) = try await files(of: id, among: selection?[id] ?? [nil]) else {
        continue
      }
      room -= bare.encodedByteCount
      let files = Array(all.first(fitting: room).prefix(left))
      room -= files.reduce(0) { $0 + $1.recordBytes }
      left -= files.count
      let fits = listed.isEmpty || room >= 0 && !files.isEmpty
      reply.more = !fits || files.count < all.count
      if fits { listed.append((bare, files)) }
    }
    // Only the descriptions that lie in the shadows are worth a task of their own.
    let records = listed.filter { needsShadows($0.bare) }.loading(atOnce: Self.objectsAtOnce) {
      try await described($0.files)
    }
    for (bare, files) in listed {
      let complete = needsShadows(bare) ? try await records.next()?.1 : nil
      reply.records.append(record(bare, with: complete ?? files))
    }
    return reply
  }

  private func selection() async throws -> Selection? {
    if request.names.isEmpty { return nil }
    guard isOwner else {
      let ids = request.names.compactMap { ObjectID($0) }
      return ids.reduce(into: Selection()) { $0[$1] = [nil] }
    }
    let matches = try await queries.flatMap(request.names, context) {
      try $0.nameTable(of: context.identity.site).matches(of: $1)
    }
    return matches.reduce(into: Selection()) { $0[$1.objectID, default: []].insert($1.file) }
  }

  /// Examines the next objects after `id`, and returns those that belong in the list. `last` is the
  /// last examined id, or nil if no object is left.
  private func nextObjects(after id: ObjectID?) async throws -> (
    listed: [ObjectID], last: ObjectID?
  ) {
    let entries = try await queries.read(context) {
      try $0.objectTable.entries(after: id, limit: CallLimits.maximumListed)
    }
    let listed = entries.filter(queries.audience(of: context).sees)
      .filter { listsRemoved ? $0.keptFiles > $0.visibleFiles : $0.visibleFiles > 0 }
    return (listed.map(\.id), entries.last?.id)
  }

  /// Returns the record of an object and its files for this list, or nil if it has no such file.
  private func files(of id: ObjectID, among numbers: Set<UInt32?>) async throws -> (
    ObjectRecord, [RequestedFile]
  )? {
    let first =
      request.after.starts(with: id.bytes)
      ? Int(UInt16(bigEndian: request.after, at: ObjectID.byteCount) ?? .max) + 1 : 0
    return try await queries.read(context) { reader in
      var files = try reader.requestedFiles(of: id) {
        $0.number >= first && $0.isVisible != listsRemoved
          && (numbers.contains(nil) || numbers.contains($0.number))
      }
      if listsRemoved {
        // A file that was stored again is not removed, although its former copy is.
        try files.removeAll { try reader.fileTable.has($0.file.fileID, at: context.identity.site) }
      }
      guard !files.isEmpty, let entry = try reader.entry(id) else { return nil }
      return (try reader.bareRecord(of: entry), files)
    }
  }

  private func needsShadows(_ bare: ObjectRecord) -> Bool {
    bare.fileCount > 1 || request.withRemainders
  }

  private func described(_ files: [RequestedFile]) async throws -> [RequestedFile] {
    var files = files
    try await fetches.describeIfReadable(
      &files, mayBeOld: request.maximumAgeMilliseconds > 0, within: context)
    return files
  }

  private func record(_ bare: ObjectRecord, with files: [RequestedFile]) -> ObjectRecord {
    context.audit(files: files.map(\.file.fileID))
    let audience = queries.audience(of: context)
    var record = bare
    for var requested in files {
      if !request.withRemainders { requested.file.sealed?.sealedRemainder = [] }
      record.add(requested, for: audience)
    }
    return record
  }
}

extension [RequestedFile] {
  /// Returns the first files that together add at most `bytes` to a record, but at least one.
  func first(fitting bytes: Int) -> [RequestedFile] {
    var room = bytes
    let fitting = prefix {
      room -= $0.recordBytes
      return room >= 0
    }
    return Array(prefix(Swift.max(1, fitting.count)))
  }
}
