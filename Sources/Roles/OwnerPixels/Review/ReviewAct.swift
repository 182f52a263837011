import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Carries out one change of a decision.
struct ReviewAct {
  /// The row that a change is about.
  private struct Target {
    let name: RowName
    /// The present decision, or an empty one with its scope, subject and title.
    var decision: ReviewDecision
    var series: SeriesID?
    /// The picture that the person has named, if any.
    var picture: ReviewPicture?
    /// For a series: when its latest file was stored, in milliseconds.
    var latestMilliseconds: UInt64 = 0
  }

  private let draft: Draft
  private let change: ReviewChange

  static func carryOut(_ change: ReviewChange, by committer: Committer) async throws -> ReviewReply
  {
    try check(change)
    var work: [RowName] = []
    var reply = try await committer.attempting { draft in
      let reply = try await Self(draft: draft, change: change).plan(as: committer.command.id)
      try await committer.commit(draft)
      work = draft.pendingReviewWork
      return reply
    }
    // The audit outlasts an erasure, so it gets no diagnosis.
    let detail = change.diagnosis.isEmpty ? reply.change : "decided about a diagnosis"
    committer.context.audit(
      files: Subject(change.id).map { [$0.bytes] } ?? [],
      detail: reply.changed ? detail : "nothing changed")
    try await ReviewJob(owner: committer.owner).complete(work)
    if !reply.changed { reply.change = "" }
    if [.release, .releaseUnpainted].contains(change.verdict), let subject = Subject(change.id) {
      let draft = try Draft(at: committer.owner, committer.context)
      reply.remark = remark(on: try await ReviewPictures.load(subject, into: draft))
    }
    return reply
  }

  /// Says why released pictures still do not leave, or returns an empty text.
  private static func remark(on pictures: [ReviewPicture]) -> String {
    let staying = pictures.filter { [.held, .blocked].contains($0.state) }
    guard let first = staying.first else { return "" }
    let amount = staying.count == 1 ? "1 file still stays" : "\(staying.count) files still stay"
    return "\(amount): \(first.state == .blocked ? "a block is in force" : first.remark)"
  }

  private static func check(_ change: ReviewChange) throws(RPCError) {
    func require(_ holds: Bool, _ rule: String) throws(RPCError) {
      guard holds else { throw RPCError(.invalidArgument, rule) }
    }
    let boxes = change.add + change.remove + change.clear
    try require(change.setsVerdict || change.resets || !boxes.isEmpty, "the change is empty")
    try require(ReviewVerdict(name: change.verdict.name) != nil, "the verdict is unknown")
    try require(boxes.count <= 3 * ReviewDecision.maximumBoxes, "there are too many boxes")
    guard change.diagnosis.isEmpty else {
      return try require(
        change.id.isEmpty && boxes.isEmpty && change.verdict != .releaseUnpainted
          && [.unspecified, .diagnosis].contains(change.scope),
        "a diagnosis can only be released or blocked")
    }
    let own = ReviewScope(of: change.id)
    try require(own != nil, "a decision needs the id of a file, a series or a device")
    let scopes = [ReviewScope.file, .series, .device].drop { $0 != own }
    try require(
      change.scope == .unspecified || scopes.contains(change.scope),
      "the scope must be that of the id, or its series or device")
  }

  private func plan(as command: CommandID) async throws -> ReviewReply {
    let target = change.diagnosis.isEmpty ? try await pictures() : try await diagnosis()
    let before: ReviewDecision? = draft[target.name].value()
    var sized = change
    sized.add = try change.add.map { try fitted($0, to: target.picture) }
    sized.clear = try change.clear.map { try fitted($0, to: target.picture) }
    sized.remove = change.remove.flatMap { named in
      (target.decision.added + target.decision.cleared).filter { $0.isNamed(by: named) }
    }
    var next = target.decision.applying(sized)
    if change.setsVerdict, next.scope == .series {
      next.seenUntilMilliseconds = next.isRelease ? target.latestMilliseconds : 0
    }
    if next.scope == .diagnosis { next.title = next.isRelease ? change.diagnosis : "" }
    guard max(next.added.count, next.cleared.count) <= ReviewDecision.maximumBoxes else {
      throw RPCError(
        .invalidArgument, "a decision has at most \(ReviewDecision.maximumBoxes) boxes")
    }
    if change.setsVerdict, next.isRelease { try refuseUnderBlock(target) }
    if next.isEmpty, before == nil { return ReviewReply() }
    // An empty decision keeps its row, so that the history of the review has it.
    guard let text = ReviewDecision.change(from: before, to: next, by: .review) else {
      let isRepeated = draft[target.name].command == command
      return ReviewReply(changed: isRepeated, change: "the decision is stored")
    }
    let tokens = next.scope == .file ? target.series.map { [RowName.decision($0.bytes).id] } : nil
    draft[target.name].set(next, parent: target.series.map(Subject.series), tokens: tokens ?? [])
    return ReviewReply(changed: true, change: text)
  }

