import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Answers the methods of the review (docs/use/review.md).
struct ReviewCall {
  let owner: Owner
  let context: CallContext

  private static let maximumEvents = 1000
  private static let replyBytes = 256 << 10

  static func register(on router: inout Router, at owner: Owner) {
    func add<Request>(
      _ method: Method<Request, ReviewReply>,
      _ answer: @escaping @Sendable (ReviewCall, Request) async throws -> ReviewReply
    ) {
      router.streaming(method) { call in
        let request = try await call.receiveMessage()
        try await owner.admitted(call.context) {
          try await send(answer(Self(owner: owner, context: call.context), request), in: call)
        }
      }
    }
    add(ImageOwnerMethods.listReviewGroups) { try await $0.overview(samples: Int($1.limit)) }
    add(ImageOwnerMethods.listReviewPictures) { review, selection in
      let page = try await ReviewPictures(owner: owner, context: review.context).page(selection)
      review.context.audit(files: page.pictures.map(\.fileID))
      return page
    }
    add(ImageOwnerMethods.listReviewEvents) {
      ReviewReply(events: try await $0.events(min(Int($1.limit), maximumEvents)))
    }
    add(ImageOwnerMethods.decideReview) {
      let committer = Committer(.review, id: CommandID($1.command), at: owner, $0.context)
      return try await ReviewAct.carryOut($1.change ?? ReviewChange(), by: committer)
    }
  }

  private static func send<Request>(_ whole: ReviewReply, in call: ServerCall<Request, ReviewReply>)
    async throws
  {
    var reply = whole
    func parts<Item: WireMessage>(_ items: inout [Item]) -> [[Item]] {
      exchange(&items, with: []).parts(ofBytes: replyBytes) { $0.encodedByteCount }
    }
    for part in parts(&reply.groups) { try await call.send(ReviewReply(groups: part)) }
    for part in parts(&reply.diagnoses) { try await call.send(ReviewReply(diagnoses: part)) }
    for part in parts(&reply.pictures) { try await call.send(ReviewReply(pictures: part)) }
    for part in parts(&reply.events) { try await call.send(ReviewReply(events: part)) }
    try await call.send(reply)
  }

  private func overview(samples: Int) async throws -> ReviewReply {
    let pictures = ReviewPictures(owner: owner, context: context)
    var decisions: [ReviewDecision] = []
    try await owner.forEach(ReviewDecision.self, context) {
      if [.device, .diagnosis].contains($0.scope) { decisions.append($0) }
    }
    return try await ReviewReply(
      groups: pictures.groups(samples: min(samples, 16), decisions: decisions),
      diagnoses: ReviewDiagnoses(owner: owner, context: context).all(decisions: decisions))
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
