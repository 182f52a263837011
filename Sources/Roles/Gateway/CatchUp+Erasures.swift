import Dicom
import DicomNetwork
import Messages

/// Leaves the studies that an erasure keeps out in the PACS.
extension CatchUp {
  private static let askedAtOnce = 1000
  private static let reportedAtOnce = 200

  /// Counts the instances of the day's studies that the owner would drop or refuse. Returns the
  /// UIDs of these studies.
  func reportBarredStudies(of day: StudiesOfDay, _ report: (SyncedInstances) async throws -> Void)
    async throws -> Set<String>
  {
    let studies = day.listed.values.sorted { $0.studyUid < $1.studyUid }
    var barred: Set<String> = []
    for start in stride(from: 0, to: studies.count, by: Self.askedAtOnce) {
      let some = Array(studies[start...].prefix(Self.askedAtOnce))
      for answer in try await context.site.barred(among: some) where answer.index < some.count {
        let study = some[Int(answer.index)].studyUid
        barred.insert(study)
        let instances = try await instances(of: study)
        // A study in doubt is missing until officers have decided.
        for first in stride(from: 0, to: max(1, instances.count), by: Self.reportedAtOnce) {
          let part = Array(instances[first...].prefix(Self.reportedAtOnce))
          let count = UInt32(part.count)
          try await report(
            SyncedInstances(
              studyUid: study, instances: count, missing: answer.failure == nil ? 0 : max(1, count),
              instanceUids: request.compare ? part : [], problem: answer.failure?.message ?? "",
              erased: answer.failure == nil ? count : 0))
        }
      }
    }
    return barred
  }

  private func instances(of study: String) async throws -> [String] {
    var instances: [String] = []
    try await context.call(pacs, proposing: [Syntax(SOPClass.find)]) { peer in
      let keys = DataSet([.level: "SERIES", .studyUID: study])
      for series in try await Matches(of: .seriesUID, keys, over: peer).found.keys {
        let keys = DataSet([.level: "IMAGE", .studyUID: study, .seriesUID: series])
        instances += try await Matches(of: .instanceUID, keys, over: peer).found.keys
      }
    }
    return instances.sorted()
  }
}

extension ListedStudy {
  /// The keys of a C-FIND whose values tell whether a study is of an erased patient.
  static let keys: [DicomTag] = [.patientID, .issuer, .patientName, .birthDate]

  init(_ match: DataSet, uid: String) {
    func value(_ tag: DicomTag) -> String { String(match.string(tag)?.prefix(200) ?? "") }
    self.init(
      studyUid: uid, date: value(.studyDate),
      patient: PatientAlias(
        issuer: value(.issuer), id: value(.patientID), birthDate: value(.birthDate),
        name: value(.patientName)))
  }
}
