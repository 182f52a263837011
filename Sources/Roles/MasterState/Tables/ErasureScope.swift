import Base
import Enrollment
import Messages
import SQLite

/// Finds the files and rows that an erasure order covers in the present state
/// (docs/design/archive.md, section 7).
struct ErasureScope: StateTable {
  /// A study or a series that has left its parent.
  struct Departure {
    let id: [UInt8]
    let leftAt: Timestamp
    /// The last version of its row that names that parent.
    let version: Int64
  }

  let database: Database
  let order: ErasureOrder
  /// Whether the order was carried out before, in a state that a restore has replaced.
  let isRepeated: Bool
  /// Whether the rules of level 2 apply. A restore can bring an order of that level to a state from
  /// before the upgrade.
  let keepsNames: Bool
  /// Whether the rules of level 3 apply.
  let reachesStatements: Bool
  private let described: [[UInt8]: ErasedPatient]
  private let formerFiles: Set<[UInt8]>
  private let formerObjects: Set<[UInt8]>

  /// The number of files that one log entry erases, which bounds its work. An entry may exceed it
  /// by one object, and by replaced copies.
  private static let filesAtOnce = 1000

  var rows: RowTable { rowTable(of: order.site) }
  private var names: NameTable { nameTable(of: order.site) }
  var patients: [[UInt8]] { order.subjectIDs.filter { Subject($0)?.level == .patient } }
  var namedStudies: [[UInt8]] { order.subjectIDs.filter { Subject($0)?.level == .study } }

  /// The time after which stored objects are not covered, unless the order names their study.
  private var horizon: Timestamp {
    isRepeated ? Timestamp(milliseconds: order.orderedAtMilliseconds) : .latest
  }

  init(_ erase: EraseFiles, of order: ErasureOrder, in database: Database) throws {
    self.database = database
    self.order = order
    isRepeated = erase.isRepeated
    keepsNames = try database.level() >= 2 || order.needsLevelTwo
    reachesStatements = try database.level() >= ClusterLevel.ofKeptStatements
    described = Dictionary(order.patients.map { ($0.patientID, $0) }) { first, _ in first }
    formerFiles = Set(order.patients.flatMap(\.formerFiles))
    formerObjects = Set(order.patients.flatMap(\.formerObjects))
  }

  // MARK: Files

  /// Returns the next copies of files to erase. Expired copies are included, because their bytes
  /// are still in the shadows. A copy may be listed twice.
  func nextCopies() throws -> [FileTable.Copy] {
    var found: [FileTable.Copy] = []
    func add(
      _ objects: [ObjectID], storedUntil time: Timestamp = .latest,
      where isCovered: (ObjectFile) throws -> Bool = { _ in true }
    ) throws {
      for id in objects where found.count < Self.filesAtOnce {
        guard let entry = try objectTable.entry(id), entry.site == order.site,
          entry.storedAt <= time
        else { continue }
        found += try fileTable.files(of: entry).filter { try !$0.erased && isCovered($0) }
          .map { FileTable.Copy(objectID: id, site: entry.site, file: $0) }
      }
    }
    if order.wholeSite {
      try add(
        database.objectIDs(
          "SELECT object_id FROM objects INDEXED BY objects_by_series"
            + " WHERE site = ? AND stored_at <= ? ORDER BY series, number LIMIT ?",
          [.text(order.site), .time(horizon), .number(Self.filesAtOnce)]))
    }
    for id in order.subjectIDs where found.count < Self.filesAtOnce {
      if let patient = described[id] {
        for study in patient.studyIDs where found.count < Self.filesAtOnce {
          try add(objects(of: study))
        }
        // After a restore to a time before the correction, the replaced files are visible.
        try add(patient.formerObjects.compactMap { ObjectID($0) }) { isRepeated || !$0.isVisible }
        for file in patient.formerFiles where found.count < Self.filesAtOnce {
          found += try copies(ofFile: file).filter { isRepeated || !$0.file.isVisible }
        }
        continue
      }
      found += try copies(ofFile: id)
      try add(objects(of: id), storedUntil: Subject(id)?.level == .patient ? horizon : .latest)
      for study in try departures(.study, from: id) where try !keepsNames || isCorrected(study) {
        try add(objects(of: study.id), storedUntil: min(study.leftAt, horizon)) { !$0.isVisible }
      }
    }
    // A correction may have left the former copy of an instance in another series.
    let others = try found.filter { !isFormer($0) }.flatMap {
      try fileTable.copies(named: $0.file.instanceToken, at: order.site)
    }
    return found + others.filter { !$0.file.isVisible }
  }

  /// Whether a correction has given the copy's instance to another patient.
  func isFormer(_ copy: FileTable.Copy) -> Bool {
    formerFiles.contains(copy.file.fileID) || formerObjects.contains(copy.objectID.bytes)
  }

  /// Returns the removed copies of pictures that were stored again for another patient. The former
  /// copy still has its file name, and its erasure loses no picture.
  func formerPictures() throws -> [FileTable.Copy] {
    let studies = try patients.flatMap(studies(of:))
    var left = try (Set(patients).union(parents(of: studies))).inOrder.flatMap {
      try departures(.study, from: $0)
    }
    let present = try patients.flatMap(children(of:))
    left += try Set(studies + present).inOrder.flatMap { try departures(.series, from: $0) }
    return try left.flatMap { subject in
      try objects(of: subject.id).compactMap(objectTable.entry(_:))
        .filter { $0.storedAt <= subject.leftAt && $0.visibleFiles < $0.keptFiles }
        .flatMap { entry in
          try fileTable.files(of: entry)
            .filter { try !$0.isVisible && !$0.erased && fileTable.has($0.fileID, at: order.site) }
            .map { FileTable.Copy(objectID: entry.id, site: entry.site, file: $0) }
        }
    }
  }

