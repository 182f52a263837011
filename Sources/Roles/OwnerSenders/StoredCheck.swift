import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Tells senders which files are stored and intact.
struct StoredCheck {
  private let draft: Draft
  private let owner: Owner
  private let context: CallContext

  init(at owner: Owner, _ context: CallContext) throws {
    self.owner = owner
    self.context = context
    draft = try Draft(at: owner, context)
  }

  static func register(on router: inout Router, at owner: Owner) {
    func add<Request, Reply>(
      _ method: Method<Request, Reply>,
      _ answer: @escaping @Sendable (StoredCheck, Request) async throws -> Reply
    ) {
      router.unary(method) { request, context in
        try await owner.admitted(context) { try await answer(Self(at: owner, context), request) }
      }
    }
    add(ImageOwnerMethods.checkFiles) { try await $0.files($1) }
    add(ImageOwnerMethods.checkInstances) { try await $0.instances($1) }
    add(ImageOwnerMethods.checkSpool) {
      try await SpoolSupport(draft: $0.draft, question: $1).answer()
    }
    add(ImageOwnerMethods.checkBarred) {
      CheckBarredReply(studies: try await ErasureRule.barred(among: $1.studies, in: $0.draft))
    }
    add(ImageOwnerMethods.compareStudies) {
      CompareStudiesReply(studies: try await StudyCheck($0.draft, $1).answers())
    }
    add(ImageOwnerMethods.doubtRefiled) { check, request in
      DoubtRefiledReply(
        studyUids: try await RefiledStudies.doubt(among: request.studies, at: owner, check.context))
    }
    add(ImageOwnerMethods.getBucketLag) { check, _ in
      let state = try await owner.ask(MasterCloudMethods.clusterStatus, Empty(), check.context)
      return BucketLag(milliseconds: state.bucketLagMilliseconds)
    }
  }

  func files(_ request: CheckFilesRequest) async throws -> CheckFilesReply {
    let digests = request.fileDigests
    guard digests.count <= RowLimits.targets, digests.allSatisfy({ $0.count == 32 }) else {
      throw RPCError(.invalidArgument, "a call may name \(RowLimits.targets) digests of 32 bytes")
    }
    let ids = digests.map { draft.naming.fileID(fileDigest: $0) }
    try await draft.load(ids.map(\.bytes), .samples)
    try await draft.findLost(among: ids.filter { !draft.found.copies($0.bytes).isEmpty })
    let replies = zip(UInt32(0)..., ids).map { index, id in
      var reply = StoreReply(index: index, fileID: id.bytes)
      if let copy = draft.found.copies(id.bytes).first(where: draft.isVisible) {
        reply.identify(id, in: copy.object.lineage, draft)
        reply.existed = copy.object.common.damage.isEmpty && !draft.lost.contains(id)
      }
      return reply
    }
    return CheckFilesReply(files: replies, timeMilliseconds: Runtime.clock.wallMilliseconds())
  }

  /// Answers `CheckInstances`. An instance is intact only if its description opens from the
  /// shadows.
  func instances(_ request: CheckInstancesRequest) async throws -> CheckInstancesReply {
    guard request.instanceUids.count <= RowLimits.targets else {
      throw RPCError(.invalidArgument, "a call may name \(RowLimits.targets) instances")
    }
    let series = SeriesQuestion(
      study: request.studyUid, series: request.seriesUid, instances: request.instanceUids)
    let answer = try await Self.states(of: [series], in: draft)[0]
    return CheckInstancesReply(instances: answer.instances, removed: answer.isRemoved)
  }

