import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Records what campaigns learn from, so that the receipt of an erasure names them
/// (docs/formats/rows.md#the-record-of-training).
struct TrainingLedger {
  let owner: Owner
  let context: CallContext

  /// Records that a campaign learns from these ids and tokens.
  ///
  /// - Parameter names: nil if the pictures are not known.
  func record(_ request: TrainingRecord, names: [[UInt8]]?) async throws {
    var value = request
    value.pictures = nil
    value.target = value.target.shortened(toBytes: 200)
    let isName = value.campaign.utf8.count <= 63 && value.campaign.allSatisfy { $0 != " " }
    let learner =
      (value.isHead ? "the pooled head" : "the models") + " of the campaign \(value.campaign)"
      + " (terms \(Array(value.termsDigest.prefix(8)).hex))"
      + (names == nil ? ", perhaps: its pictures were not recorded" : "")
    guard isName, value.termsDigest.count <= 32, Learners.isValid(learner) else {
      throw RPCError(.invalidArgument, "the campaign's name or the digest of its terms is invalid")
    }
    let tokens = names.map { Set($0).subtracting([[]]).map(Learners.token) } ?? [Learners.anybody]
    // Rows are named after their content, so a repeated request writes nothing.
    let sorted = tokens.sorted { $0.lexicographicallyPrecedes($1) }
    let rows = sorted.parts(of: RowLimits.tokens).map {
      part -> (name: RowName, tokens: [[UInt8]]) in
      let digest = sha256(Array(learner.utf8) + Array(part.joined()))
      return (TrainingRecord.rowType.name(for: digest), part)
    }
    let committer = Committer(.derive, at: owner, context)
    for part in rows.parts(of: 64) {
      try await committer.attempting { draft in
        try await draft.load([], .samples, typed: part.map(\.name.id))
        for row in part where draft.before(row.name).version == 0 {
          draft[row.name].set(value, parent: nil, tokens: row.tokens)
          draft[row.name].facts.learner = learner
        }
        try await committer.commit(draft)
      }
    }
  }
}

extension TrainingRecord {
  /// Describes the pooled head that a question is about.
  init(of question: HeadQuestion) {
    self.init(campaign: question.campaign, termsDigest: question.termsDigest, isHead: true)
    target = "\(question.label) \(question.kind)"
  }
}
