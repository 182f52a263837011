import Base
import Messages
import SiteMessages

/// The two documented forms of names and values. Both are frozen.
package enum Spelling: Sendable {
  case commandLine, http
}

/// One value in the JSON of a case, with its key in each spelling.
private struct CaseKey: Sendable {
  /// What a value is made from.
  struct Source {
    let row: CaseSummary
    let isOwn: Bool
    let spelling: Spelling
  }

  /// The keys. A spelling without a key does not have the value.
  let commandLine: String?
  let http: String?
  let value: @Sendable (Source) -> JSONValue

  init(line: String? = nil, http: String? = nil, _ value: @escaping @Sendable (Source) -> JSONValue)
  {
    commandLine = line
    self.http = http
    self.value = value
  }

  init(_ both: String, _ value: @escaping @Sendable (Source) -> JSONValue) {
    self.init(line: both, http: both, value)
  }

  /// The command line has the value as the file states it, and HTTP its normal form.
  init(attribute: Attribute) {
    self.init(attribute.name) { source in
      let stated = attribute.values(of: source.row.file, isOwn: source.isOwn) ?? []
      let shown = source.spelling == .http ? stated.map(attribute.matching.normalForm) : stated
      return .string(shown.joined(separator: "\\"))
    }
  }

  static let all = ids + patient + Attribute.all.map(CaseKey.init(attribute:)) + study + files

  private static let ids: [CaseKey] = [
    CaseKey(http: "id") { .string($0.row.id.hex) },
    CaseKey("file_id") { .string($0.row.file.fileID.hex) },
    CaseKey(line: "central_file_id") { .string($0.row.file.fileID.hex) },
    CaseKey(line: "series_id") { .string($0.row.file.seriesID.hex) },
    CaseKey("study_id") { .string($0.row.file.studyID.hex) },
    CaseKey("patient_id") { .string($0.row.file.patientID.hex) },
    CaseKey("site") { .string($0.row.site) },
    CaseKey(http: "own") { .bool($0.isOwn) },
    CaseKey(line: "collections") { JSONValue($0.row.series.collections) },
  ]

  private static let patient: [CaseKey] = [
    CaseKey(line: "patient") { .string($0.row.file.shownPatient) },
    CaseKey(http: "patient") { .string($0.row.patient) },
    CaseKey(http: "patient_name") {
      let name = $0.row.file.correctedAlias?.name ?? $0.row.dicom.patientName
      return .string($0.isOwn && !$0.row.metadata.pseudonymised ? name : "")
    },
    CaseKey(http: "birth_date") {
      .string($0.isOwn ? $0.row.file.correctedAlias?.birthDate ?? $0.row.dicom.birthDate : "")
    },
    CaseKey("age") { .string($0.row.file.shownDicom?.age ?? "") },
  ]

  private static let study: [CaseKey] = [
    CaseKey(line: "study_date") { .string($0.row.dicom.studyDate) },
    CaseKey(http: "date") { .string($0.row.date) },
    CaseKey(line: "description") { .string($0.row.metadata.title(files: $0.row.series.files)) },
    CaseKey(http: "study_description") { .string($0.row.dicom.studyDescription) },
    CaseKey(http: "series_description") { .string($0.row.dicom.seriesDescription) },
    CaseKey(line: "accession") { .string($0.row.dicom.accession) },
    CaseKey(http: "accession") { .string($0.isOwn ? $0.row.dicom.accession : "") },
    CaseKey("study_uid") { .string($0.row.dicom.studyUid) },
    CaseKey("series_uid") { .string($0.row.dicom.seriesUid) },
    CaseKey(line: "labels") { .object($0.row.series.applyingLabels.json) },
    CaseKey(http: "labels") { .object($0.row.labels) },
  ]

  private static let files: [CaseKey] = [
    CaseKey("files") { JSONValue($0.row.series.files) },
    CaseKey("slices") { JSONValue($0.row.series.slices) },
    CaseKey("bytes") { JSONValue($0.row.series.bytes) },
    CaseKey(http: "file_name") { .string($0.row.metadata.fileName) },
    CaseKey(http: "format") { .string($0.row.metadata.format) },
    CaseKey(http: "width") { JSONValue($0.row.metadata.width) },
    CaseKey(http: "height") { JSONValue($0.row.metadata.height) },
    CaseKey(http: "display_width") { JSONValue($0.row.metadata.displayedSize.width) },
    CaseKey(http: "display_height") { JSONValue($0.row.metadata.displayedSize.height) },
    CaseKey(http: "pseudonymised") { .bool($0.row.metadata.pseudonymised) },
  ]
}

extension CaseSummary {
  /// The id of the series. A record that does not open names no series, so the id of its file is
  /// used.
  package var id: [UInt8] { file.seriesID.isEmpty ? file.fileID : file.seriesID }

  /// Returns the case as JSON.
  ///
  /// - Parameter isOwn: whether the case is of the reader's site.
  package func json(_ spelling: Spelling, isOwn: Bool) -> JSONObject {
    var json: JSONObject = spelling == .http ? [:] : ["type": "series"]
    let source = CaseKey.Source(row: self, isOwn: isOwn, spelling: spelling)
    for key in CaseKey.all {
      guard let name = spelling == .http ? key.http : key.commandLine else { continue }
      json.append(new: name, key.value(source))
    }
    if let doubts = series.central?.doubts, !doubts.isEmpty { json["doubts"] = doubts.json }
    if spelling != .http { series.addReports(to: &json) }
    series.addClauses(to: &json)
    series.priors?.add(to: &json)
    return json
  }
}

extension FileMetadata {
  /// Returns a short text for a file: the DICOM description of its series, or else of its study. If
  /// it has neither, returns the body part if `files`, the number of files in the series, is above
  /// 1 or the file is pseudonymised. Otherwise returns the file name.
  package func title(files: UInt64 = 1) -> String {
    [dicom?.seriesDescription, dicom?.studyDescription].compactMap { $0 }.first { !$0.isEmpty }
      ?? (files > 1 || pseudonymised ? dicom?.bodyPart ?? "" : fileName)
  }
}
