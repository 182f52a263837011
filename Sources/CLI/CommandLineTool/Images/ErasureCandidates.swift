import Base
import ClusterClient
import Messages
import SiteClient
import Terminal

/// The people whom a refused erasure may mean, so that an officer can choose among their studies.
struct ErasureCandidates {
  /// The date of each study, by the id of the study, by the description of its patient.
  private var people: [String: [String: String]] = [:]

  private static let shownPeople = 20
  private static let shownStudies = 50

  /// Lists the visible and the removed files of the target. The caller must be an uploader.
  init(of target: SubjectTarget, at owner: Site) async throws {
    var people: [String: [String: String]] = [:]
    for removed in [false, true] {
      let known = Set(people.values.flatMap(\.keys))
      try await owner.listFiles(ListEntriesRequest(removed: removed, target: target)) { files in
        for file in files where !known.contains(file.studyID.shortID) {
          people[Self.person(of: file), default: [:]][file.studyID.shortID] =
            file.metadata?.dicom?.studyDate ?? ""
        }
      }
    }
    self.people = people
  }

  var text: String {
    let lines = people.sorted { $0.key < $1.key }.map { person, studies in
      let all = studies.sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map {
        $0.value.isEmpty ? $0.key : "\($0.key) of \($0.value)"
      }
      return "\(person) with \(all.count == 1 ? "the study" : "the studies") "
        + Self.list(all, atMost: Self.shownStudies, separator: ", ")
    }
    return printable(Self.list(lines, atMost: Self.shownPeople, separator: "; "))
  }

  private static func person(of file: FileEntry) -> String {
    let dicom = file.metadata?.dicom ?? DicomAttributes()
    let values = [dicom.patientName, dicom.birthDate, dicom.sex, file.metadata?.shownPatient ?? ""]
    return "\(file.patientID.shortID) (\(values.filter { !$0.isEmpty }.joined(separator: ", ")))"
  }

  private static func list(_ items: [String], atMost count: Int, separator: String) -> String {
    items.prefix(count).joined(separator: separator)
      + (items.count > count ? " and \(items.count - count) more" : "")
  }
}
