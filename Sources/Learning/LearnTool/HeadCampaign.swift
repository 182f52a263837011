import Campaigns
import LearningMessages
import Messages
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

  var parameterCount: Int { HeadSums.momentCount(classes: terms.classes.count) }

  /// Returns the file of the pooled head. Throws unless the head has won the participants'
  /// cross-validation.
  func file(moments: [Float], _ campaign: CampaignDescription) throws -> [UInt8] {
    guard let applied = campaign.rounds.last(where: { $0.result == .applied }),
      let closing = campaign.rounds.last(where: { $0.result == .checked }),
      let sums = HeadSums(
        moments: moments, pictures: Int(UInt32(clamping: applied.weight)),
        classes: terms.classes.count,
        error: terms.roundingError(counted: applied.counted.count, invited: Int(applied.invited)))
    else { throw CommandFailure(.badInput, "\(terms.name) has no validated sums") }
    let validation = HeadValidation(
      queries: Int(UInt32(clamping: closing.clean?.queries ?? 0)),
      precision: closing.clean?.value ?? 0,
      precisionWithout: closing.attacked?.value ?? 0,
      margin: max(0, Double(bitPattern: closing.loss)))
    guard validation.verdict == .head else {
      let figures = [validation.precision, validation.precisionWithout].map {
        Units.fixed($0, digits: 3)
      }
      throw CommandFailure(
        .someFailed,
        "the head does not improve the participants' searches:"
          + " precision \(figures[0]), and \(figures[1]) without it"
      )
    }
    do {
      return try PooledHead.file(
        sums, key: head.label, values: terms.classes.map(\.name), campaign: terms.name,
        encoder: head.encoder, validation)
    } catch { throw CommandFailure(.badInput, "\(terms.name): \(error)") }
  }
}
