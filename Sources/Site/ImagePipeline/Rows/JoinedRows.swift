import Base
import Cases
import Keys
import Messages
import SiteMessages
import SiteRules

/// The rows of a record, verified along the chain from its object to its patient.
struct JoinedRows: Sendable {
  let keys: ObjectKeys
  let lineage: Lineage
  let object: RowFacts
  let consents: [[UInt8]]
  let seriesCollection: String
  let isOwn: Bool
  /// The row of the check of pixels. The view for researchers needs its own form too.
  private(set) var check: SeriesCheck?
  private(set) var isWithheld = false
  /// The open doubts about the study. Other sites get none.
  private(set) var doubts: [StudyDoubt] = []
  /// How the files differ from their patient. It is known after ``compare(_:)``.
  private(set) var misnaming = Misnaming.unspecified
  /// The patient's record, until the files are compared with it.
  private var person: PatientRecord?
  /// The Patient ID of the study, or empty.
  private(set) var patient = ""
  private(set) var labels: [Subject: [Label]] = [:]
  private(set) var plain: [RowName: PlainRow] = [:]
  private(set) var attached: [AttachedValue] = []
  private(set) var flaw: PipelineError?

  /// The types of rows by which the gate decides. It needs their own values for researchers too.
  private static let gateTypes = [SeriesCheck.rowType, StudyDoubts.rowType, PatientRecord.rowType]
    .map(\.number)

  var isShared: Bool {
    !isWithheld && !object.collection.isEmpty && object.collection == seriesCollection
  }

  init(_ record: ObjectRecord, keys ring: KeyRing) throws(PipelineError) {
    // If this returned the row, optimised code would seem to throw (see CONTRIBUTING.md).
    func place(_ kind: RowKind, _ id: [UInt8]?) throws(PipelineError) -> Int {
      guard let at = record.rows.firstIndex(where: { $0.kind == kind && $0.id == id }) else {
        throw .malformedRecord("it lacks the row '\(RowName(kind, id ?? []))'")
      }
      return at
    }
    guard Set(record.rows.map(\.name)).count == record.rows.count else {
      throw .malformedRecord("it has a row twice")
    }
    let objectRow = try record.rows[place(.object, record.objectID)]
    let series = try record.rows[place(.series, objectRow.facts?.parent)]
    let study = try record.rows[place(.study, series.facts?.parent)]
    guard let seriesID = SeriesID(series.id), let studyID = StudyID(study.id),
      let patientID = PatientID(study.facts?.parent ?? [])
    else { throw .malformedRecord("a row names no parent") }
    lineage = Lineage(patient: patientID, study: studyID, series: seriesID)
    object = objectRow.facts ?? RowFacts()
    consents = study.facts?.consents ?? []
    seriesCollection = series.facts?.collection ?? ""
    isOwn = ring.isAt(record.site)

    let cipher = RowCipher(site: record.site, keys: ring)
    // A master must not pass the pseudonymised file off as the original.
    if ring.isAt(record.site) {
      let opened = try cipher.open(objectRow)
      guard let key = opened.objectKey else { throw .malformedRecord("its row has no key") }
      let own = ObjectKeys(own: key)
      keys = ring.opensOnlyPseudonymised ? ObjectKeys(shared: own.shared) : own
      plain[opened.name] = opened
      joinOwn(record.rows.filter { $0.kind != .object && $0.kind != .typed }, cipher)
      joinTyped(record.rows) { (sealed) throws(PipelineError) in
        let row = try cipher.open(sealed)
        return ring.opensOnlyPseudonymised && !Self.gateTypes.contains(row.facts.type)
          ? (row.content.sharedValue, nil) : (row.content.value, row)
      }
      if ring.opensOnlyPseudonymised {
        // The pseudonymised summary does not say whose values it has.
        if person != nil { compare(try CaseView.summary(of: record, own).common) }
        keepSharedParts()
      }
    } else {
      let share = try cipher.openShare(objectRow)
      keys = ObjectKeys(shared: share.object)
      let studyKey = try cipher.openShared(series, under: share.series).keys[0]
      _ = try cipher.openShared(study, under: studyKey)
      for row in record.rows where row.kind == .labels {
        joinShared(row, under: row.id == study.id ? studyKey : share.series, cipher)
      }
      joinTyped(record.rows) { (row) throws(PipelineError) in
        let key = row.facts?.parent == study.id ? studyKey : share.series
        return (try cipher.openShared(row, under: key).message.value, nil)
      }
    }
    // The label of a wider level must not stand in for one that cannot be read.
    if flaw != nil { labels = [:] }
  }

  /// Compares the original files with their patient. Only the first call has an effect.
  mutating func compare(_ files: FileMetadata?) {
    guard let record = exchange(&person, with: nil) else { return }
    misnaming = record.misnaming(of: files)
  }

