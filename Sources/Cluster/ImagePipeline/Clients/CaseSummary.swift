import Base
import Messages

/// A series as the HTTP API and exports describe it, by its central file.
package struct CaseSummary: Sendable {
  package let series: SeriesEntry

  package init(_ series: SeriesEntry) { self.series = series }

  package var file: FileEntry { series.central ?? FileEntry() }
  package var metadata: FileMetadata { file.metadata ?? FileMetadata() }
  package var dicom: DicomAttributes { metadata.dicom ?? DicomAttributes() }
  package var site: String { file.site }
  package var patient: String {
    metadata.patientIDs.first ?? series.labels[Label.patient] ?? dicom.patientID
  }

  /// YYYY-MM-DD, or empty.
  package var date: String {
    guard dicom.studyDate.utf8.count == 8, let number = UInt32(dicom.studyDate),
      number >= 10_000_000
    else {
      return ""
    }
    let digits = String(number)
    return "\(digits.prefix(4))-\(digits.dropFirst(4).prefix(2))-\(digits.suffix(2))"
  }

  /// The labels of the central file, and further keys of its series, without reports.
  package var labels: JSONObject {
    let further = series.applyingLabels.filter { metadata.labels[$0.key] == nil }
    return (metadata.labels + further).filter { $0.key != Label.report }.json
  }
}

extension SeriesEntry {
  /// The labels of the series and of its files, without those that its study or itself overrides.
  package var applyingLabels: [Label] {
    let wider: [SubjectLevel] = [.patient, .study, .series]
    let applying = wider.reduce([Label]()) { joined, level in
      joined.overridden(by: labels.filter { $0.level == level })
    }
    return labels.filter {
      !wider.contains($0.level) || $0.key == Label.report || applying.contains($0)
    }
  }
}
