import Base
import ImagePipeline
import Messages
import RPC

/// Each image of a study carries the study's outcome in its sealed tags (docs/design/studies.md).
extension ImageOwner {
  /// A new image asks several others, because one of them may be new too.
  private static let imagesAsked: UInt32 = 4

  func importOutcome(_ request: ImportOutcomeRequest, _ context: CallContext) async throws
    -> ImportOutcomeReply
  {
    guard let outcome = request.outcome, !request.accession.isEmpty else {
      throw RPCError(.invalidArgument, "an outcome needs an accession number")
    }
    try outcome.check()
    let token = try naming.token(.accession, request.accession)
    let found = Locked(Set<String>())
    _ = try await updateAll(.token(token), within: context) { [self] record in
      if record.removedAtMilliseconds == 0, let dicom = try await opened(record).tags.dicom,
        dicom.accession == request.accession
      {
        found.withLock { _ = $0.insert(dicom.patientID) }
      }
      return nil
    }
    let patients = found.withLock { $0 }
    guard patients.count <= 1 else {
      throw RPCError(
        .invalidArgument, "\(patients.count) patients have this accession number",
        reason: "AmbiguousAccession")
    }
    return try await spread(outcome, over: token, context) {
      $0.accession == request.accession && patients.contains($0.patientID)
    }
  }

  /// The outcome that a new image inherits from its study, or brings itself.
  func outcome(for image: SealedImage, _ context: CallContext) async throws -> CaseOutcome? {
    var best = image.effects.report?.merged(into: nil)
    guard let study = image.record.tokens?.study, !study.isEmpty, let own = image.tags.dicom else {
      return best
    }
    let request = ListRecordsRequest(
      selection: .token(study), limit: Self.imagesAsked, abridged: true)
    for record in try await ask(MasterCloudMethods.listRecords, request, context).records {
      guard let tags = try? await opened(record).tags, tags.dicom?.isOfSameCase(as: own) == true
      else { continue }
      guard var outcome = tags.outcome else { continue }
      // The text of a report must disappear with the report.
      if tags.width == 0 { outcome.text = "" }
      if !outcome.code.isEmpty || !outcome.text.isEmpty { best = outcome.merged(into: best) }
    }
    return best
  }

  /// Nil if the record has this outcome already, or a better one.
  func adding(_ outcome: CaseOutcome, to record: ImageRecord) async throws -> ImageRecord? {
    let present = try await opened(record).tags.outcome
    let merged = outcome.merged(into: present)
    return merged == present
      ? nil : try await resealed(record, into: record.collection, outcome: merged)
  }

  /// Repeats until a pass changes nothing. An upload commits before that pass and is listed, or it
  /// finds the outcome in the other images.
  ///
  /// - Parameter matches: checks the sealed tags, because a master could list any record.
  private func spread(
    _ outcome: CaseOutcome, over token: [UInt8], _ context: CallContext,
    where matches: @escaping @Sendable (DicomTags) -> Bool
  ) async throws -> ImportOutcomeReply {
    let (found, changed) = (Locked(Set<[UInt8]>()), Locked(Set<[UInt8]>()))
    while true {
      outcomePasses.withLock { $0 += 1 }
      let before = changed.withLock { $0 }
      _ = try await updateAll(.token(token), within: context) { [self] record in
        let id = record.imageID
        guard !before.contains(id), let dicom = try await opened(record).tags.dicom, matches(dicom)
        else { return nil }
        if record.removedAtMilliseconds == 0 { found.withLock { _ = $0.insert(id) } }
        guard let new = try await adding(outcome, to: record) else { return nil }
        context.audit(images: [id])
        changed.withLock { _ = $0.insert(id) }
        return new
      }
      guard changed.withLock({ $0 }) == before else { continue }
      let images = found.withLock { $0 }
      return ImportOutcomeReply(
        images: UInt64(images.count), changed: UInt64(before.intersection(images).count))
    }
  }
}

extension DicomTags {
  fileprivate func isOfSameCase(as other: DicomTags) -> Bool {
    studyUid == other.studyUid && patientID == other.patientID
  }
}

extension CaseOutcome {
  /// From the least to the most reliable.
  private static let sources = ["report", "follow-up", "pathology"]

  private var rank: (Int, Int, String) {
    (Self.sources.firstIndex(of: source) ?? -1, code.isEmpty ? 0 : 1, date)
  }

  /// The better source wins, then the outcome with a code, then the later one, then this one. A
  /// winner without a text takes the loser's.
  fileprivate func merged(into present: CaseOutcome?) -> CaseOutcome {
    var new = self
    if text.utf8.count > TagLimits.maximumOutcomeBytes {
      // Leave room for the mark of the cut, so that the text is cut only once.
      new.text = text.shortened(toBytes: TagLimits.maximumOutcomeBytes - 64)
    }
    guard let present else { return new }
    var winner = rank >= present.rank ? new : present
    if winner.text.isEmpty { winner.text = new.text + present.text }
    return winner
  }

  /// Other sites read everything but the text, so no other field may hold a sentence.
  fileprivate func check() throws(RPCError) {
    func require(_ condition: Bool, _ message: String) throws(RPCError) {
      guard condition else { throw RPCError(.invalidArgument, message, reason: "UnusableOutcome") }
    }
    try require(
      Self.sources.contains(source),
      "the source must be one of \(Self.sources.joined(separator: ", "))")
    try require(!code.isEmpty || !text.isEmpty, "an outcome needs a code or a text")
    try require(
      code.utf8.count <= 32 && code.utf8.allSatisfy { (0x21...0x7E).contains($0) },
      "a code has at most 32 ASCII characters and no spaces")
    try require(
      system.utf8.count <= 32 && system.utf8.allSatisfy { (0x20...0x7E).contains($0) },
      "the name of a coding system has at most 32 ASCII characters")
    try require(
      [0, 8].contains(date.utf8.count) && date.utf8.allSatisfy { (0x30...0x39).contains($0) },
      "a date has the form YYYYMMDD")
  }
}
