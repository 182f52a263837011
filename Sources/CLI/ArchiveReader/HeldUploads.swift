import Base
import Enrollment
import ImagePipeline
import Keys
import MasterState
import Messages
import Terminal

/// Gives a state that has returned to an earlier time the later uploads that a legal hold covers
/// (docs/design/archive.md#10-legal-holds).
struct HeldUploads {
  /// What the later blocks say about one site. No deletion counts, because of thieves.
  private struct Later {
    var rows: [RowName: RowFact] = [:]
    /// The typed ones among `rows`, by their parents.
    var typedRows: [[UInt8]: [RowFact]] = [:]
    /// The first record of each object, in the order of their arrival. No site seals a later one.
    var objects: [ObjectFact] = []
    var sharings: [[UInt8]: SharingFact] = [:]
    var pictures: [[UInt8]: [PictureIndex]] = [:]
  }

  let site: String
  let state: StateBuilder
  let keys: KeyRing
  let findings: Findings
  /// Calls its argument for each fact with a value in the later blocks, the oldest first.
  let forEachFact: ((Fact, FactKey) throws -> Void) throws -> Void

  private var rows: RowTable { state.rowTable(of: site) }
  private var cipher: RowCipher { RowCipher(site: site, keys: keys) }

  /// The state must have all holds that will be in force.
  func restore() throws {
    let holds = try state.holdTable(of: site).all().compactMap {
      try rows.present(RowName(.typed, $0))
    }
    if holds.isEmpty { return }
    let (held, names) = try findHeld(by: holds)
    let later = held.isEmpty ? Later() : try read(Set(held.keys), below: names)
    var studies: [[UInt8]: Set<[UInt8]>] = [:]
    var files = 0
    // The latest copy of a file comes first, and so stays the visible one.
    for fact in later.objects.reversed() {
      guard let entry = try insert(fact, later), let series = entry.series,
        let study = try state.study(of: series, at: site)?.id
      else { continue }
      files += entry.keptFiles
      if try state.holdTable(of: site).ids(under: study).isEmpty, let hold = held[entry.id.bytes] {
        studies[hold, default: []].insert(study)
      }
    }
    let found = later.objects.compactMap(\.record?.objectID)
    for id in Set(held.keys).subtracting(found).inOrder { reportIncomplete(id) }
    for hold in holds {
      let missing = studies[hold.id, default: []].inOrder
      for fact in hold.extended(by: missing, at: site, keys: keys, findings) {
        if case .row(let row) = fact.value { try write(row) }
      }
    }
    guard files > 0 else { return }
    findings.remark(
      "the site \(site) keeps \(Units.count(files, "later file")) under a legal hold; a later"
        + " correction of an earlier file counts as removed")
  }

  private func reportIncomplete(_ object: [UInt8]) {
    findings.report("site \(site): the later object \(object.shortID) is held, but is incomplete")
  }

  // MARK: Reading

  /// Returns the later row of a fact, if the site has sealed it and it is newer than `known`.
  private func row(in fact: Fact, _ key: FactKey, after known: UInt32) -> RowFact? {
    guard key.scope == site, case .row(let stated) = fact.value, let row = stated.row,
      row.name == RowName(key.rowKind, key.id), row.version > known, (try? cipher.open(row)) != nil
    else { return nil }
    return stated
  }

  /// Returns a hold for each later object that has one, and the subjects of these objects.
  private func findHeld(by holds: [SealedRow]) throws -> ([[UInt8]: [UInt8]], Set<[UInt8]>) {
    var series: [[UInt8]: [UInt8]] = [:]
    // The ids and tokens that any later version of a row puts above a subject.
    var above: [[UInt8]: Set<[UInt8]>] = [:]
    try forEachFact { fact, key in
      guard case .row(let stated) = fact.value, let facts = stated.row?.facts else { return }
      if key.rowKind == .object, let id = ObjectID(key.id), try state.objectTable.entry(id) == nil,
        row(in: fact, key, after: 0) != nil
      {
        series[key.id] = facts.parent
      }
      let isAlias = facts.effect == .attached && Subject(facts.parent)?.level == .patient
      let subject = isAlias ? facts.parent : key.id
      let names = isAlias ? facts.tokens : [facts.parent] + facts.consents
      guard isAlias || [.series, .study].contains(key.rowKind),
        !above[subject, default: []].isSuperset(of: names), row(in: fact, key, after: 0) != nil
      else { return }
      above[subject, default: []].formUnion(names)
    }
    let covering = Dictionary(
      holds.flatMap { row in (row.facts?.tokens ?? []).map { ($0, row.id) } }
    ) { first, _ in first }
    var held: [[UInt8]: [UInt8]] = [:]
    var subjects: Set<[UInt8]> = []
    for (object, id) in series {
      var names: Set = [id]
      var level = names
      for _ in 1...3 {
        level = Set(
          try level.flatMap { try above[$0, default: []].union(restoredNames(above: $0)) })
        names.formUnion(level)
      }
      held[object] = names.inOrder.lazy.compactMap { covering[Holds.token(for: $0)] }.first
      if held[object] != nil { subjects.formUnion(names) }
    }
    return (held, subjects.subtracting([[]]))
  }

  private func restoredNames(above id: [UInt8]) throws -> [[UInt8]] {
    guard let level = Subject(id)?.level else { return [] }
    guard level == .patient else {
      let facts = try rows.present(RowName(level == .series ? .series : .study, id))?.facts
      return facts.map { [$0.parent] + $0.consents } ?? []
    }
    return try rows.typedRows(below: id).compactMap { try rows.present($0)?.facts }
      .filter { $0.effect == .attached }.flatMap(\.tokens)
  }