  /// Returns the states of the instances of several series, with few lookups.
  static func states(of all: [SeriesQuestion], in draft: Draft) async throws -> [SeriesAnswer] {
    let tokens = all.map { $0.tokens(by: draft.naming) }
    let everyToken = Array(tokens.joined())
    let wholes = Array(Set(all.flatMap { $0.wholes(by: draft.naming) }))
    draft.erased.ask(for: wholes.map(\.bytes))
    try await draft.load(
      everyToken + wholes.map(\.bytes), .descriptions,
      typed: TombstoneLedger.names(of: everyToken, in: wholes) + [KeptOut.keysRow.id])
    try await draft.loadImported { former in
      let subjects = all.flatMap { $0.wholes(by: former) }
      let instances = all.flatMap { $0.tokens(by: former) }
      return TombstoneLedger.names(of: instances + subjects.map(\.bytes), in: subjects)
    }
    let ledger = TombstoneLedger(draft)
    try await ledger.load(everyToken, in: wholes)
    let unexplained = everyToken.filter { token in
      let copies = draft.found.copies(token)
      let known = ledger.written(of: token).map(\.fileID)
      return !copies.contains(where: draft.isVisible)
        && copies.contains { !known.contains($0.file.fileID) }
    }
    try await ledger.findKeptCopies(of: unexplained, in: wholes)
    return zip(all, tokens).map { answer($0, tokens: $1, ledger, draft) }
  }

  private static func answer(
    _ question: SeriesQuestion, tokens: [[UInt8]], _ ledger: TombstoneLedger, _ draft: Draft
  ) -> SeriesAnswer {
    let admission = draft.importedAdmission { $0.studyID(uid: question.study) }
    func wasErased(_ name: (SiteNaming) -> [UInt8]) -> Bool {
      draft.formerNamings.contains { draft.importedErasure(of: name($0)).erasure > admission }
    }
    var answer = SeriesAnswer()
    var isErased = false
    for (at, subject) in question.wholes(by: draft.naming).enumerated() {
      if draft.found.match(subject.bytes).erased || wasErased({ question.wholes(by: $0)[at].bytes })
      {
        isErased = true
      } else if ledger.removal(of: subject) == nil,
        draft.importedRemoval(of: { question.wholes(by: $0)[at] }) == nil
      {
        continue
      }
      answer.removedLevels.append(subject.level)
    }
    for (uid, token) in zip(question.instances, tokens) {
      let copy = draft.found.copies(token).first(where: draft.isVisible)
      var state = InstanceState(stored: copy != nil)
      var file: (copy: FileCopy, dicom: DicomAttributes)?
      if let copy, let metadata = copy.opened?.metadata, let dicom = metadata.dicom,
        dicom.instanceUid == uid
      {
        state.intact = metadata.damage.isEmpty
        state.classUid = dicom.classUid
        file = (copy, dicom)
      } else if copy != nil {
        state.erased = draft.found.match(token).erased
      } else {
        state.erased =
          isErased || draft.found.match(token).erased || wasErased { $0.token(.instance, uid) }
        let own = ledger.tombstones(of: token)
        let imported = draft.formerNamings.flatMap {
          draft.importedTombstones(of: $0.token(.instance, uid), hasOwn: !own.isEmpty)
        }
        state.removed = !state.erased && (answer.isRemoved || (own + imported).lastRemoval != nil)
      }
      answer.instances.append(state)
      answer.files.append(file)
    }
    return answer
  }
}

/// The UIDs of some instances, and those of their study and series, which may be empty.
struct SeriesQuestion {
  let study: String
  let series: String
  let instances: [String]

  func tokens(by naming: SiteNaming) -> [[UInt8]] { instances.map { naming.token(.instance, $0) } }

  /// Returns the study and the series that the question names.
  func wholes(by naming: SiteNaming) -> [Subject] {
    if study.isEmpty { return [] }
    let dicom = DicomAttributes(studyUid: study, seriesUid: series)
    let place = naming.lineage(of: FileMetadata(dicom: dicom))
    return series.isEmpty ? [.study(place.study)] : place.removable
  }
}

/// The states of the instances of a ``SeriesQuestion``.
struct SeriesAnswer {
  var instances: [InstanceState] = []
  /// The visible file of each instance, or nil if it has none whose description opens.
  var files: [(copy: FileCopy, dicom: DicomAttributes)?] = []
  /// Which of study and series were removed or erased as a whole.
  var removedLevels: [SubjectLevel] = []

  var isRemoved: Bool { !removedLevels.isEmpty }
}
