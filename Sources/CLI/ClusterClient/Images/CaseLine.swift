import Base
import Cases
import Messages
import SiteMessages
import Terminal

/// Formats what is known about files and series, for tables and JSON.
package enum CaseLine {
  package static func add(_ metadata: FileMetadata, to line: inout JSONObject) {
    line["file_name"] = .string(metadata.fileName)
    line["format"] = .string(metadata.format)
    line["width"] = JSONValue(metadata.width)
    line["height"] = JSONValue(metadata.height)
    line["frames"] = JSONValue(metadata.frames)
    line["file_bytes"] = JSONValue(metadata.fileBytes)
    line["file_sha256"] = .string(metadata.fileDigest.hex)
    line["modality"] = .string(metadata.dicom?.modality ?? "")
    line["plane"] = .string(metadata.dicom?.plane ?? "")
    line["patient"] = .string(metadata.shownPatient)
    line["labels"] = .object(metadata.labels.json)
    if case let places = metadata.labels.filter(\.hasPlace), !places.isEmpty {
      line["places"] = .array(places.map { .object($0.json) })
    }
    if let dicom = metadata.dicom { line["dicom"] = .object(JSONObject(of: dicom)) }
    if !metadata.damage.isEmpty { line["damage"] = .string(metadata.damage) }
    if metadata.pseudonymised { line["pseudonymised"] = .bool(true) }
    if !metadata.staysAtSite.isEmpty { line["stays_at_site"] = .string(metadata.staysAtSite) }
    if !metadata.noCase.isEmpty { line["no_case"] = .string(metadata.noCase) }
  }

  /// Adds `ids` to a line of JSON output as "patient_id", "study_id", "series_id" and "file_id".
  /// `ids` must be in this order.
  package static func add(ids: [[UInt8]], to line: inout JSONObject) {
    for (level, id) in zip(SubjectLevel.all, ids).reversed() {
      line[key(of: level)] = .string(id.hex)
    }
  }

  /// Returns the JSON key for an id of this level, such as "study_id".
  package static func key(of level: SubjectLevel) -> String {
    "\(level.name)_id"
  }

  /// Returns a file's modality and plane, such as "CT axial", or its format if it states no
  /// modality.
  package static func kind(_ metadata: FileMetadata) -> String {
    let kind = metadata.dicom?.kind ?? ""
    return kind.isEmpty ? metadata.format : shortened(kind, to: 16)
  }

  /// Returns a file's patient with age and sex, such as "4711, 54 y F".
  ///
  /// - Parameter record: the row of the file's person, whose values count instead of the file's.
  package static func patient(_ metadata: FileMetadata, of record: PatientRecord? = nil) -> String {
    let file = FileEntry(metadata: metadata, patient: record)
    return [cutAtEnd(file.shownPatient, to: 64), file.shownDicom?.ageAndSex ?? ""]
      .filter { !$0.isEmpty }.joined(separator: ", ")
  }

  /// Returns the study date as YYYY-MM-DD, or an empty string if the file has none.
  package static func date(_ metadata: FileMetadata) -> String {
    guard let date = metadata.dicom?.studyDate, date.count == 8 else { return "" }
    return "\(date.prefix(4))-\(date.dropFirst(4).prefix(2))-\(date.suffix(2))"
  }

  /// Returns the text for the label column of a table of files. A label that marks a frame or a box
  /// comes with its place, such as "finding=nodule (frame 2, box 120,80,40,40)".
  package static func labels(of file: FileMetadata) -> String {
    var parts = [file.labels.filter { !$0.hasPlace }.text]
    for label in file.labels where label.hasPlace {
      var place: [String] = []
      if label.frameNumber > 0 { place.append("frame \(label.frameNumber)") }
      if let box = label.box { place.append("box \(box.text)") }
      parts.append("\(label.key)=\(label.value) (\(place.joined(separator: ", ")))")
    }
    return parts.filter { !$0.isEmpty }.joined(separator: " ")
  }

  /// Returns the text for the label column of a table of series: the passages of the series'
  /// reports that contain the searched words, in quotes, and then the series' labels. A passage
  /// that suspects or denies the words is marked.
  ///
  /// The text begins with "(literal)" if the search could not recognize negations in a report's
  /// language. It is "(report)" if the series has a report but nothing else to show. It has
  /// "(draft)" if a report is preliminary and none is quoted.
  package static func labels(of series: SeriesEntry) -> String {
    let labels = series.applyingLabels
    let quoted = series.clauses.enumerated().map { place, clause in
      let verdict = series.clauseVerdicts.dropFirst(place).first ?? ""
      return (["suspected", "denied"].contains(verdict) ? "\(verdict): " : "") + "\"\(clause)\""
    }
    let hasDraft = quoted.isEmpty && series.reports.contains { $0.edition?.status == .preliminary }
    let parts = [series.searchedLiterally ? "(literal)" : "", hasDraft ? "(draft)" : ""] + quoted
    let text = (parts + [labels.text]).filter { !$0.isEmpty }.joined(separator: " ")
    return text.isEmpty && labels[Label.report] != nil ? "(report)" : text
  }
}
