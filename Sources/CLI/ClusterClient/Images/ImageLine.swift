import Base
import ImagePipeline
import Messages
import Terminal

/// Formats what is known about files and series, for tables and JSON.
package enum ImageLine {
  package static func add(_ tags: FileMetadata, to line: inout JSONObject) {
    line["file_name"] = .string(tags.fileName)
    line["format"] = .string(tags.format)
    line["width"] = JSONValue(tags.width)
    line["height"] = JSONValue(tags.height)
    line["frames"] = JSONValue(tags.frames)
    line["file_bytes"] = JSONValue(tags.fileBytes)
    line["file_sha256"] = .string(tags.fileDigest.hex)
    addCase(tags, labels: tags.labels, to: &line)
    if let dicom = tags.dicom { line["dicom"] = .object(JSONObject(of: dicom)) }
    if !tags.damage.isEmpty { line["damage"] = .string(tags.damage) }
    if tags.pseudonymised { line["pseudonymised"] = .bool(true) }
    if !tags.staysAtSite.isEmpty { line["stays_at_site"] = .string(tags.staysAtSite) }
    if !tags.noCase.isEmpty { line["no_case"] = .string(tags.noCase) }
  }

  package static func line(of series: SeriesEntry) -> JSONObject {
    let central = series.central ?? FileEntry()
    let (tags, dicom) = (central.tags ?? FileMetadata(), central.tags?.dicom ?? DicomAttributes())
    var line: JSONObject = [
      "type": "series", "central_image_id": .string(central.fileID.hex),
      "owner": .string(central.owner),
      "collections": JSONValue(series.collections),
      "files": JSONValue(series.files), "slices": JSONValue(series.slices),
      "bytes": JSONValue(series.bytes),
    ]
    addCase(tags, labels: series.labels, to: &line)
    let texts: KeyValuePairs<String, String> = [
      "description": description(tags, files: series.files), "body_part": dicom.bodyPart,
      "age": dicom.age,
      "sex": dicom.sex, "study_date": dicom.studyDate, "accession": dicom.accession,
      "study_uid": dicom.studyUid, "series_uid": dicom.seriesUid,
    ]
    for (key, text) in texts { line[key] = .string(text) }
    return line
  }

  private static func addCase(_ tags: FileMetadata, labels: [Label], to line: inout JSONObject) {
    line["modality"] = .string(tags.dicom?.modality ?? "")
    line["plane"] = .string(tags.dicom?.plane ?? "")
    line["patient"] = .string(tags.shownPatient)
    line["labels"] = .object(object(labels))
  }

  /// If the files of a series differ, their values are joined by commas.
  package static func object(_ labels: [Label]) -> JSONObject {
    var pairs = JSONObject()
    for (key, group) in Dictionary(grouping: labels, by: \.key).sorted(by: { $0.key < $1.key }) {
      pairs[key] = .string(group.map(\.value).joined(separator: ", "))
    }
    return pairs
  }

  /// "CT axial", or the format of a file that states no modality.
  package static func kind(_ tags: FileMetadata) -> String {
    let kind = tags.dicom?.kind ?? ""
    return kind.isEmpty ? tags.format : shortened(kind, to: 16)
  }

  /// "4711, 54 y F"
  package static func patient(_ tags: FileMetadata) -> String {
    [cutAtEnd(tags.shownPatient, to: 64), tags.dicom?.ageAndSex ?? ""].filter { !$0.isEmpty }
      .joined(separator: ", ")
  }

  /// The description of the series or the study, or else the name of its only file.
  package static func description(_ tags: FileMetadata, files: UInt64 = 1) -> String {
    let texts = [tags.dicom?.seriesDescription, tags.dicom?.studyDescription]
    return texts.compactMap { $0 }.first { !$0.isEmpty }
      ?? (files > 1 ? tags.dicom?.bodyPart ?? "" : tags.fileName)
  }

  /// YYYY-MM-DD, or empty.
  package static func date(_ tags: FileMetadata) -> String {
    guard let date = tags.dicom?.studyDate, date.count == 8 else { return "" }
    return "\(date.prefix(4))-\(date.dropFirst(4).prefix(2))-\(date.suffix(2))"
  }

  /// The labels, and the part of the report around the first of the searched words that it has.
  package static func labels(_ labels: [Label], searched text: String) -> String {
    let report = (labels[Label.report] ?? "").split(whereSeparator: \.isWhitespace)
    // The catalogue also finds other endings of a word.
    let stems: [String] = text.lowercased().split(whereSeparator: \.isWhitespace).map {
      String($0.prefix(max(4, $0.count - 2)))
    }
    let found = report.firstIndex { word in stems.contains { word.lowercased().hasPrefix($0) } }
    guard let found else {
      return labels.text.isEmpty && !report.isEmpty ? "(report)" : labels.text
    }
    let (start, end) = (max(0, found - 4), min(report.count, found + 5))
    let quote =
      (start > 0 ? "..." : "") + report[start..<end].joined(separator: " ")
      + (end < report.count ? "..." : "")
    return "\"\(quote)\" \(labels.text)"
  }
}
