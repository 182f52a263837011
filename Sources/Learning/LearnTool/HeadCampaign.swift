import Campaigns
import LearningMessages
import Messages
import RPC
import Similarity
import Terminal

/// The start and the result of a campaign that pools the sums for a head.
struct HeadCampaign {
  let terms: CampaignTerms
  let head: CampaignTerms.Head

  init?(_ terms: CampaignTerms) throws {
    guard let head = terms.head else { return nil }
    guard terms.classes.count <= Head.maximumClasses else {
      throw CommandFailure(.badInput, "a head has at most \(Head.maximumClasses) classes")
    }
    self.terms = terms
    self.head = head
  }

  var parameterCount: Int {
    HeadSums.momentCount(classes: terms.classes.count, areFindings: head.kind != nil)
  }

  /// Returns the file of the pooled head, and a line that describes it. Throws unless the head has
  /// won the participants' validation.
  func file(moments: [Float], _ campaign: CampaignDescription) throws
    -> (bytes: [UInt8], summary: String)
  {
    let unvalidated = CommandFailure(.badInput, "\(terms.name) has no validated sums")
    guard let applied = campaign.rounds.last(where: { $0.result == .applied }),
      let closing = campaign.rounds.last(where: { $0.result == .checked })
    else { throw unvalidated }
    let validation = HeadValidation(
      queries: Int(UInt32(clamping: closing.clean?.queries ?? 0)),
      precision: closing.clean?.value ?? 0,
      precisionWithout: closing.attacked?.value ?? 0,
      margin: max(0, Double(bitPattern: closing.loss)))
    let measure = head.kind == nil ? "precision" : "mean AUROC"
    let figures =
      "\(measure) \(Units.fixed(validation.precision, digits: 3)),"
      + " and \(Units.fixed(validation.precisionWithout, digits: 3)) without it"
    guard validation.verdict == .head else {
      throw CommandFailure(
        .someFailed, "the head does not improve the participants' searches: \(figures)")
    }
    let bytes: [UInt8]?
    do { bytes = try file(moments, of: applied, validation) } catch {
      throw CommandFailure(.badInput, "\(terms.name): \(error)")
    }
    guard let bytes else { throw unvalidated }
    let subject = head.kind.map { "findings of \($0)" } ?? "label \(head.label)"
    return (bytes, "\(printable(subject)), \(applied.weight) pictures; \(figures)")
  }

  /// Fits the head of a round's moments. Returns nil if these have the wrong form.
  private func file(_ moments: [Float], of applied: RoundRecord, _ validation: HeadValidation)
    throws -> [UInt8]?
  {
    let names = terms.classes.map(\.name)
    let pictures = Int(UInt32(clamping: applied.weight))
    let error = terms.roundingError(counted: applied.counted.count, invited: Int(applied.invited))
    guard let kind = head.kind else {
      return try HeadSums(moments: moments, pictures: pictures, classes: names.count, error: error)
        .map {
          try PooledHead.file(
            $0, key: head.label, values: names, campaign: terms.name, encoder: head.encoder,
            validation)
        }
    }
    let sites = Set(applied.counted.map(Identity.site(of:))).sorted()
    let facts = PooledFindings.Facts(
      campaign: terms.name, encoder: head.encoder, kind: kind, names: names,
      words: names.map { head.words[$0] ?? "" }, sites: sites)
    return try FindingSums(
      moments: moments, pictures: pictures, findings: names.count, error: error
    )
    .map { try PooledFindings.file($0, facts) }
  }
}
