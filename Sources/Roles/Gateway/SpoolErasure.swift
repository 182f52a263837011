import Base
import Dicom
import Messages
import RPC
import SiteMessages

/// Deletes from the spool what officers have erased. The owner decides that by the identifiers in
/// each file (docs/design/archive.md, section 7).
struct SpoolErasure: Sendable {
  let services: Services
  let recovery: SpoolRecovery
  let erasures: [PendingErasure]

  /// The number of instances in one question. This many of the largest fit into one message.
  private static let askedAtOnce = 250

  private var context: GatewayContext { services.context }

  /// Returns remarks for the receipt about what stays.
  func run() async throws -> [String] {
    let locked = recovery.lockedEntries
    let entries = services.forwarder.entries + services.queries.entries
    // An erased site has no owner that could be asked.
    if erasures.contains(where: \.wholeSite) {
      try await services.commitments.remove(instances: Set(services.commitments.instanceUIDs))
      try await remove(entries + locked.filter { !$0.isObject })
      return []
    }
    guard locked.isEmpty else {
      throw RPCError(.notPurged, "the spool waits for its keys from the owner's daemon")
    }
    var erased: [SpoolEntry] = []
    var erasedUIDs: Set<String> = []
    var doubtful: [SpoolEntry] = []
    var unreadable: [SpoolEntry] = []
    for start in stride(from: 0, to: entries.count, by: Self.askedAtOnce) {
      let part = Array(entries[start...].prefix(Self.askedAtOnce))
      let described = await blocking { part.map { ($0, describe($0)) } }
      unreadable += described.filter { $0.1 == nil }.map(\.0)
      let readable = described.compactMap { entry, instance in instance.map { (entry, $0) } }
      let answer = try await ask(about: readable.map(\.1))
      erased += answer.erased.map { readable[Int($0)].0 }
      erasedUIDs.formUnion(answer.erased.map { readable[Int($0)].1.instanceUid })
      doubtful += answer.doubtful.map { readable[Int($0)].0 }
    }
    let uids = Set(services.commitments.instanceUIDs).sorted()
    for start in stride(from: 0, to: uids.count, by: Self.askedAtOnce) {
      let part = Array(uids[start...].prefix(Self.askedAtOnce))
      let answer = try await ask(about: part.map { SpooledInstance(instanceUid: $0) })
      erasedUIDs.formUnion(answer.erased.map { part[Int($0)] })
    }
    // Requests come first, because only the objects link some of them to the patient.
    try await services.commitments.remove(instances: erasedUIDs)
    try await remove(erased)
    return remark(on: doubtful, "may be of the erased patient or of another one")
      + remark(on: unreadable, "cannot be read, and may be of the erased patient")
  }

  private func ask(about instances: [SpooledInstance]) async throws -> SpoolAnswer {
    if instances.isEmpty { return SpoolAnswer() }
    let answer = try await context.site.ask(SpoolQuestion(instances: instances, erasures: erasures))
    guard (answer.erased + answer.doubtful).allSatisfy({ $0 < instances.count }) else {
      throw RPCError(.internalError, "the owner has answered for other instances")
    }
    return answer
  }

  /// Returns the identifiers in a file, or nil if it states none. Blocks on the disk.
  private func describe(_ entry: SpoolEntry) -> SpooledInstance? {
    guard let file = try? context.spool.open(entry) else { return nil }
    var found: DataSet?
    // Private attributes may stand before the UIDs of study and series.
    for bytes in [64 << 10, 1 << 20, 32 << 20] where found?.string(.seriesUID) == nil {
      found = (try? file.header(bytes: bytes))?.dataSet ?? found
    }
    guard let set = found else { return nil }
    func value(_ tag: DicomTag) -> String { String(set.string(tag)?.prefix(200) ?? "") }
    if (value(.instanceUID) + value(.studyUID) + value(.patientID)).isEmpty { return nil }
    return SpooledInstance(
      study: ListedStudy(set, uid: value(.studyUID)), seriesUid: value(.seriesUID),
      instanceUid: value(.instanceUID), arrivedAtMilliseconds: entry.number)
  }

  private func remove(_ entries: [SpoolEntry]) async throws {
    if entries.isEmpty { return }
    let objects = entries.filter(\.isObject)
    if !objects.isEmpty {
      _ = try await services.forwarder.discard(objects.map(\.number), areErased: true)
    }
    // The work on a query ends when it finds its file gone.
    try await blocking { try context.spool.remove(entries.filter { !$0.isObject }) }
    guard !entries.contains(where: context.spool.contains) else {
      throw RPCError(.notPurged, "an erased object waits for another copy of its instance")
    }
    await context.record("erased spooled objects", "\(entries.count) files")
  }

  private func remark(on entries: [SpoolEntry], _ text: String) -> [String] {
    let numbers = entries.filter(context.spool.contains).map(\.number).sorted()
    if numbers.isEmpty { return [] }
    let list = numbers.prefix(8).map { "\($0)" }.joined(separator: " ")
    return [
      "\(numbers.count) objects in its spool \(text); see 'sfmedir admin pacs status': \(list)"
    ]
  }
}
