import Base
import Cases
import ImagePipeline
import Messages
import RPC
import SiteMessages
import SiteRules

/// Says whether the diagnoses of frozen cases may still leave the site. The review can withdraw an
/// approval, and only changes the present rows of labels then.
final class ApprovedDiagnoses: Sendable {
  /// The approved values in their normal form, with the version of the row that changes with them.
  private let known = Locked<(version: UInt32, command: CommandID?, values: Set<String>)?>(nil)

  /// Returns for each case whether all its diagnoses are known words, or approved.
  func admits(_ cases: [DatasetCase], by store: DatasetStore) async throws -> [Bool] {
    let diagnoses = cases.map {
      ($0.labels + $0.fileLabels.flatMap(\.labels)).values(of: Label.diagnosis)
    }
    var refused = Set(diagnoses.joined()).filter {
      Gate.decide(diagnosis: $0, of: [], isApproved: false) != .leaves
    }
    if !refused.isEmpty {
      let approved = try await values(by: store)
      refused = refused.filter {
        let isApproved = approved.contains(Diagnosis.normalForm($0))
        return Gate.decide(diagnosis: $0, of: [], isApproved: isApproved) != .leaves
      }
    }
    return diagnoses.map(refused.isDisjoint)
  }

  private func values(by store: DatasetStore) async throws -> Set<String> {
    let epoch = try await store.row(ReviewWork.rowType.name(for: []))
    if let last = known.withLock({ $0 }), last.version == epoch.version,
      last.command == epoch.command
    {
      return last.values
    }
    let approvals = try await store.values(ReviewDecision.self).filter {
      $0.scope == .diagnosis && $0.isRelease
    }
    let values = Set(approvals.map { Diagnosis.normalForm($0.title) })
    known.withLock { $0 = (epoch.version, epoch.command, values) }
    return values
  }
}