  private func refuseUnderBlock(_ target: Target) throws(RPCError) {
    let wider = target.picture?.decisions.first {
      $0.verdict == .block && $0.scope.rawValue > target.decision.scope.rawValue
    }
    guard let wider else { return }
    throw RPCError(
      .failedPrecondition, "the whole \(wider.scope.name) is blocked; drop that decision first")
  }

  /// Gives a box the size of the named picture if it states none. Throws unless it lies within it.
  private func fitted(_ given: ReviewBox, to picture: ReviewPicture?) throws(RPCError) -> ReviewBox
  {
    var box = given
    if box.frameWidth == 0 || box.frameHeight == 0 {
      guard let picture else {
        throw RPCError(.invalidArgument, "for a box, name one of the device's pictures")
      }
      box.frameWidth = picture.width
      box.frameHeight = picture.height
    }
    if let picture, box.frameNumber > picture.frames {
      throw RPCError(.noSuchFrame, "the file has \(picture.frames) frames")
    }
    guard let inside = box.scaled(toWidth: box.frameWidth, height: box.frameHeight) else {
      throw RPCError(
        .invalidArgument,
        "the box is outside the picture of \(box.frameWidth) x \(box.frameHeight) pixels")
    }
    return inside
  }

  // MARK: Targets

  private func stored(_ name: RowName, else empty: ReviewDecision) async throws -> Target {
    try await draft.load(row: name)
    return Target(name: name, decision: draft[name].value() ?? empty)
  }

  private func diagnosis() async throws -> Target {
    guard !Diagnosis.isKnown(change.diagnosis) else {
      throw RPCError(.invalidArgument, "this diagnosis has only known words, and needs no approval")
    }
    let token = draft.naming.token(ofDiagnosis: change.diagnosis)
    let target = try await stored(
      .decision(token), else: ReviewDecision(scope: .diagnosis, subject: token))
    // A repeated call completes the work that the first one has left.
    try await draft.load([], .samples, typed: [RowName.reviewWork([]).id])
    let diagnoses = ReviewDiagnoses(owner: draft.owner, context: draft.context)
    // An approval stores the value, and no erasure would reach a patient's name in it.
    let isNew = !target.decision.isRelease && change.verdict != target.decision.verdict
    guard isNew, change.verdict != .unspecified,
      try await diagnoses.counted(only: token)[token] == nil
    else { return target }
    throw RPCError(.notStored, "no case has this diagnosis, or it names its patient")
  }

  private func pictures() async throws -> Target {
    guard let subject = Subject(change.id) else { return try await device(change.id, of: nil) }
    let pictures = try await ReviewPictures.load(subject, into: draft)
    let picture = pictures[pictures.count / 2]
    let series = try SeriesID(received: picture.seriesID)
    let checks = draft.pixelChecks(of: series)
    let decided = draft.decisions(of: series, checks)
    var target: Target
    switch change.scope == .unspecified ? ReviewScope(of: change.id) : change.scope {
    case .device: return try await device(picture.deviceID, of: picture)
    case .series:
      target = Target(
        name: .decision(series.bytes),
        decision: decided.ofSeries ?? ReviewDecision(scope: .series, subject: series.bytes))
      if change.resets { target.decision.overrule(decided.partial) }
      target.latestMilliseconds = draft.copies(in: series).map(\.storedAt.milliseconds).max() ?? 0
    default:
      guard let file = draft.reviewedCopy(of: subject)?.file else {
        throw TargetResolver.notStored
      }
      let name = RowName.decision(about: file, in: series)
      try await draft.load(row: name)
      target = Target(name: name, decision: decided.ofFile(file, nil) ?? ReviewDecision())
      target.decision.scope = .file
      target.decision.subject = file.fileID
    }
    target.series = series
    target.picture = picture
    return target
  }

  private func device(_ id: [UInt8], of picture: ReviewPicture?) async throws -> Target {
    guard !id.isEmpty else {
      throw RPCError(.failedPrecondition, "the device is known when the picture has been checked")
    }
    var target = try await stored(.decision(id), else: ReviewDecision(scope: .device, subject: id))
    try await draft.load([], .samples, typed: [RowName.reviewWork(id).id])
    target.picture = picture
    target.decision.device = picture?.device ?? target.decision.device
    guard target.decision.title.isEmpty else { return target }
    var device = picture?.device
    if device == nil {
      device = try await draft.owner.checks(withToken: id).first { $0.device == id }?.check.device
    }
    guard let device else { throw RPCError(.notStored, "there is no such device") }
    target.decision.title = device.title
    target.decision.device = device
    return target
  }
}

extension ReviewBox {
  /// Whether a person means this stored box. They need not state its frame's size, and may state
  /// it as it was before it was cut to the frame.
  fileprivate func isNamed(by given: ReviewBox) -> Bool {
    var sized = given
    if given.frameWidth == 0 || given.frameHeight == 0 {
      sized.frameWidth = frameWidth
      sized.frameHeight = frameHeight
    }
    return sized.scaled(toWidth: sized.frameWidth, height: sized.frameHeight) == self
  }
}