  private func read(_ objects: Set<[UInt8]>, below subjects: Set<[UInt8]>) throws -> Later {
    var later = Later()
    var awaited = objects
    func takeRow(_ fact: Fact, _ key: FactKey, if isWanted: (RowFacts) -> Bool) {
      guard case .row(let stated) = fact.value, let sealed = stated.row,
        isWanted(sealed.facts ?? RowFacts()),
        let new = row(in: fact, key, after: later.rows[sealed.name]?.row?.version ?? 0)
      else { return }
      later.rows[sealed.name] = new
    }
    try forEachFact { fact, key in
      takeRow(fact, key) { subjects.contains(key.id) || subjects.contains($0.parent) }
      guard objects.contains(key.id) else { return }
      switch fact.value {
      case .object(let object) where object.record?.objectID == key.id:
        if awaited.remove(key.id) != nil { later.objects.append(object) }
      case .sharing(let sharing) where later.sharings[key.id] == nil:
        later.sharings[key.id] = sharing
      case .pictures(let stated): later.pictures[key.id] = stated.pictures.map(\.index)
      default: break
      }
    }
    let needed = Set(later.rows.values.flatMap { $0.row?.facts?.references ?? [] })
    if !needed.isEmpty {
      try forEachFact { fact, key in
        takeRow(fact, key) { $0.effect == .referenced && !needed.isDisjoint(with: $0.tokens) }
      }
    }
    later.typedRows = Dictionary(grouping: later.rows.values.filter { $0.row?.kind == .typed }) {
      $0.row?.facts?.parent ?? []
    }
    return later
  }

  // MARK: Writing

  /// Adds an object with the rows that it needs. Returns nil if the state has all its files, or if
  /// a part is missing.
  private func insert(_ object: ObjectFact, _ later: Later) throws -> ObjectEntry? {
    guard var record = object.record, let id = ObjectID(record.objectID),
      let own = later.rows[RowName(.object, id.bytes)], let sealed = own.row,
      try record.files.contains(where: {
        try $0.isKept && state.fileTable.copies(named: $0.fileID, at: site).isEmpty
      })
    else { return nil }
    func parent(_ kind: RowKind, _ id: [UInt8]) throws -> [UInt8]? {
      try (rows.present(RowName(kind, id)) ?? later.rows[RowName(kind, id)]?.row)?.facts?.parent
    }
    let removed = Set(sealed.facts?.removed ?? [])
    // A site shows only one copy of an instance.
    let rivals = try record.files.filter { file in
      try !removed.contains(file.number)
        && [file.fileID, file.instanceToken].contains { try state.fileTable.has($0, at: site) }
    }.map(\.number)
    let now = Runtime.clock.wallMilliseconds()
    let hidden = removed.union(rivals)
    for at in record.files.indices where hidden.contains(record.files[at].number) {
      record.files[at].removedAtMilliseconds = now
    }
    guard sealed.facts?.parent == object.seriesID, record.site == site,
      let sharing = later.sharings[id.bytes],
      let study = try parent(.series, object.seriesID), let patient = try parent(.study, study),
      case let new = try [object.seriesID, study, patient].filter(isAbsent),
      try state.insert(ObjectFact(record: record, seriesID: object.seriesID), sharing, position: 0)
    else {
      reportIncomplete(id.bytes)
      return nil
    }
    try write(own)
    if !rivals.isEmpty {
      var row = try cipher.open(sealed).next(by: PlainRow.Command(.remove, by: "restore"))
      row.facts.removed = hidden.sorted()
      try write(RowFact(row: cipher.commit(of: [row]).rows.first, writtenAtMilliseconds: now))
    }
    try writeRows(of: new + record.files.map(\.fileID), for: sealed, later)
    guard let entry = try state.objectTable.entry(id) else { return nil }
    let kept = Set(record.files.filter(\.isKept).map(\.number))
    let pictures = later.pictures[id.bytes, default: []].filter { kept.contains($0.file) }
    try state.resetPictures(of: entry, to: pictures, keys: keys)
    return try state.objectTable.entry(id)
  }

  private func isAbsent(_ subject: [UInt8]) throws -> Bool {
    try state.nameTable(of: site).matches(of: subject, samples: true).isEmpty
  }

  /// Writes the later rows of new subjects, and the rows that they and the object's row need.
  private func writeRows(of subjects: [[UInt8]], for object: SealedRow, _ later: Later) throws {
    var chosen = subjects.flatMap { id in
      [RowKind.series, .study, .labels].compactMap { later.rows[RowName($0, id)] }
    }
    for fact in subjects.flatMap({ later.typedRows[$0] ?? [] }) {
      guard let facts = fact.row?.facts, facts.effect != .hold else { continue }
      // If a patient's row has the id of a restored patient, the restore has undone their merge.
      let patients = facts.tokens.filter { $0 != facts.parent && Subject($0)?.level == .patient }
      if try patients.allSatisfy({ try rows.names(.study, below: $0).isEmpty }) {
        chosen.append(fact)
      }
    }
    let needed = Set((chosen.compactMap(\.row) + [object]).flatMap { $0.facts?.references ?? [] })
    if !needed.isEmpty {
      chosen += later.typedRows[[], default: []].filter {
        !needed.isDisjoint(with: $0.row?.facts?.tokens ?? [])
      }
    }
    for fact in chosen {
      if let name = fact.row?.name, try rows.present(name) == nil { try write(fact) }
    }
  }

  private func write(_ fact: RowFact) throws {
    guard let row = fact.row else { return }
    try rows.write(row, at: Timestamp(milliseconds: fact.writtenAtMilliseconds))
  }
}
