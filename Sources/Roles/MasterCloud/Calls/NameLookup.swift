import Base
import Enrollment
import MasterState
import Messages
import RPC

/// Answers `Lookup`.
struct NameLookup: Sendable {
  let queries: StateQueries
  let fetches: FetchPipeline
  let request: LookupRequest
  let call: ServerCall<LookupRequest, LookupReply>

  /// A part of the answer to one name.
  private enum Finding: Sendable {
    case name(NameMatch)
    case object(NameTable.Match, index: UInt32)
    case consent(RowName)
  }

  private static let idsInMatch = 1000
  /// The most patients and typed rows that a survey returns for one name.
  private static let surveyLimit = 8
  private var context: CallContext { call.context }
  private var site: String { context.identity.site }

  func answer() async throws {
    var matches: [NameMatch] = []
    var objects: [UInt32: [ObjectID]] = [:]
    var files: [ObjectID: Set<UInt32>] = [:]
    var consents: Set<RowName> = []
    for finding in try await queries.flatMap(Array(request.names.indices), context, findings) {
      switch finding {
      case .name(let match): matches.append(match)
      case .consent(let name): consents.insert(name)
      case .object(let match, let index):
        objects[index, default: []].append(match.objectID)
        files[match.objectID, default: []].formUnion(match.file.map { [$0] } ?? [])
      }
    }
    var output = Output(call: call)
    try await queries.stream(Array(consents), context) {
      try $0.row($1, at: site)
    } send: {
      try await output.add(LookupReply(consents: $0))
    }
    try await addTypedRows(to: &output)
    try await addSurveys(to: &output)
    try await addHolds(to: &output)

    let sent = try await addRecords(naming: files, to: &output)
    // The files of a deleted object may be in another object now.
    guard sent.count == files.count else {
      throw RPCError(.aborted, "an object was deleted during the lookup")
    }
    for var match in matches {
      var ids = objects[match.index, default: []][...]
      guard !ids.isEmpty || match.rejected || match.erased else { continue }
      repeat {
        match.objectIDs = ids.prefix(Self.idsInMatch).map(\.bytes)
        ids = ids.dropFirst(Self.idsInMatch)
        try await output.add(LookupReply(matches: [match]))
      } while !ids.isEmpty
    }
    try await output.finish(
      with: queries.read(context) { reader in
        let erased = try request.tombstoneNames.map(reader.erasedNames(of: site).entry)
        return LookupReply(
          level: try reader.level(),
          erasedNames: erased.filter { max($0.erasure, $0.admission) > 0 },
          clock: request.withClock ? try clock(reader) : nil)
      })
  }

  private func clock(_ reader: RecordReader) throws -> LeaderClock {
    LeaderClock(
      dateMilliseconds: Runtime.clock.wallMilliseconds(),
      runningMilliseconds: try reader.runningTime().milliseconds,
      firstStoredMilliseconds: try reader.objectTable.firstStored(at: site)?.milliseconds ?? 0)
  }

  private func addHolds(to output: inout Output) async throws {
    var found = try await queries.flatMap(request.heldNames, context) {
      [NameHolds(name: $1, holdIDs: try $0.holdTable(of: site).ids(under: $1))]
    }
    if let order = request.erasure {
      let ids = try await queries.read(context) { try $0.holdTable(of: site).ids(against: order) }
      found.append(NameHolds(holdIDs: ids))
    }
    for holds in found where !holds.holdIDs.isEmpty {
      try await output.add(LookupReply(holds: [holds]))
    }
    let names = Set(found.flatMap(\.holdIDs)).map { RowName(.typed, $0) }
    try await queries.stream(names, context) {
      try $0.row($1, at: site)
    } send: {
      try await output.add(LookupReply(typedRows: $0))
    }
  }

  private func addTypedRows(to output: inout Output) async throws {
    let names = try await queries.flatMap(request.typedNames, context) {
      try [RowName(.typed, $1)] + $0.typedRowIndex(of: site).names(.token($1))
    }
    var seen: Set<RowName> = []
    try await queries.stream(names.filter { seen.insert($0).inserted }, context) {
      try $0.row($1, at: site)
    } send: {
      try await output.add(LookupReply(typedRows: $0))
    }
  }

