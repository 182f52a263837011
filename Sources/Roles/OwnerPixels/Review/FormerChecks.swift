import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

extension Backfill {
  private static var checksFolded: PlainRow {
    var row = PlainRow(ReviewWork.rowType.name(for: Array("format 2".utf8)))
    row.set(ReviewWork(), parent: nil)
    return row
  }

  /// The job that applies the decisions of format 2 again. That gives a block or a box back to each
  /// copy that a correction has taken it from, as long as the series that it was made for exists.
  static let protections = Backfill(
    name: "protections", end: checksFolded, pending: { try await formerChecks(at: $0) },
    fill: { subject, draft in
      guard case .series(let series) = subject else { return }
      try await draft.applyDecisions(to: series)
    })

  /// Returns the series whose checks are of format 2, those with decisions first.
  private static func formerChecks(at owner: Owner) async throws -> [Subject] {
    let draft = try Draft(at: owner, .background(seconds: 600))
    var decided: Set<SeriesID> = []
    var devices: [[UInt8]] = []
    try await owner.forEachPage(ofType: ReviewDecision.rowType, draft.context) { rows, cipher in
      for row in rows {
        if let series = SeriesID(row.facts?.parent ?? []) { decided.insert(series) }
        guard let decision: ReviewDecision = try? cipher.open(row).value() else { continue }
        if decision.scope == .device, decision.protects { devices.append(decision.subject) }
      }
    }
    try await draft.load([], .samples, typed: decided.map { RowName.check($0).id })
    var left = decided.sorted().filter { draft[.check($0)].value(SeriesCheck.self)?.folding == 0 }
    for device in devices {
      left += try await owner.checks(withToken: device).filter { $0.check.folding == 0 }
        .map(\.series)
    }
    // Researchers get no features of such a series until its row lists the painted files.
    let noticed = try await owner.checks(withToken: SeriesCheck.noticed)
    left += noticed.filter { $0.check.folding == 0 && $0.check.pages > 0 }.map(\.series)
    var seen: Set<SeriesID> = []
    return left.filter { seen.insert($0).inserted }.map { Subject.series($0) }
  }
}
