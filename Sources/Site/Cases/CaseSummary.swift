import Base
import Messages
import SiteMessages

/// The description of a series for the HTTP API and for exports. It has the values of its study,
/// such as the date. The others come from the middle one of the series' files with pictures.
package struct CaseSummary: Sendable {
  package let series: SeriesEntry

  package init(_ listed: SeriesEntry) {
    var series = listed
    series.central = listed.central?.inStudy(listed.study)
    self.series = series
  }

  package var file: FileEntry { series.central ?? FileEntry() }
  package var metadata: FileMetadata { file.metadata ?? FileMetadata() }
  package var dicom: DicomAttributes { metadata.dicom ?? DicomAttributes() }
  package var site: String { file.site }
  package var patient: String {
    file.correctedAlias?.id ?? metadata.patientIDs.first ?? series.labels[Label.patient]
      ?? dicom.patientID
  }

  /// The date of the study as YYYY-MM-DD, or an empty text if it is unknown.
  package var date: String {
    guard dicom.studyDate.utf8.count == 8, let number = UInt32(dicom.studyDate),
      number >= 10_000_000
    else {
      return ""
    }
    let digits = String(number)
    return "\(digits.prefix(4))-\(digits.dropFirst(4).prefix(2))-\(digits.suffix(2))"
  }

  /// The labels that describe the series, as JSON. They are the labels of the file in the middle of
  /// the series, plus the series' labels with other keys. The texts of medical reports are left
  /// out.
  package var labels: JSONObject {
    let further = series.applyingLabels.filter { metadata.labels[$0.key] == nil }
    return (metadata.labels + further).filter { $0.key != Label.report }.json
  }
}

extension SeriesEntry {
  /// The labels that apply to the series: those of its patient, its study, itself and its files. A
  /// label of the patient or the study is left out if the study or the series overrides it.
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
