import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Answers the method `Review` (docs/design/review.md).
struct ReviewCall {
  let owner: ImageOwner
  let context: CallContext

  private static let maximumEvents = 1000
  private static let replyBytes = 256 << 10

  static func answer(_ call: ServerCall<ReviewRequest, ReviewReply>, at owner: ImageOwner)
    async throws
  {
    let request = try await call.receiveMessage()
    guard call.context.mayReview else {
      throw RPCError(.permissionDenied, "the review needs the roles uploader and reader")
    }
    var reply = try await Self(owner: owner, context: call.context).reply(to: request)
    func parts<Item: WireMessage>(_ items: inout [Item]) -> [[Item]] {
      exchange(&items, with: []).parts(ofBytes: replyBytes) { $0.encodedByteCount }
    }
    for part in parts(&reply.groups) { try await call.send(ReviewReply(groups: part)) }
    for part in parts(&reply.diagnoses) { try await call.send(ReviewReply(diagnoses: part)) }
    for part in parts(&reply.pictures) { try await call.send(ReviewReply(pictures: part)) }
    for part in parts(&reply.events) { try await call.send(ReviewReply(events: part)) }
    try await call.send(reply)
  }

  private func reply(to request: ReviewRequest) async throws -> ReviewReply {
    let pictures = ReviewPictures(owner: owner, context: context)
    switch request.question {
    case .overview(let samples):
      context.audit(detail: "listed")
      var decisions: [ReviewDecision] = []
      try await owner.forEach(ReviewDecision.self, context) {
        if [.device, .diagnosis].contains($0.scope) { decisions.append($0) }
      }
      return try await ReviewReply(
        groups: pictures.groups(samples: min(Int(samples), 16), decisions: decisions),
        diagnoses: ReviewDiagnoses(owner: owner, context: context).all(decisions: decisions))
    case .pictures(let selection):
      let page = try await pictures.page(selection)
      context.audit(files: page.pictures.map(\.fileID), detail: "listed")
      return page
    case .history(let limit):
      context.audit(detail: "listed")
      return ReviewReply(events: try await events(min(Int(limit), Self.maximumEvents)))
    case .change(let change):
      let committer = Committer(.review, id: CommandID(request.command), at: owner, context)
      return try await ReviewAct.carryOut(change, by: committer)
    case nil: throw RPCError(.invalidArgument, "the request has no question")
    }
  }

  /// Returns the latest changes of the decisions that exist.
  private func events(_ limit: Int) async throws -> [ReviewEvent] {
    var events: [ReviewEvent] = []
    try await owner.forEachPage(ofType: ReviewDecision.rowType, withVersions: true, context) {
      rows, cipher in
      let histories = Dictionary(grouping: rows, by: \.name).values.map { RowHistory($0, cipher) }
      events += histories.flatMap(\.steps).compactMap(Self.event)
      events = Array(events.sorted { $0.timeMilliseconds > $1.timeMilliseconds }.prefix(limit))
    }
    return events
  }

  private static func event(of step: RowHistory.Step) -> ReviewEvent? {
    let content = step.after.content
    let before: ReviewDecision? = step.before?.value()
    let after: ReviewDecision? = step.after.value()
    guard !step.isDamaged, [.review, .undo].contains(content.action), let named = after ?? before,
      let change = ReviewDecision.change(from: before, to: after, by: content.action)
    else { return nil }
    return ReviewEvent(
      command: step.after.command?.bytes ?? [], person: content.person,
      timeMilliseconds: content.writtenAtMilliseconds, change: change, scope: named.scope,
      subject: named.subject, isUndo: content.action == .undo)
  }
}

extension CallContext {
  /// Whether the caller may see originals and change data.
  var mayReview: Bool {
    caller.map { $0.roles.contains(.reader) && $0.roles.contains(.uploader) } == true
  }
}