  private func addSurveys(to output: inout Output) async throws {
    let limit = Self.surveyLimit
    try await queries.stream(request.surveyedNames, context) { reader, name -> LookupReply? in
      let names = try reader.typedRowIndex(of: site).names(.token(name), limit: limit + 1)
      let patients = try reader.nameTable(of: site).patients(under: name, limit: limit + 1)
      let survey = NameSurvey(
        name: name, patientIDs: Array(patients.prefix(limit)),
        isCrowded: max(names.count, patients.count) > limit,
        erased: try reader.exclusionTable.isErased(name, at: site))
      var part = LookupReply(surveys: survey == NameSurvey(name: name) ? [] : [survey])
      part.typedRows = try names.prefix(limit).compactMap { try reader.row($0, at: site) }
      part.consents = try reader.row(RowName(.consent, name), at: site).map { [$0] } ?? []
      return part == LookupReply() ? nil : part
    } send: { parts in
      for part in parts { try await output.add(part) }
    }
  }

  private func findings(_ reader: RecordReader, _ place: Int) throws -> [Finding] {
    let name = request.names[place]
    let table = reader.nameTable(of: site)
    let objects = try table.matches(of: name, samples: request.samples)
    var match = NameMatch(
      index: UInt32(place), counts: objects.isEmpty ? nil : try table.counts(of: name))
    match.erased = try reader.exclusionTable.isErased(name, in: StudyID(request.studyID), at: site)
    if let token = InstanceToken(name), let study = StudyID(request.studyID) {
      match.rejected = try reader.exclusionTable.isRejected(token, in: study, at: site)
    }
    var findings = [Finding.name(match)] + objects.map { .object($0, index: match.index) }
    if let row = try reader.row(RowName(.consent, name), at: site) {
      findings.append(.consent(row.name))
    }
    return findings
  }

  /// Adds the records of these objects to the output, and returns the ids of those that still
  /// exist.
  private func addRecords(naming files: [ObjectID: Set<UInt32>], to output: inout Output)
    async throws -> Set<ObjectID>
  {
    var sent: Set<ObjectID> = []
    try await queries.records(with: .withoutRegions, context).stream(files.keys.sorted()) {
      reader, id in
      let numbers = files[id, default: []]
      return try reader.record(id, withPictures: request.withPictures) {
        request.withAllFiles || numbers.contains($0)
      }
    } send: { records in
      for record in records {
        let id = try RecordRules.objectID(record.objectID)
        sent.insert(id)
        let described = request.withDescriptions ? files[id, default: []] : []
        try await add(record, of: id, describing: described, to: &output)
      }
    }
    return sent
  }

  /// Adds a record to the output, several times if the descriptions of the files with these numbers
  /// do not fit one message.
  private func add(
    _ record: ObjectRecord, of id: ObjectID, describing numbers: Set<UInt32>,
    to output: inout Output
  ) async throws {
    if numbers.isEmpty { return try await output.add(LookupReply(records: [record])) }
    var rest = try await queries.read(context) { reader in
      try reader.requestedFiles(of: id) { numbers.contains($0.number) }
    }
    context.audit(files: rest.map(\.file.fileID))
    repeat {
      var part = record
      var files = rest.first(fitting: CallLimits.replyBytes - record.encodedByteCount)
      rest.removeFirst(files.count)
      try await fetches.describeIfReadable(&files, mayBeOld: false, within: context)
      for file in files.map(\.file) {
        guard let place = part.files.firstIndex(where: { $0.number == file.number }) else {
          continue
        }
        part.files[place] = file
        part.files[place].sealed?.sealedRemainder = []
      }
      try await output.add(LookupReply(records: [part]))
    } while !rest.isEmpty
  }
}

/// Joins small replies, so that most lookups need one message.
private struct Output {
  let call: ServerCall<LookupRequest, LookupReply>
  var reply = LookupReply()
  var bytes = 0

  mutating func add(_ part: LookupReply) async throws {
    let size = part.encodedByteCount
    if bytes > 0, bytes + size > CallLimits.replyBytes {
      try await call.send(exchange(&reply, with: LookupReply()))
      bytes = 0
    }
    bytes += size
    reply.matches += part.matches
    reply.records += part.records
    reply.consents += part.consents
    reply.typedRows += part.typedRows
    reply.surveys += part.surveys
    reply.holds += part.holds
  }

  mutating func finish(with last: LookupReply) async throws {
    try await add(last)
    reply.level = last.level
    reply.clock = last.clock
    reply.erasedNames = last.erasedNames
    try await call.send(reply)
  }
}
