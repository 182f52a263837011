import Base
import Keys
import Messages
import SQLite

/// Deletes what rows outside the erased subjects still say about them.
extension ErasureScope {
  /// Deletes the former rows of all patients who once had one of the erased studies, because they
  /// have the erased person's names. Call it while the studies still have their rows.
  func forgetFormerPatients() throws {
    let studies = try patients.flatMap(studies(of:)) + namedStudies
    let tokens = Set(order.patients.flatMap(\.tokens))
    for patient in try parents(of: studies).union(patients).inOrder {
      for name in try rows.typedRows(below: patient) {
        try forgetHistory(of: name, at: order.site)
        // In an older state, a stranger may share this row. The owner derives it again.
        let facts = try rows.facts(.typed, name.id)
        if isRepeated, facts.effect == .attached, facts.tokens.contains(where: tokens.contains) {
          try rows.drop(name)
        }
      }
      // A merge leaves the labels of the former id behind.
      if try keepsNames && erasedNames(of: order.site).entry(patient).erasure == order.number {
        try rows.drop(RowName(.labels, patient))
      }
    }
    for patient in order.patients { try rows.drop(RowName(.labels, patient.patientID)) }
  }

  /// Deletes the former labels of the studies and series that have left an erased patient, because
  /// they have that person's reports. Call it while the rows still show who has left.
  func forgetDepartedLabels() throws {
    let former = try patients.flatMap { try departures(.study, from: $0) }
    let studies = try patients.flatMap(children(of:)) + former.map(\.id)
    let decided = try patients.flatMap { try decidedStudies(withStatementsOf: $0) }
    var left = try studies.flatMap { try departures(.series, from: $0) }
    for study in former + decided {
      left.append(study)
      left += try rows.names(.series, below: study.id).map {
        Departure(id: $0.id, leftAt: study.leftAt, version: study.version)
      }
    }
    for subject in left {
      let files = try rows.names(.labels, below: subject.id)
      for name in [RowName(.labels, subject.id)] + files {
        try forgetHistory(of: name, at: order.site, writtenUntil: subject.leftAt)
      }
      // The owner erases the statements that it keeps, but finds no deleted row.
      for name in try rows.typedRows(below: subject.id)
      where try rows.facts(.typed, name.id).deleted {
        try forgetHistory(of: name, at: order.site)
      }
    }
  }

  /// Returns the studies at which this patient's kept statements have changed, each with the time
  /// of the last change. Until then they may have been labels again, as between a decision and its
  /// undo.
  private func decidedStudies(withStatementsOf patient: [UInt8]) throws -> [Departure] {
    // Masters do not know the types of rows (docs/formats/rows.md#kept-statements).
    let digest = sha256(Array("SFMedIR/typed/1 row 24 ".utf8) + patient)
    let token = Array(digest.prefix(ObjectLimits.tokenBytes))
    var found: [Departure] = []
    for name in try typedRowIndex(of: order.site).names(.token(token)) {
      found += try database.all(
        "SELECT parent, written_at, version FROM rows"
          + " WHERE site = ? AND kind = ? AND id = ? ORDER BY version DESC LIMIT 1",
        key(.typed, name.id)
      ) { Departure(id: $0.blob(0), leftAt: $0.time(1), version: $0.integer(2)) }
    }
    return found.filter { $0.version > 1 && Subject($0.id)?.level == .study }
  }

  /// Deletes the former versions that name an erased patient or study, and so keep its rows.
  func dropRows() throws {
    if order.wholeSite { return try rows.dropAll() }
    for id in order.subjectIDs {
      for study in try Subject(id)?.level == .study ? [id] : children(of: id)
      where try !keepsNames || !hasObjects(study) {
        try dropFormer(.series, of: study)
      }
      if Subject(id)?.level == .patient { try dropFormer(.study, of: id) }
    }
    for study in order.patients.flatMap(\.studyIDs) { try dropFormer(.series, of: study) }
  }

  private func dropFormer(_ kind: RowKind, of parent: [UInt8]) throws {
    try database.query("DELETE \(Self.children) AND replaced_at > 0", key(kind, parent))
    try rows.dropIfEmpty(parent, of: kind)
  }

  /// Deletes the former versions of the erased patients' consent rows. The owner has taken the
  /// Patient ID out of the present ones by now, unless another patient has it.
  func forgetConsents() throws {
    let ids = try database.all(
      """
      SELECT DISTINCT name FROM erased_names e INDEXED BY erased_names_by_order CROSS JOIN rows r
        ON r.site = e.site AND r.kind = ? AND r.id = e.name
      WHERE e.number = ? AND e.site = ? ORDER BY name
      """, [.number(RowKind.consent.rawValue), .order(order.number), .text(order.site)]
    ) { $0.blob(0) }
    for id in ids { try forgetHistory(of: RowName(.consent, id), at: order.site) }
  }

  /// Deletes the former rows of the patients who have lost a study that the order names. If that
  /// study was a stranger's, the owner has taken those names out of the present row by now.
  func forgetFormerAliases() throws {
    for study in namedStudies {
      let patients = try database.all(
        "SELECT file_id FROM erasures WHERE number = ? AND object_id = ? AND file_id != object_id",
        [.order(order.number), .blob(study)]
      ) { $0.blob(0) }
      for name in try patients.flatMap(rows.typedRows(below:)) {
        try forgetHistory(of: name, at: order.site)
      }
    }
  }

  /// Deletes former versions of lists from before the order. Masters cannot read which of them name
  /// erased files. So all lists lose them if their site could see these files, and else only those
  /// that have changed since. Below level 2 only the latter do.
  func forgetLists() throws {
    // The clocks of the key control entity and the leader may differ by a minute.
    let skew = Duration.seconds(60)
    let time = Timestamp(milliseconds: order.orderedAtMilliseconds)
    let hasShared = try database.hasRow(
      "key_usage WHERE site = ? AND kind = ? AND scope != ?",
      [
        .text(order.site), .number(KeyKind.image.rawValue),
        .text(KeyName.image(CollectionName(site: order.site, stated: "")).scope),
      ])
    for site in try sitesWithKeys() {
      let takesAll = keepsNames && (site == order.site || hasShared)
      let changed = try database.all(
        "SELECT kind, id FROM rows WHERE site = ? AND kind = ? GROUP BY id"
          + " HAVING max(replaced_at) >= ?",
        [.text(site), .number(RowKind.list.rawValue), takesAll ? .integer(1) : .time(time - skew)],
        RowName.init)
      for name in changed
      where try takesAll || rowTable(of: site).present(name)?.stated.deleted == false {
        try forgetHistory(of: name, at: site, writtenUntil: time + skew)
      }
    }
  }

  private func forgetHistory(of name: RowName, at site: String, writtenUntil: Timestamp = .latest)
    throws
  {
    // A released hold stops expiry for as long as it has its history.
    guard try rowTable(of: site).facts(name.kind, name.id).effect != .hold else { return }
    let former =
      "rows WHERE site = ? AND kind = ? AND id = ? AND replaced_at > 0 AND written_at <= ?"
    let values: [DatabaseValue] = [
      .text(site), .number(name.kind.rawValue), .blob(name.id), .time(writtenUntil),
    ]
    let versions = try database.all("SELECT version FROM \(former)", values) { $0.integer(0) }
    try database.query("DELETE FROM \(former)", values)
    // Only level 3 forgets versions that can have references.
    for version in versions { try rowReferences(of: site).remove(name, version: version) }
    let table = rowTable(of: site)
    if try table.present(name)?.stated.deleted == true, try table.versions(of: name).count == 1 {
      try table.drop(name)
    }
  }
}
