import Base
import Cases
import ImagePipeline
import Jobs
import Messages
import OwnerCore
import RPC
import Similarity
import SiteMessages

/// Answers the site's participant, which trains but has no keys (docs/design/federation.md).
package struct TrainingFeature: OwnerFeature {
  typealias TrainingCall = ServerCall<HeadQuestion, TrainingAnswer>

  private let owner: Owner
  private let headApproval: HeadApproval?
  private let pixelChecks: PixelCheckSource
  private let objectedHeads: ObjectedHeads
  /// Lets one question about a pooled head run at a time, because each holds thousands of
  /// embeddings.
  private let headQuestions = AdmissionGate(
    name: "sums for heads", places: 1, bytes: 1, queueLimit: 4)
  /// The number of this daemon's commits that may have changed what the gate decides.
  private let gateChanges = Locked<UInt64>(0)

  package init(_ owner: Owner, approval: HeadApproval?) {
    self.owner = owner
    headApproval = approval
    objectedHeads = ObjectedHeads(at: owner)
    pixelChecks = PixelCheckSource(
      site: owner.identity.site, keys: owner.keys, master: owner.master)
    owner.commits.observe { [gateChanges] commit in
      let matters = commit.rows.contains {
        [.series, .object].contains($0.name.kind) || $0.facts.type == SeriesCheck.rowType.number
          || $0.facts.type == StudyDoubts.rowType.number
      }
      if matters { gateChanges.withLock { $0 += 1 } }
    }
  }

  package func register(on router: inout Router) {
    router.unary(ImageOwnerMethods.checkUploads) { _, _ in
      TrainingAnswer(isUploading: !owner.uploads.isQuiet(for: .seconds(10)))
    }
    router.unary(ImageOwnerMethods.checkExclusions) { try await exclusions($0, $1) }
    router.unary(ImageOwnerMethods.recordTraining) { record, context in
      context.audit(detail: "a record for the campaign \(record.campaign.prefix(63))")
      try await TrainingLedger(owner: owner, context: context)
        .record(record, names: record.pictures.map(names))
      return TrainingAnswer()
    }
    router.streaming(ImageOwnerMethods.contributeToHead) {
      try await answer($0.receiveMessage(), $0)
    }
  }

  package func describe(in status: inout NodeStatusReply, _ context: CallContext) async {
    status.headsWithObjectors = await objectedHeads.campaigns()
  }

  package func addJobs(to queue: JobQueue) { queue.add(objectedHeads.job()) }

  /// Returns the token or the id for each name of the question, in order.
  private func names(in question: ExclusionQuestion) throws -> [[UInt8]] {
    let count = question.patients.count + question.instances.count + question.fileDigests.count
    guard count <= RowLimits.targets, question.fileDigests.allSatisfy({ $0.count == 32 }) else {
      throw RPCError(.invalidArgument, "too many names, or a file digest without 32 bytes")
    }
    let naming = try owner.naming
    var names = question.patients.map {
      naming.consentToken(String(decoding: $0, as: UTF8.self)).bytes
    }
    names += question.instances.map { naming.token(.instance, String(decoding: $0, as: UTF8.self)) }
    return names + question.fileDigests.map { naming.fileID(fileDigest: $0).bytes }
  }

  private func exclusions(
    _ question: ExclusionQuestion, _ context: CallContext
  ) async throws -> TrainingAnswer {
    let names = try names(in: question)
    let count = names.count
    if count > 0 { context.audit(detail: "whether \(count) names are withheld or erased") }
    // Sorted, so that masters do not see which names belong together.
    let asked = names.sorted { $0.lexicographicallyPrecedes($1) }
    let reply = try await owner.master.unary(
      MasterCloudMethods.checkExcluded, CheckExcludedRequest(names: asked),
      CallOptions(within: context, atMost: .seconds(30)))
    guard reply.excluded.count == asked.count else {
      throw RPCError(.internalError, "the master has not answered for all pictures")
    }
    let excluded = Set(zip(asked, reply.excluded).filter(\.1).map(\.0))
    var answer = TrainingAnswer(
      excluded: names.map(excluded.contains), exclusionsVersion: reply.version + gateVersion)
    answer.held = Array(repeating: false, count: count - question.fileDigests.count)
    answer.held += try await heldFromTraining(question.fileDigests, context)
    return answer
  }

  /// Returns for each digest whether the gate keeps the file from training. A file that is not
  /// stored was never checked.
  private func heldFromTraining(_ digests: [[UInt8]], _ context: CallContext) async throws -> [Bool]
  {
    if owner.takesSynthetic { return digests.map { _ in false } }
    let draft = try Draft(at: owner, context)
    let ids = digests.map { draft.naming.fileID(fileDigest: $0) }
    // Sorted, so that masters do not see the order of the participant's files.
    try await draft.load(ids.sorted().map(\.bytes), .samples)
    var held: [Bool] = []
    for id in ids {
      guard let view = draft.visibleFiles(of: .file(id)).first?.object.view else {
        held.append(true)
        continue
      }
      held.append(try await pixelChecks.refusalForCampaigns(of: [id], in: view, context) != nil)
    }
    return held
  }

  /// The part of the exclusions' version that follows the gate. It also changes every ten minutes,
  /// because other owners decide too.
  private var gateVersion: [UInt8] {
    if owner.takesSynthetic { return [] }
    let changes = gateChanges.withLock { $0 }
    return Array(" \(changes) \(Runtime.clock.wallMilliseconds() / 600_000)".utf8)
  }

  private func answer(_ question: HeadQuestion, _ call: TrainingCall) async throws {
    let classes = question.classes.count
    // The participant must not be able to ask for the sum of a single patient.
    guard question.minimumPatients >= 10, question.minimumClassPatients >= 3 else {
      throw RPCError(.invalidArgument, "sums need at least 10 patients, and 3 in each class")
    }
    guard (1...Head.maximumClasses).contains(classes) else {
      throw RPCError(.invalidArgument, "a head has 1 to \(Head.maximumClasses) classes")
    }
    guard question.words.count == (question.kind.isEmpty ? 0 : classes),
      question.words.allSatisfy({ $0.utf8.count <= FindingDefinition.maximumWordsBytes })
    else { throw RPCError(.invalidArgument, "each finding needs words of at most 400 bytes") }
    guard let headApproval, headApproval.covers(question) else {
      call.context.audit(detail: "no approval for the label \(question.label)")
      let obstacle =
        "set approved_head = \"\(HeadApproval.code(of: question))\" in the configuration of"
        + " \(owner.identity.node), and restart it"
      return try await call.send(TrainingAnswer(head: HeadAnswer(obstacle: obstacle)))
    }
    let pass = try await headQuestions.enter()
    defer { pass.leave() }
    let pooled = try await receivePooledSums(of: question, call)
    // Only the closing order has pooled sums, so a campaign that fails replaces no head.
    if question.pooled != nil {
      try await TrainingLedger(owner: owner, context: call.context)
        .record(TrainingRecord(of: question), names: [ObjectedHeads.pooledMark])
    }
    let examples: any HeadContribution =
      question.kind.isEmpty
      ? try await HeadExamples(for: question, at: owner, pixelChecks)
      : try await FindingExamples(for: question, at: owner, pixelChecks)
    var report = examples.report
    call.context.audit(
      detail: "\(question.wantsMoments ? "sums" : "figures") of \(examples.pictureCount)"
        + " pictures with the label \(question.label)")
    guard report.obstacle.isEmpty else { return try await call.send(TrainingAnswer(head: report)) }
    if let facts = question.pooled {
      guard let figures = try await compute({ examples.validate(pooled: pooled, facts) }) else {
        throw Self.falseSums
      }
      report.queries = UInt32(clamping: figures.queries)
      report.margin = figures.margin.bitPattern
      report.precision = figures.precision.bitPattern
      report.precisionWithout = figures.precisionWithout.bitPattern
    }
    guard question.wantsMoments else { return try await call.send(TrainingAnswer(head: report)) }
    let sums = try await compute { ParameterBytes.encode(examples.moments) }
    try await TrainingLedger(owner: owner, context: call.context)
      .record(TrainingRecord(of: question), names: examples.sources)
    // An erasure that has come before the record does not name this head.
    guard try await !isAnyErased(examples.sources, call.context) else {
      report.obstacle = "a patient was erased meanwhile; try again"
      return try await call.send(TrainingAnswer(head: report))
    }
    guard try await blocking({ try headApproval.spend(on: sums) }) else {
      report.obstacle =
        "the pictures have changed since their sums were given; start a new campaign"
      return try await call.send(TrainingAnswer(head: report))
    }
    try await call.send(TrainingAnswer(head: report))
    try await call.send(bulk: sums)
  }

  private func isAnyErased(_ names: [[UInt8]], _ context: CallContext) async throws -> Bool {
    let draft = try Draft(at: owner, context)
    let files = names.filter { Subject($0)?.level == .file }
    draft.erased.ask(for: files)
    try await draft.load([], .samples)
    let erased = files.filter { draft.erased[$0].erasure > 0 }
    if erased.isEmpty { return false }
    // Officers may have admitted such a file again.
    try await draft.load(erased, .samples)
    return erased.contains { !draft.found.copies($0).contains(where: draft.isVisible) }
  }

  private static let falseSums = RPCError(.invalidArgument, "the sums are not those of pictures")

  /// Receives the moments of all sites' sums. They are empty if the question has none.
  private func receivePooledSums(
    of question: HeadQuestion, _ call: TrainingCall
  ) async throws -> [Float] {
    guard let pooled = question.pooled else { return [] }
    let count = HeadSums.momentCount(
      classes: question.classes.count, areFindings: !question.kind.isEmpty)
    let bytes = try await call.receiveBulk(count: UInt64(4 * count), maximum: 4 * count)
    guard Double(bitPattern: pooled.roundingError).isFinite,
      let moments = ParameterBytes.decode(bytes), moments.allSatisfy({ abs($0) <= 2 })
    else { throw Self.falseSums }
    return moments
  }
}
