import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Says whether copies of earlier diagnoses may still leave the site. The review can withdraw an
/// approval, and only changes the present rows of labels then.
final class ApprovedDiagnoses: Sendable {
  /// The approved values in their normal form, with the version of the row that changes with them.
  private let known = Locked<(version: UInt32, command: CommandID?, values: Set<String>)?>(nil)

  private let rows: TypedRows

  init(_ rows: SiteRows) {
    self.rows = TypedRows(rows, types: [ReviewWork.rowType, ReviewDecision.rowType])
  }

  /// Returns for the diagnoses of each case whether the gate lets all of them leave.
  func admits(_ diagnoses: [[String]], _ context: CallContext) async throws -> [Bool] {
    var refused = Set(diagnoses.joined()).filter {
      Gate.decide(diagnosis: $0, of: [], isApproved: false) != .leaves
    }
    if !refused.isEmpty {
      let approved = try await values(context)
      refused = refused.filter {
        let isApproved = approved.contains(Diagnosis.normalForm($0))
        return Gate.decide(diagnosis: $0, of: [], isApproved: isApproved) != .leaves
      }
    }
    return diagnoses.map(refused.isDisjoint)
  }

  private func values(_ context: CallContext) async throws -> Set<String> {
    let epoch = try await rows.row(ReviewWork.rowType.name(for: []), context)
    if let last = known.withLock({ $0 }), last.version == epoch.version,
      last.command == epoch.command
    {
      return last.values
    }
    let approvals = try await rows.values(ReviewDecision.self, context).filter {
      $0.scope == .diagnosis && $0.isRelease
    }
    let values = Set(approvals.map { Diagnosis.normalForm($0.title) })
    known.withLock { $0 = (epoch.version, epoch.command, values) }
    return values
  }
}
