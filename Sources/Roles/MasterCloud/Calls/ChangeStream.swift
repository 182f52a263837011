import Keys
import MasterState
import Messages
import RPC

/// Answers `StreamChanges`.
struct ChangeStream: Sendable {
  private let queries: StateQueries
  private let context: CallContext
  /// The caller's grants at the start of the call. The reader's position contains their digest.
  private let access: CollectionAccess
  /// The count of `ClusterState.news` before the grants were read.
  private let seen: UInt64

  private static let longestWait = Duration.seconds(2)

  init(queries: StateQueries, context: CallContext) {
    self.queries = queries
    self.context = context
    seen = queries.state.news.count
    access = CollectionAccess(of: context.identity, grants: queries.keys.ring.grants)
  }

  /// Sends pages of changes until the reader has everything that was committed before the call.
  func answer(_ request: StreamChangesRequest, to take: (ObjectChanges) async throws -> Void)
    async throws
  {
    if request.idsOnly { return try await take(changedIDs(request, waits: request.waits)) }
    let caller = context.caller
    let position = position(of: request)
    let first = try await queries.gate.run(for: caller) {
      try await queries.state.changes(
        after: position ?? ChangePosition(), mayBeBehind: request.maximumAgeMilliseconds > 0)
    }
    var page = first.page
    if first.startsAgain, !page.objectIDs.isEmpty {
      context.audit(detail: "all records that it may open")
    }
    var message = ObjectChanges(startsAgain: first.startsAgain, position: position)
    while true {
      try await send(page, &message, to: take)
      if page.isLast { return }
      page = try await queries.gate.run(for: caller) { [page] in
        try await queries.state.changes(at: page.next)
      }
    }
  }

  /// Returns the reader's position, or nil after a change of grants, because the reader's copy then
  /// has too many objects, or too few.
  private func position(of request: StreamChangesRequest) -> ChangePosition? {
    request.position.flatMap { $0.grants == access.digest ? $0 : nil }
  }

  private func changedIDs(_ request: StreamChangesRequest, waits: Bool) async throws
    -> ObjectChanges
  {
    let position = position(of: request)
    let message = try await queries.gate.run(for: context.caller) {
      try await queries.state.read { state in
        var (ids, present) = try state.changeLog.changedObjects(after: position)
        present.grants = access.digest
        let changes = try ids?.filter {
          try state.objectTable.entry($0).map { access.opensAny(of: $0.site) } ?? true
        }
        return ObjectChanges(
          startsAgain: ids == nil, changes: changes?.map { ObjectChange(objectID: $0.bytes) } ?? [],
          position: present)
      }
    }
    guard waits, message.position == position else { return message }
    await queries.state.news.wait(after: seen, atMost: Self.longestWait)
    if queries.state.news.count == seen { return message }
    return try await Self(queries: queries, context: context).changedIDs(request, waits: false)
  }

  private func send(
    _ page: ChangePage, _ message: inout ObjectChanges,
    to take: (ObjectChanges) async throws -> Void
  ) async throws {
    let audience = Audience.user(site: context.identity.site, access)
    let opened = page.files.filter { access.opens($0.key) }
    let sites = Set(opened.keys.map(\.site))
    message.files = opened.values.reduce(0, +)
    var rest = page.objectIDs[...]
    repeat {
      var parts = try await queries.records(with: .withoutRegions, context).nextParts(of: &rest) {
        state, id -> ObjectChange? in
        if let record = try state.reader(for: audience).record(id) {
          return ObjectChange(objectID: id.bytes, record: record)
        }
        if page.isListing { return nil }
        // The reader may have had the object, if it opens anything of that site.
        let mayHave = try state.objectTable.entry(id).map { sites.contains($0.site) }
        return mayHave ?? !sites.isEmpty ? ObjectChange(objectID: id.bytes) : nil
      }
      let last = parts.removeLast()
      for part in parts {
        message.changes = part
        if page.isListing {
          message.position = page.next.position
          message.position?.listedThrough = part[part.count - 1].objectID
        }
        try await send(&message, to: take)
      }
      message.changes = last
      // A position names a log entry, so it advances only after all changes of that entry.
      if rest.isEmpty || page.isListing { message.position = page.next.position }
      if page.isListing, !rest.isEmpty {
        message.position?.listedThrough = page.objectIDs[rest.startIndex - 1].bytes
      }
      try await send(&message, to: take)
    } while !rest.isEmpty
  }

  private func send(_ message: inout ObjectChanges, to take: (ObjectChanges) async throws -> Void)
    async throws
  {
    message.position?.grants = access.digest
    try await take(message)
    message.startsAgain = false
  }
}
