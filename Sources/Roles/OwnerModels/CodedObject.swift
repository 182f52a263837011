import Base
import Jobs
import Messages
import OwnerCore
import RPC

/// An object that the masters list among those with the codes and embeddings of two models. Its
/// work is done when they no longer list it there.
struct CodedObject: Hashable, Sendable, CustomStringConvertible {
  let id: [UInt8]
  let coding: Coding
  /// The position in that list just before the object.
  let after: [UInt8]

  var description: String { id.hex }

  static func == (one: Self, other: Self) -> Bool {
    one.id == other.id && one.coding == other.coding
  }

  func hash(into hasher: inout Hasher) { hasher.combine(id) }
}

extension ModelWork {
  static let objectsInPage = 100

  /// Returns a search for the objects with these codings. It lists none while the masters' counts
  /// and the state of the inference servers stay the same.
  func search(for isWanted: @escaping @Sendable (Coding) -> Bool) -> JobSearch<CodedObject> {
    JobSearch(
      scope: .site, pauses: .every(.seconds(10)),
      version: {
        // A removal and an upload can leave the counts as they were.
        let state = "\(Runtime.clock.wallMilliseconds() / 600_000) \(owner.models.encoders.problem)"
        return try await count().flatMap { $0.encoded() } + Array(state.utf8)
      },
      page: { try await page(after: $0, of: isWanted) })
  }

  /// - Parameter position: the id of the last object and its coding, or empty.
  private func page(after position: [UInt8], of isWanted: (Coding) -> Bool) async throws
    -> JobPage<CodedObject>
  {
    if position.isEmpty { try await owner.yieldToUploads() }
    let counts = try await count()
    let former = Array(position.dropFirst(ObjectID.byteCount))
    let codings = counts.compactMap(\.coding).filter(isWanted)
      .sorted { $0.encoded().lexicographicallyPrecedes($1.encoded()) }
    for coding in codings where !coding.encoded().lexicographicallyPrecedes(former) {
      var request = ListRecordsRequest(
        selection: .coding(coding), limit: UInt32(Self.objectsInPage), withoutRegions: true)
      if coding.encoded() == former { request.after = Array(position.prefix(ObjectID.byteCount)) }
      let records = try await owner.ask(MasterCloudMethods.listRecords, request, .background())
        .records
      guard let last = records.last?.objectID, last.count == ObjectID.byteCount,
        request.after.lexicographicallyPrecedes(last)
      else { continue }
      let ids = records.map(\.objectID)
      let files = records.reduce(0) { $0 + Int($1.fileCount) }
      return JobPage(
        zip(ids, [request.after] + ids).map { CodedObject(id: $0, coding: coding, after: $1) },
        next: last + coding.encoded(), remaining: Int(counts.files(where: isWanted)) - files)
    }
    return JobPage([])
  }

  /// Returns the present records of those objects that still have their coding.
  private func records(of objects: [CodedObject], withoutRegions: Bool) async throws
    -> [ObjectRecord]
  {
    var records: [ObjectRecord] = []
    var rest = objects
    while let coding = rest.first?.coding {
      let same = rest.filter { $0.coding == coding }
        .sorted { $0.id.lexicographicallyPrecedes($1.id) }
      rest.removeAll { $0.coding == coding }
      let ids = Set(same.map(\.id))
      var request = ListRecordsRequest(
        selection: .coding(coding), limit: UInt32(max(8, same.count)),
        withoutRegions: withoutRegions)
      request.after = same[0].after
      try await owner.forEachPage(request) { page in
        records += page.filter { ids.contains($0.objectID) }
        return page.last?.objectID.lexicographicallyPrecedes(same[same.count - 1].id) == true
      }
    }
    return records
  }

  /// Does a batch of objects, and reports those as failing that the masters list afterwards.
  ///
  /// - Parameter change: changes the objects. It returns the errors of single ones by their ids, or
  ///   nil if it may have left some out through no fault of theirs.
  func perform(
    _ batch: JobBatch<CodedObject>, withoutRegions: Bool,
    _ change: ([ObjectRecord]) async throws -> [[UInt8]: any Error]?
  ) async throws {
    try await inTurn {
      let listed = try await records(of: batch.items, withoutRegions: withoutRegions)
      let errors = try await change(stillRecodable(listed))
      let staying = Set(try await records(of: batch.items, withoutRegions: true).map(\.objectID))
      let unchanged = RPCError(.aborted, "the masters have got no new codes or embeddings for it")
      for object in batch.items where staying.contains(object.id) {
        guard let errors else {
          batch.skip(object)
          continue
        }
        batch.fail(object, errors[object.id] ?? unchanged)
      }
    }
  }
}
