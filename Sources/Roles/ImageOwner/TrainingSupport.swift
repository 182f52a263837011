import Base
import Cases
import ImagePipeline
import Messages
import RPC
import Similarity
import SiteMessages

/// Answers the site's participant, which trains but has no keys (docs/design/federation.md).
extension ImageOwner {
  typealias TrainingCall = ServerCall<HeadQuestion, TrainingAnswer>

  func registerTraining(on router: inout Router) {
    router.unary(ImageOwnerMethods.checkUploads) { [self] _, _ in
      TrainingAnswer(isUploading: !uploads.isQuiet(for: .seconds(10)))
    }
    router.unary(ImageOwnerMethods.checkExclusions) { [self] in try await exclusions($0, $1) }
    router.unary(ImageOwnerMethods.recordTraining) { [self] record, context in
      context.audit(detail: "a record for the campaign \(record.campaign.prefix(63))")
      try await TrainingLedger(owner: self, context: context)
        .record(record, names: record.pictures.map(names))
      return TrainingAnswer()
    }
    router.streaming(ImageOwnerMethods.contributeToHead) { [self] in
      try await answer($0.receiveMessage(), $0)
    }
  }

  /// Returns the token or the id for each name of the question, in order.
  private func names(in question: ExclusionQuestion) throws -> [[UInt8]] {
    let count = question.patients.count + question.instances.count + question.fileDigests.count
    guard count <= RowLimits.targets, question.fileDigests.allSatisfy({ $0.count == 32 }) else {
      throw RPCError(.invalidArgument, "too many names, or a file digest without 32 bytes")
    }
    let naming = try naming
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
    let reply = try await master.unary(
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
        + " \(identity.node), and restart it"
      return try await call.send(TrainingAnswer(head: HeadAnswer(obstacle: obstacle)))
    }
    let pass = try await headQuestions.enter()
    defer { pass.leave() }
    let pooled = try await receivePooledSums(of: question, call)
    let examples: any HeadContribution =
      question.kind.isEmpty
      ? try await HeadExamples(for: question, at: self)
      : try await FindingExamples(for: question, at: self)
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
    try await TrainingLedger(owner: self, context: call.context).record(
      TrainingRecord(campaign: question.campaign, termsDigest: question.termsDigest, isHead: true),
      names: examples.sources)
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
    let draft = try Draft(at: self, context)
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
