import Dicom
import Messages
import SiteMessages

/// Lists the objects of several small studies with two questions. Orthanc reads its whole index for
/// each question, so questions for single series make a migration quadratic.
///
/// The standard does not ask a PACS to match a list of studies at a lower level. So an answer
/// counts only if it agrees with every stated number.
struct JointListing {
  private struct Mismatch: Error {}

  let link: PACSLink
  let habits: ListingHabits

  /// Returns the contents of some of the studies, by their UIDs.
  func contents(of studies: [PACSStudy]) async throws -> [String: StudyContents] {
    let most = habits.jointObjects
    var groups: [[PACSStudy]] = []
    var room = 0
    for study in studies where study.statedSeries != nil {
      guard let count = study.statedInstances, count <= most else { continue }
      if count > room {
        groups.append([])
        room = most
      }
      groups[groups.count - 1].append(study)
      room -= count
    }
    var found: [String: StudyContents] = [:]
    let failures = { link.remote.jointFailures.withLock { $0 } }
    for group in groups where group.count > 1 && failures() < 3 {
      do {
        found.merge(try await list(group)) { $1 }
        link.remote.jointFailures.withLock { $0 = 0 }
      } catch let error where error is Mismatch || RemotePACS.isFaultOfAnswer(error) {
        link.remote.jointFailures.withLock { $0 += 1 }
      }
    }
    return found
  }

  private func list(_ studies: [PACSStudy]) async throws -> [String: StudyContents] {
    var found = Dictionary(studies.map { ($0.uid, StudyContents()) }) { $1 }
    let uids = studies.map(\.uid).joined(separator: "\\")
    try await ask(ListedSeries.keys.with(.studyUID, uids).with(.seriesUID, "")) { match in
      let uid = match.short(.seriesUID)
      guard DicomUID.isUsable(uid), found[match.short(.studyUID)] != nil else { throw Mismatch() }
      found[match.short(.studyUID)]?.series[uid] = StudyContents.Series(
        stated: match.statedCount(.relatedInstances), values: ListedSeries(match))
    }
    let instances = DataSet([
      .level: "IMAGE", .studyUID: uids, .seriesUID: "", .instanceUID: "", .instanceNumber: "",
    ])
    try await ask(instances) { match in
      let uid = match.short(.instanceUID)
      let study = match.short(.studyUID)
      let series = match.short(.seriesUID)
      guard DicomUID.isUsable(uid), found[study]?.series[series]?.instances.insert(uid) != nil
      else { throw Mismatch() }
      found[study]?.series[series]?.numbers[uid] = match.integer(.instanceNumber)
    }
    for study in studies {
      guard let own = found[study.uid], own.count == study.statedInstances,
        own.series.count == study.statedSeries,
        own.series.values.allSatisfy({ $0.instances.count == $0.stated })
      else { throw Mismatch() }
    }
    return found
  }

  private func ask(_ keys: DataSet, take: (DataSet) throws -> Void) async throws {
    var count = 0
    let failure = try await link.find(keys) { match in
      count += 1
      guard count < 1000 else { throw Mismatch() }
      try take(match)
    }
    guard failure == nil else { throw Mismatch() }
  }
}
