import Base
import ImagePipeline
import Keys
import Messages
import RPC
import SiteMessages
import SiteRules

/// A change in preparation: what was read from the leader, and the rows to write.
///
/// A draft serves one attempt. Its commit fails if another commit has changed its rows meanwhile.
package final class Draft {
  /// How much a lookup returns.
  package enum Depth {
    /// One object of each study.
    case samples
    /// One object of each study, and the descriptions of the named files.
    case descriptions
    /// All objects, with the labels of their files.
    case objects
    /// All objects with all their files.
    case everything
  }

  package let owner: Owner
  package let context: CallContext
  package let naming: SiteNaming
  package private(set) var found = FoundObjects()
  private var stored: [RowName: PlainRow] = [:]
  private var storedByToken: [[UInt8]: Set<RowName>] = [:]
  /// The ids and tokens of typed rows that were looked up.
  package private(set) var typedNames: Set<[UInt8]> = []
  /// The rows that do not open. `stored` has harmless values in their place.
  package private(set) var damaged: Set<RowName> = []
  /// The ids of visible files that have lost their shadows or their key. An upload of the same file
  /// must replace them.
  package private(set) var lost: Set<FileID> = []
  private var edited: [RowName: PlainRow] = [:]
  /// The typed rows to which an edit has given a token. A later edit may have taken it away.
  private var editedByToken: [[UInt8]: Set<RowName>] = [:]
  private var conditions: Set<RowName> = []
  private var absent: [RowName] = []
  /// What the masters have under each surveyed name.
  package private(set) var surveys: [[UInt8]: NameSurvey] = [:]
  package var patients = PatientWork()
  package var heldReports = HeldReportWork()
  var passages = PassageWork()
  private var countedTokens: Set<[UInt8]> = []
  package var erased = DraftTombstones()
  /// The commands that the draft takes back.
  package var undone: Set<CommandID> = []
  /// Whether the undo takes back an unfinished import. That is no person's decision, so the same
  /// messages must apply when they come again.
  package var isTakeBack = false
  /// The id of the running import whose announcements the draft applies, or empty.
  package var importID: [UInt8] = []
  /// Whether the draft removes files because a rejection note declares them expired.
  package var removesExpired = false

  package init(at owner: Owner, _ context: CallContext) throws {
    self.owner = owner
    self.context = context
    naming = try owner.naming
  }

  // MARK: Reading

  /// Looks up ids and tokens at the leader, and adds the objects and rows to the draft.
  ///
  /// - Parameters:
  ///   - study: the study whose rejection notes count.
  ///   - typed: ids and tokens of typed rows. Attached rows also come with their objects.
  ///   - surveyed: ids and tokens of patients, for `surveys`.
  package func load(
    _ names: some Sequence<[UInt8]>, _ depth: Depth, study: StudyID? = nil, typed: [[UInt8]] = [],
    surveyed: [[UInt8]] = []
  ) async throws {
    var parts = [Set(names), Set(typed), Set(surveyed)].map {
      Array($0.subtracting([[]])).parts(of: RowLimits.lookupNames)[...]
    }
    typedNames.formUnion(typed)
    while !parts.allSatisfy(\.isEmpty) || erased.hasQuestions {
      let part = parts[0].popFirst() ?? []
      var request = LookupRequest(
        names: part, samples: [.samples, .descriptions].contains(depth),
        withAllFiles: depth == .everything,
        withDescriptions: depth == .descriptions, studyID: study?.bytes ?? [],
        typedNames: parts[1].popFirst() ?? [])
      request.surveyedNames = parts[2].popFirst() ?? []
      request.tombstoneNames = erased.takeQuestions()
      let replies = try await owner.rows.collect(MasterCloudMethods.lookup, request, context)
      erased.add(replies.flatMap(\.erasedNames), for: request.tombstoneNames)
      let records = replies.flatMap(\.records).filter { $0.site == owner.identity.site }
      let rows = records.flatMap(\.rows) + replies.flatMap { $0.consents + $0.typedRows }
      let ring = await owner.keys.ring(opening: rows, at: owner.identity.site)
      let objects = try await compute(sizeBytes: records.count << 14) {
        records.compactMap { FoundObject($0, keys: ring) }
      }
      found.add(objects, replies.flatMap(\.matches), for: part)
      for object in objects { stored.merge(object.view?.rows ?? [:]) { known, _ in known } }
      try add(rows, keys: ring)
      for name in request.surveyedNames { surveys[name] = NameSurvey() }
      for survey in replies.flatMap(\.surveys) { surveys[survey.name] = survey }
      if typedNames.contains(KeptOut.keysRow.id) {
        let hasImports = before(KeptOut.keysRow).version > 0
        owner.hasImports.withLock { $0 = hasImports }
      }
    }
  }

  /// Assumes that the rows do not exist, which saves a lookup. The commit fails if one of them
  /// exists.
  func assumeAbsent(_ names: [RowName]) { absent += names }

  /// Assumes that no stored, merged or erased patient has this id. That saves a lookup, and the
  /// commit fails if it is wrong.
  func assumeNew(_ patient: PatientID) {
    surveys[patient.bytes] = NameSurvey()
    assumeAbsent([.patient(patient)])
    depend(onToken: patient.bytes)
    // Masters refuse an erased study or series by themselves.
    erased = DraftTombstones()
    erased.add([], for: [patient.bytes])
    erased.depend(on: patient.bytes)
  }

  /// Asks the leader which of these stored files have lost their shadows or their key for good, and
  /// adds them to `lost`.
  package func findLost(among ids: [FileID]) async throws {
    if ids.isEmpty { return }
    let reply = try await owner.ask(
      MasterCloudMethods.hasFiles, HasFilesRequest(names: ids.map(\.bytes)), context)
    lost.formUnion(zip(ids, reply.stored).filter { !$1 }.map(\.0))
  }

  /// Reads one row by its name. This also finds a row without an object, such as a study whose
  /// series have all moved.
  package func load(row name: RowName) async throws {
    guard stored[name] == nil, name.kind != .consent || surveys[name.id] == nil else { return }
    let request = ReadRowsRequest(selection: .kind(name.kind), id: name.id)
    try add(try await owner.rows.read(request, context).rows, keys: owner.keys.ring)
  }

  /// Opens the current versions of rows, and adds them to the draft. Throws if a row needs a key
  /// that this daemon has not received yet.
  package func add(_ rows: [SealedRow], keys ring: KeyRing) throws(PipelineError) {
    let cipher = RowCipher(site: owner.identity.site, keys: ring)
    for row in rows where stored[row.name] == nil {
      do { stored[row.name] = try cipher.open(row) } catch {
        if case .keyMissing(let key, let version) = error, version > ring.versions(key).last ?? 0 {
          throw error
        }
        damaged.insert(row.name)
        stored[row.name] = PlainRow(inPlaceOf: row)
      }
    }
    for name in Set(rows.lazy.filter { $0.kind == .typed }.map(\.name)) {
      for token in before(name).facts.tokens { storedByToken[token, default: []].insert(name) }
    }
  }

  /// Returns a row as it is stored, or an empty row if the draft has not read it.
  package func before(_ name: RowName) -> PlainRow { stored[name] ?? PlainRow(name) }

  /// Returns the loaded rows of a type as they are stored.
  package func storedRows(of type: RowType) -> [PlainRow] {
    stored.values.filter { $0.facts.type == type.number }
  }

  /// Returns the loaded typed rows that will have this token after the commit, in order.
  package func rows(withToken token: [UInt8]) -> [PlainRow] {
    let names = storedByToken[token, default: []].union(editedByToken[token, default: []])
    return names.map { self[$0] }.filter { $0.facts.tokens.contains(token) }
      .sorted { $0.name.id.lexicographicallyPrecedes($1.name.id) }
  }

  // MARK: Changing

  /// Accesses a row as it will be after the commit.
  package subscript(name: RowName) -> PlainRow {
    get { edited[name] ?? before(name) }
    set {
      edited[name] = newValue
      for token in newValue.facts.tokens where name.kind == .typed {
        editedByToken[token, default: []].insert(name)
      }
    }
  }

  /// Makes the commit fail if another commit changes this row, even if the draft does not write it.
  package func depend(on name: RowName) { conditions.insert(name) }

  /// Makes the commit fail if another commit changes how many typed rows have this token. The draft
  /// must have loaded the token.
  package func depend(onToken token: [UInt8]) {
    guard !token.isEmpty, countedTokens.count < RowLimits.lookupNames else { return }
    countedTokens.insert(token)
  }

  /// Returns the subject's own labels as they will be after the commit.
  package func labels(of subject: Subject) -> [Label] { self[.labels(subject)].content.labels }

  package func isWithheld(_ study: StudyID) -> Bool {
    self[.study(study)].facts.consents.contains { self[RowName(.consent, $0)].facts.withheld }
  }

  /// Returns the patient and the study that a series will have after the commit, or nil if the
  /// draft lacks their rows.
  package func lineage(of series: SeriesID) -> Lineage? {
    guard let study = StudyID(self[.series(series)].facts.parent),
      let patient = PatientID(self[.study(study)].facts.parent)
    else { return nil }
    return Lineage(patient: patient, study: study, series: series)
  }

  /// Returns the consents on which a study will depend after the commit.
  package func consents(of study: StudyID) -> [ConsentToken] {
    self[.study(study)].facts.consents.compactMap { ConsentToken($0) }
  }

  /// Makes a study depend on the consent of further patients, and keeps its present ones. Throws
  /// `SeveralPatients` if the study would have too many.
  package func add(consents: [ConsentToken], to study: StudyID) throws(RPCError) {
    let all = try self.consents(of: study, adding: consents)
    self[.study(study)].facts.consents = all
  }

  /// Returns the consents of a study with further ones. Throws `SeveralPatients` if these are too
  /// many.
  package func consents(of study: StudyID, adding consents: [ConsentToken]) throws(RPCError)
    -> [[UInt8]]
  {
    var all = self[.study(study)].facts.consents
    for token in consents.map(\.bytes) where !all.contains(token) { all.append(token) }
    guard all.count <= RowLimits.consents else {
      throw RPCError(.severalPatients, "a study may have had \(RowLimits.consents) Patient IDs")
    }
    return all
  }

  package func isVisible(_ copy: FileCopy) -> Bool {
    !copy.file.isGone && !self[copy.object.row].facts.removed.contains(copy.file.number)
  }

  /// Whether the file is visible without the changes of this draft.
  package func wasVisible(_ copy: FileCopy) -> Bool {
    !before(copy.object.row).facts.removed.contains(copy.file.number)
  }

  package func visibleFiles(of object: FoundObject) -> [FileCopy] {
    let removed = Set(self[object.row].facts.removed)
    return found.files(of: object).filter { !removed.contains($0.file.number) }
  }

  /// Returns the loaded files of a subject that will be visible after the commit.
  package func visibleFiles(of subject: Subject) -> [FileCopy] {
    subject.level == .file
      ? found.copies(subject.bytes).filter(isVisible)
      : found.objects(of: subject).flatMap(visibleFiles)
  }

  /// Returns the visible file that has the same id or the same instance as a removed copy, if any.
  package func rival(of copy: FileCopy) -> FileCopy? {
    (found.copies(copy.file.fileID) + found.copies(copy.file.instanceToken)).first(where: isVisible)
  }

  package func set(_ copies: [FileCopy], removed: Bool) {
    for (row, files) in Dictionary(grouping: copies, by: \.object.row) {
      let present = Set(self[row].facts.removed)
      let numbers = files.map(\.file.number)
      self[row].facts.removed = (removed ? present.union(numbers) : present.subtracting(numbers))
        .sorted()
    }
  }

  /// Runs one of many edits. If the edit throws, the named rows get their former values back.
  func atomically<Value>(touching names: [RowName], _ edit: () throws -> Value) rethrows -> Value {
    let saved = names.map { edited[$0] }
    do { return try edit() } catch {
      for (name, row) in zip(names, saved) { edited[name] = row }
      throw error
    }
  }

  // MARK: The result

  /// The rows to write. They are valid in this order, also if they need several commits: parents
  /// come before their children, and a file is removed before another one takes its place.
  package var changes: [PlainRow] {
    let early = [UnknownDiagnoses.rowType.number, KeptStatements.rowType.number]
    func rank(_ row: PlainRow) -> UInt32 {
      // Masters let no file leave a hold.
      if row.facts.effect == .hold { return 0 }
      // The undo of an approval must find each diagnosis that has left, and a statement must be
      // kept before it leaves its labels.
      if early.contains(row.facts.type), !row.facts.deleted {
        return 2 * RowKind.labels.rawValue - 1
      }
      let restores = !Set(row.facts.removed).isSuperset(of: before(row.name).facts.removed)
      let isOfFile = row.name.kind == .labels && Subject(row.name.id)?.level == .file
      return 2 * row.name.kind.rawValue + (restores || isOfFile ? 1 : 0)
    }
    return edited.values.filter { damaged.contains($0.name) || $0.differs(from: before($0.name)) }
      .map { (rank: rank($0), row: $0) }.sorted { $0.rank < $1.rank }.map(\.row)
  }

  /// Throws `SealBroken` if writing a damaged row would replace the key of an object that keeps
  /// files. The true key may become readable again.
  func checkDamagedObjects() throws(RPCError) {
    for name in damaged where name.kind == .object {
      guard let row = edited[name], row.objectKey == before(name).objectKey else { continue }
      let isEmptied = found.object(of: name).map { row.facts.removed.count == $0.record.fileCount }
      guard isEmptied == true, !context.hasRemovalBudget else {
        throw RPCError(
          .sealBroken,
          "the key of the \(name) cannot be read; repair it with 'sfmedir undo', or remove the"
            + " whole object by this id")
      }
    }
  }

  /// Returns the row versions that the commit depends on. Written rows state their own versions and
  /// are left out, unless they were assumed absent: masters would skip the first version of a row
  /// that exists.
  func conditions(besides written: [PlainRow]) -> [RowVersion] {
    conditions.subtracting(written.map(\.name)).union(absent).map {
      RowVersion(kind: $0.kind, id: $0.id, version: before($0).version)
    }
  }

  /// Returns how many rows besides the written ones must have each token that the commit depends
  /// on.
  func tokenCounts(besides written: [PlainRow]) -> [TokenCount] {
    let own = Set(written.map(\.name))
    return countedTokens.sorted { $0.lexicographicallyPrecedes($1) }.map {
      TokenCount(token: $0, rows: UInt32(storedByToken[$0, default: []].subtracting(own).count))
    }
  }
}