  func copies(ofFile id: [UInt8]) throws -> [FileTable.Copy] {
    guard let file = FileID(id) else { return [] }
    return try fileTable.copies(of: file).filter { $0.site == order.site && !$0.file.erased }
  }

  func objects(of id: [UInt8]) throws -> [ObjectID] {
    try names.objects(below: id).map(\.objectID).sorted()
  }

  // MARK: Subjects

  /// Whether the site has anything under this id.
  func exists(_ id: [UInt8]) throws -> Bool {
    // An owner describes a patient without any file only if it keeps that person's statements.
    if reachesStatements, let patient = described[id], patient.studyIDs.isEmpty,
      patient.formerFiles.isEmpty, patient.formerObjects.isEmpty
    {
      return true
    }
    return try !copies(ofFile: id).isEmpty
      || [RowKind.object, .series, .study].contains { try rows.hasChild($0, of: id) }
      || described[id]?.studyIDs.contains { try rows.hasChild(.series, of: $0) } == true
      || described[id]?.formerFiles.contains { try !copies(ofFile: $0).isEmpty } == true
  }

  /// Whether a patient has other studies than the officers have seen. A merge, a split, a move or
  /// an upload has then come between.
  func hasChangedPatient() throws -> Bool {
    try order.patients.contains { patient in
      try Set(storedStudies(of: patient.patientID)) != Set(patient.studyIDs.filter(hasObjects))
    }
  }

  func hasObjects(_ id: [UInt8]) throws -> Bool {
    try database.hasRow("names WHERE site = ? AND name = ?", [.text(order.site), .blob(id)])
  }

  private func storedStudies(of patient: [UInt8]) throws -> [[UInt8]] {
    try database.all(
      "SELECT DISTINCT study FROM names WHERE site = ? AND name = ? ORDER BY study",
      [.text(order.site), .blob(patient)]
    ) { $0.blob(0) }
  }

  /// Returns the studies of a patient that the order covers.
  func studies(of patient: [UInt8]) throws -> [[UInt8]] {
    if let shown = described[patient] { return shown.studyIDs }
    return try storedStudies(of: patient).filter { study in
      try !isRepeated
        || objects(of: study).contains { try objectTable.entry($0)?.storedAt ?? .latest <= horizon }
    }
  }

  /// Returns the ids and tokens that the order bars, besides those of files.
  func barredNames() throws -> [[UInt8]] {
    var barred = order.subjectIDs.filter { Subject($0)?.level != .file }
    for patient in patients {
      barred += try studies(of: patient) + (described[patient]?.tokens ?? [])
      // An older row may also have the tokens of a stranger who was split off later.
      guard !isRepeated else { continue }
      for name in try typedRowIndex(of: order.site).names(.attached(to: patient)) {
        barred += try rows.facts(.typed, name.id).tokens
      }
    }
    return try barred + accessionTokens()
  }

  /// Returns the tokens of the covered studies' accession numbers, by which results name them.
  private func accessionTokens() throws -> [[UInt8]] {
    guard reachesStatements else { return [] }
    var tokens: Set<[UInt8]> = []
    for study in try namedStudies + patients.flatMap(studies(of:)) {
      // One object is not enough: a PDF may lack the number. A replaced one may have a wrong one.
      let entries = try objects(of: study).compactMap(objectTable.entry(_:))
      let visible = entries.filter { $0.visibleFiles > 0 }
      // An object's first token is that of its series.
      for entry in visible.isEmpty ? entries : visible {
        tokens.formUnion(entry.tokens.dropFirst())
      }
    }
    return tokens.inOrder
  }

  /// Returns the patients whom any kept version of these studies names.
  func parents(of studies: [[UInt8]]) throws -> Set<[UInt8]> {
    Set(
      try studies.flatMap { study in
        try database.all(
          "SELECT parent FROM rows WHERE site = ? AND kind = ? AND id = ?", key(.study, study)
        ) { $0.blob(0) }
      })
  }

  /// Returns the studies whose present rows name this patient, also those without objects.
  func children(of patient: [UInt8]) throws -> [[UInt8]] {
    try database.all("SELECT id \(Self.children) AND replaced_at = 0", key(.study, patient)) {
      $0.blob(0)
    }.inOrder
  }

  /// Returns the studies or series that belonged to this parent, and now belong to another one.
  func departures(_ kind: RowKind, from parent: [UInt8]) throws -> [Departure] {
    try database.all(
      "SELECT id, max(replaced_at), max(version) \(Self.children) GROUP BY id"
        + " HAVING min(replaced_at) > 0 ORDER BY id", key(kind, parent)
    ) { Departure(id: $0.blob(0), leftAt: $0.time(1), version: $0.integer(2)) }
  }

  /// Whether corrected files have moved the study. If staff have moved it, its removed files are
  /// those of its present patient.
  func isCorrected(_ study: Departure) throws -> Bool {
    try database.hasRow(
      """
      rows s CROSS JOIN rows o INDEXED BY rows_by_command
        ON o.site = s.site AND o.command = s.command AND o.written_at = s.written_at
      WHERE s.site = ? AND s.kind = ? AND s.id = ? AND s.version = ? AND o.kind = ?
      """, key(.study, study.id) + [.integer(study.version + 1), .number(RowKind.object.rawValue)])
  }

  static let children =
    "FROM rows INDEXED BY rows_by_parent WHERE site = ? AND kind = ?"
    + " AND parent = ? AND parent != x''"

  func key(_ kind: RowKind, _ id: [UInt8]) -> [DatabaseValue] {
    [.text(order.site), .number(kind.rawValue), .blob(id)]
  }
}
