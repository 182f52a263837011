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
    let messages = services.messages.entries
    // An erased site has no owner that could be asked.
    if erasures.contains(where: \.wholeSite) {
      try await services.commitments.remove(instances: Set(services.commitments.instanceUIDs))
      try await remove(entries + messages + locked.filter { [.query, .request].contains($0.kind) })
      return []
    }
    guard locked.isEmpty else {
      throw RPCError(.notPurged, "the spool waits for its keys from the owner's daemon")
    }
    var erased: [SpoolEntry] = []
    var erasedUIDs: Set<String> = []
    var doubtful: [SpoolEntry] = []
    var unreadable: [SpoolEntry] = []
    for part in Self.parts(of: entries) {
      let described = await blocking { part.map { ($0, describe($0)) } }
      unreadable += described.filter { $0.1 == nil }.map(\.0)
      let readable = described.compactMap { entry, instance in instance.map { (entry, $0) } }
      let answer = try await ask(about: readable.map(\.1))
      erased += answer.erased.map { readable[Int($0)].0 }
      erasedUIDs.formUnion(answer.erased.map { readable[Int($0)].1.instanceUid })
      doubtful += answer.doubtful.map { readable[Int($0)].0 }
    }
    for part in Self.parts(of: Set(services.commitments.instanceUIDs).sorted()) {
      let answer = try await ask(about: part.map { SpooledInstance(instanceUid: $0) })
      erasedUIDs.formUnion(answer.erased.map { part[Int($0)] })
    }
    // Requests come first, because only the objects link some of them to the patient.
    try await services.commitments.remove(instances: erasedUIDs)
    try await remove(erased)
    return try await remarks(on: "objects", doubtful: doubtful, unreadable: unreadable)
      + erase(among: messages)
  }

  /// Deletes the HL7 messages of which each result or change names an erased patient or study.
  /// Returns remarks for the receipt about what stays.
  private func erase(among messages: [SpoolEntry]) async throws -> [String] {
    var erased: [SpoolEntry] = []
    var mixed: [SpoolEntry] = []
    var doubtful: Set<SpoolEntry> = []
    var unreadable: [SpoolEntry] = []
    for part in Self.parts(of: messages) {
      let described = await blocking {
        part.map { (try? services.messages.read($0).subjects(arrivedAt: $0.number)) ?? [] }
      }
      let questions = described.enumerated().flatMap { message, items in
        items.enumerated().flatMap { item, subjects in subjects.map { (message, item, $0) } }
      }
      var erasedItems = part.map { _ in Set<Int>() }
      for asked in Self.parts(of: questions) {
        let answer = try await ask(about: asked.map(\.2))
        for (message, item, _) in answer.erased.map({ asked[Int($0)] }) {
          erasedItems[message].insert(item)
        }
        doubtful.formUnion(answer.doubtful.map { part[asked[Int($0)].0] })
      }
      for (index, entry) in part.enumerated() {
        if described[index].isEmpty {
          unreadable.append(entry)
        } else if erasedItems[index].count == described[index].count {
          erased.append(entry)
        } else if !erasedItems[index].isEmpty {
          mixed.append(entry)
        }
      }
    }
    try await remove(erased)
    let unsure = Array(doubtful.subtracting(mixed))
    return remark(on: mixed, "HL7 messages in its spool name what is erased, but also others")
      + remarks(on: "HL7 messages", doubtful: unsure, unreadable: unreadable)
  }

  /// Splits a list into the parts that fit into one question.
  private static func parts<Element>(of all: [Element]) -> [[Element]] {
    stride(from: 0, to: all.count, by: askedAtOnce).map { Array(all[$0...].prefix(askedAtOnce)) }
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
    let messages = entries.filter { $0.kind == .message }
    if !messages.isEmpty { _ = try await services.messages.discard(messages.map(\.number)) }
    // The work on a query ends when it finds its file gone.
    let others = entries.filter { !$0.isObject && $0.kind != .message }
    try await blocking { try context.spool.remove(others) }
    guard !entries.contains(where: context.spool.contains) else {
      throw RPCError(.notPurged, "an erased object waits for another copy of its instance")
    }
    await context.record("erased spooled objects", "\(entries.count) files")
  }

  private func remarks(on noun: String, doubtful: [SpoolEntry], unreadable: [SpoolEntry])
    -> [String]
  {
    remark(on: doubtful, "\(noun) in its spool may be of the erased patient or of another one")
      + remark(
        on: unreadable, "\(noun) in its spool cannot be read, and may be of the erased patient")
  }

  private func remark(on entries: [SpoolEntry], _ text: String) -> [String] {
    let numbers = entries.filter(context.spool.contains).map(\.number).sorted()
    if numbers.isEmpty { return [] }
    let list = numbers.prefix(8).map { "\($0)" }.joined(separator: " ")
    return ["\(numbers.count) \(text); see 'sfmedir admin pacs status': \(list)"]
  }
}

extension HL7Message {
  /// Returns the patients and studies of each result or change, as the owner compares them with its
  /// tombstones. Returns none if the message is too broken to tell whom it concerns.
  fileprivate func subjects(arrivedAt milliseconds: UInt64) -> [[SpooledInstance]] {
    func names(of patient: HL7Patient, in result: HL7Result? = nil) -> [SpooledInstance] {
      func cut(_ value: String) -> String { value.shortened(toBytes: 400) }
      return zip(patient.ids.isEmpty ? [""] : patient.ids, patient.issuers + [""]).map {
        let alias = PatientAlias(
          issuer: cut($1), id: cut($0), birthDate: cut(patient.birthDate), name: cut(patient.name))
        return SpooledInstance(
          study: ListedStudy(
            studyUid: cut(result?.studyUID ?? ""), patient: alias,
            accession: cut(result?.accession ?? "")),
          arrivedAtMilliseconds: milliseconds)
      }
    }
    switch content {
    case .results(let results):
      return results.map { names(of: $0.patient, in: $0) }
    case .changes(let changes):
      return changes.map { change in
        guard let stated = change.former else { return names(of: change.patient) }
        // MRG has no birth date and seldom a name, and an id alone does not prove who is meant.
        var former = stated
        former.birthDate = change.patient.birthDate
        if former.name.isEmpty { former.name = change.patient.name }
        return [change.patient, stated, former].flatMap { names(of: $0) }
      }
    case .malformed, .unused:
      return patients.allSatisfy(\.ids.isEmpty) ? [] : patients.map { names(of: $0) }
    }
  }
}