extension PlainRow {
  /// Creates a substitute for a row whose key is lost or whose seal is broken, so that a person can
  /// remove its files and store them again. The facts of such a row are not authentic, so the
  /// substitute is in no shared collection.
  fileprivate init(inPlaceOf row: SealedRow) {
    self.init(row.name)
    version = row.version
    facts = row.facts ?? RowFacts()
    facts.collection = ""
    facts.withheld = row.kind == .consent
    guard row.kind == .object else { return }
    objectKey = SecretBytes(randomCount: KeyRing.keyBytes, entropy: Runtime.entropy)
  }

  func differs(from other: PlainRow) -> Bool {
    if name.kind == .labels {
      return content.labels != other.content.labels
        || keptReferences != other.keptReferences && labelReferences != other.labelReferences
        || content.sharedDiagnoses != other.content.sharedDiagnoses
        || content.sharedDiagnoses != nil
          && content.namesPatient != other.content.namesPatient
    }
    return facts != other.facts || content.patient != other.content.patient
      || content.value != other.content.value || objectKey != other.objectKey
      || content.sharedValue != other.content.sharedValue
  }

  /// The time at which this version of the row was written, by its writer's clock.
  package var writtenAt: Timestamp { Timestamp(milliseconds: content.writtenAtMilliseconds) }
}

extension RowName {
  package static func consent(_ token: ConsentToken) -> RowName { RowName(.consent, token.bytes) }
  package static func study(_ id: StudyID) -> RowName { RowName(.study, id.bytes) }
  package static func series(_ id: SeriesID) -> RowName { RowName(.series, id.bytes) }
  package static func labels(_ subject: Subject) -> RowName { RowName(.labels, subject.bytes) }
}
