import Base
import Messages
import RPC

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

  /// If the files have several values of a key, that of this file counts.
  package var labels: JSONObject {
    var object = JSONObject()
    for label in metadata.labels + series.labels
    where label.key != Label.report && object[label.key] == nil {
      object.append(new: label.key, .string(label.value))
    }
    return object
  }
}