  /// Verifies at the own site that the parts for other sites decrypt, and agree with the own parts.
  func verifySharedParts(of record: ObjectRecord, _ cipher: RowCipher) throws(PipelineError) {
    let rows = Dictionary(record.rows.map { ($0.name, $0) }) { $1 }
    guard let objectRow = rows[RowName(.object, record.objectID)],
      let series = rows[RowName(.series, lineage.series.bytes)]
    else { preconditionFailure("these rows were joined from another record") }
    let seriesKey = try cipher.seriesKey(in: objectRow)
    if !object.collection.isEmpty {
      let share = try cipher.openShare(objectRow)
      guard share.object == keys.shared, share.series == seriesKey else {
        throw .malformedRecord("it gives other sites false keys")
      }
    }
    let studyKey = try cipher.openShared(series, under: seriesKey).keys[0]
    for row in record.rows where [.study, .labels].contains(row.kind) {
      if row.id == lineage.patient.bytes, row.shared.isEmpty { continue }
      let key = row.id == lineage.study.bytes ? studyKey : seriesKey
      let stated = try cipher.openShared(row, under: key).message.labels
      guard stated == plain[row.name]?.content.sharedLabels else {
        throw .malformedRecord("the row '\(row.name)' gives other sites false labels")
      }
    }
    for row in record.rows where row.kind == .typed {
      let own = try cipher.open(row).content.sharedValue
      if row.shared.isEmpty { continue }
      let key = row.facts?.parent == lineage.study.bytes ? studyKey : seriesKey
      guard try cipher.openShared(row, under: key).message.value == own else {
        throw .malformedRecord("the row '\(row.name)' gives other sites a false value")
      }
    }
  }

  /// Adds the typed rows of the object's subjects. A row that cannot be opened or understood is
  /// left out, unless it is required: then the object is withheld.
  private mutating func joinTyped(
    _ rows: [SealedRow],
    opening open: (SealedRow) throws(PipelineError) -> (value: [UInt8], own: PlainRow?)
  ) {
    let subjects = lineage.subjects.map(\.bytes)
    for row in rows where row.kind == .typed {
      guard let facts = row.facts, subjects.contains(facts.parent), !facts.deleted else { continue }
      guard RowType(of: facts) != nil, let opened = try? open(row) else {
        if facts.isRequired { isWithheld = true }
        continue
      }
      plain[row.name] = opened.own
      if opened.own == nil, opened.value.isEmpty { continue }
      if facts.type == SeriesCheck.rowType.number {
        if facts.parent == lineage.series.bytes { check = try? SeriesCheck(decoding: opened.value) }
        continue
      }
      if isOwn { noteForGate(opened.value, of: facts) }
      attached.append(AttachedValue(type: facts.type, bytes: opened.value))
    }
  }

  private mutating func noteForGate(_ value: [UInt8], of facts: RowFacts) {
    if facts.type == PatientRecord.rowType.number {
      person = try? PatientRecord(decoding: value)
    } else if facts.type == StudyDoubts.rowType.number {
      let stored = try? StudyDoubts(decoding: value)
      if stored == nil { isWithheld = true }
      doubts += stored?.open ?? []
    }
  }

  private mutating func joinOwn(_ rows: [SealedRow], _ cipher: RowCipher) {
    for sealed in rows {
      do throws(PipelineError) {
        let row = try cipher.open(sealed)
        try row.content.labels.checkInPipeline()
        plain[row.name] = row
        if sealed.kind == .labels { add(row.content.labels, of: sealed) }
        if row.name == RowName(.study, lineage.study.bytes) { patient = row.content.patient }
        if row.facts.withheld, consents.contains(sealed.id) { isWithheld = true }
      } catch {
        flaw = error
        if sealed.kind != .labels { isWithheld = true }
      }
    }
  }

  /// Forgets all that other sites do not learn from the rows.
  private mutating func keepSharedParts() {
    let stored = labels
    for (subject, own) in stored {
      let above = lineage.subjects.prefix { $0 != subject }
      let valid = own.valid(under: above.reduce([]) { $0.overridden(by: stored[$1] ?? []) })
      // A withdrawal of one code repeats the other codes of the wider level.
      let isRepeated = !valid.allSatisfy { $0.value.isEmpty || own.contains($0) }
      let leaving = (isRepeated ? Array(above) : [subject]).flatMap {
        plain[RowName(.labels, $0.bytes)]?.content.leavingDiagnoses ?? []
      }
      let shared = valid.forOtherSites(where: leaving.contains)
      labels[subject] = subject.level == .patient ? nil : shared.map { $0.at(subject.level) }
    }
    patient = ""
    plain = [:]
    attached.removeAll { Self.gateTypes.contains($0.type) }
  }

  private mutating func joinShared(_ row: SealedRow, under key: SecretBytes, _ cipher: RowCipher) {
    do throws(PipelineError) {
      let stated = try cipher.openShared(row, under: key).message.labels
      try stated.checkInPipeline()
      let shared = stated.forOtherSites { _ in true }
      add(shared.isEmpty && !stated.isEmpty ? [Label(key: Label.diagnosis)] : shared, of: row)
    } catch {
      flaw = error
    }
  }

  private mutating func add(_ stored: [Label], of row: SealedRow) {
    guard let subject = Subject(row.id) else { return }
    // A master could otherwise give a file the id and the labels of one in another series.
    guard subject.level != .file || row.facts?.parent == lineage.series.bytes else { return }
    labels[subject] = stored.map { $0.at(subject.level) }
  }
}
