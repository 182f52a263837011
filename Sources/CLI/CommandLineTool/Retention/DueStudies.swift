import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import SiteMessages
import Terminal

/// The studies that one decision erases, and their orders
/// (docs/operate/retention.md#erase-what-is-due).
struct DueStudies {
  /// The due studies, sorted by the day on which they became due, the earliest first.
  let studies: [StudyRetention]
  let orders: [ErasureOrder]

  init(_ all: [StudyRetention]) {
    // A study that changes its patient during the survey may come twice.
    var seen: Set<[UInt8]> = []
    studies = Array(
      all.filter { seen.insert($0.studyID).inserted }.sorted {
        $0.keepUntil == $1.keepUntil
          ? $0.studyID.lexicographicallyPrecedes($1.studyID) : $0.keepUntil < $1.keepUntil
      }.prefix(DueList.maximumStudies))
    var orders = studies.calls(ofBytes: DueList.studiesInOrder, sizeBytes: { _ in 1 }).map {
      ErasureOrder(subjectIDs: $0.map(\.studyID), dueDigest: DueList.digest(of: $0.map(\.mark)))
    }
    if orders.count > 1 {
      orders[0].part = ListPart(
        keptUntil: studies.last?.keepUntil ?? "",
        storedUntil: timeText(milliseconds: studies.map(\.storedAtMilliseconds).max() ?? 0))
    }
    self.orders = orders
  }

  var digest: [UInt8] { DueList.digest(of: orders) }

  /// Applies the rules again to a list. Throws unless all its studies are still due, and are as
  /// they were listed.
  ///
  /// - Parameter decision: the open decision about the list. It keeps its studies, even if further
  ///   ones have become due since.
  init(listedAs code: IDPrefix, in decision: Decision?, at cluster: ClusterConnection) async throws
  {
    let owner = try cluster.site(.imageOwner)
    var found = try await during("applying the rules") {
      try await owner.retention(.due(DueQuestion(studyIDs: decision?.erasure?.ids ?? []))).studies
    }
    if let limits = decision?.listLimits {
      found.removeAll {
        $0.keepUntil > limits.keptUntil
          || timeText(milliseconds: $0.storedAtMilliseconds) > limits.storedUntil
      }
    }
    self.init(found)
    for order in orders { try await cluster.refuseHeld(order) }
    let kept = studies.first { $0.state != .due }
    guard kept == nil, !studies.isEmpty, code.matches(digest) else {
      let cause =
        kept.map { "the study \($0.studyID.shortID) is no longer due" }
        ?? "the studies that are due are not those of the list \(code.digits.prefix(12))"
      throw CommandFailure(
        .badInput, "nothing was erased: \(cause)",
        advice: "list them again with 'sfmedir admin retention --due'", code: "LIST_CHANGED")
    }
  }
}
