import Base
import Messages
import SiteMessages

/// The people and studies that the ids of an erasure stand for. It has names, so it is only shown,
/// and never stored.
package struct ErasurePreview: Sendable {
  /// What the erasure takes of one patient.
  package struct Share: Sendable {
    /// The patient, with only the studies that lose files.
    package let report: PatientReport
    /// The studies that are erased as a whole. The others lose their `namedIDs`.
    package let wholeStudies: Set<[UInt8]>
    /// The number of the patient's studies that lose nothing.
    package let untouchedStudies: Int

    /// Returns what the study loses, such as "all" or "1 series, 2 files".
    package func extent(in study: PatientStudy) -> String {
      if wholeStudies.contains(study.studyID) { return "all" }
      return [SubjectLevel.series, .file].compactMap { level in
        let count = study.namedIDs.count { Subject($0)?.level == level }
        return count == 0 ? nil : level.text(count: count)
      }.joined(separator: ", ")
    }

    package var json: JSONObject {
      var json = report.json
      json["studies"] = .array(
        report.studies.map { study in
          var object = study.json
          let isWhole = wholeStudies.contains(study.studyID)
          object["erased_ids"] = JSONValue((isWhole ? [study.studyID] : study.namedIDs).map(\.hex))
          return .object(object)
        })
      json["untouched_studies"] = JSONValue(untouchedStudies)
      return json
    }
  }

  package let shares: [Share]

  /// Creates the preview from the reports on the patients of the ids.
  package init(of ids: [[UInt8]], reports: [PatientReport]) {
    let named = Set(ids)
    shares = reports.map { report in
      let isWhole = named.contains(report.patientID)
      let whole = Set(report.studies.map(\.studyID).filter { isWhole || named.contains($0) })
      var shown = report
      shown.studies.removeAll { !whole.contains($0.studyID) && $0.namedIDs.isEmpty }
      return Share(
        report: shown, wholeStudies: whole,
        untouchedStudies: report.studies.count - shown.studies.count)
    }
  }
}

extension Decision {
  /// The site and the ids that the decision erases, or nil if it is no erasure of ids. They come
  /// from the statement, because that is all that an officer signs.
  package var erasure: (site: String, ids: [[UInt8]])? {
    let start = "erase at site "
    guard statement.hasPrefix(start) else { return nil }
    let rest = statement.dropFirst(start.count)
    // A digest in brackets may follow the ids.
    let words = rest.drop { $0 != ":" }.prefix { $0 != "(" }.split { !$0.isHexDigit }
    let ids = words.compactMap { [UInt8](hex: String($0)) }.filter { Subject($0) != nil }
    return (String(rest.prefix { $0 != "," }), ids)
  }
}
