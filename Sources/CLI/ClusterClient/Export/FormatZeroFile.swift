import Base
import Cases
import Dicom
import Messages
import RPC

/// A file as the programs of archive format 0 describe it (docs/operate/upgrade-from-format-0.md).
struct FormatZeroFile {
  /// The table and the line that describe the file.
  let origin: String
  let id: String
  let site: String
  let digest: [UInt8]?
  let name: String
  let modality: String
  /// Equal for the files that form one series in this version (docs/formats/ids.md).
  let series: [String]
  var labels: [Label]
  /// The path below the export's folder, or empty if the export lacks the file.
  var path = ""
  /// Why the export lacks the file.
  var problem = ""
  var isWithheld = false
  private var statedPatient = ""

  /// The ids under which the file's patient can have objected.
  var patientIDs: [String] {
    [statedPatient, labels[Label.patient] ?? ""].map { Patient.id(from: $0) }.filter { !$0.isEmpty }
  }

  /// Reads a row of manifest.csv, which has the labels of the whole series, without reports.
  ///
  /// - Parameter labels: those labels. Not each row of a series repeats them.
  init(_ row: SiteExport.Row, labels: [Label]) {
    // Format 0 has no cells that begin with "json:".
    func cell(_ column: String) -> String { row.cells[column] ?? "" }
    origin = row.origin
    id = cell("id")
    site = cell("site")
    digest = Self.digest(cell("sha256"))
    name = String((cell("path").pathParts.last ?? "").trimmingPrefix("\(cell("id"))-"))
    modality = cell("modality")
    series = Self.series(
      cell("series_uid"), study: cell("study_uid"), patient: cell("patient"), file: cell("sha256"))
    self.labels = labels
    path = cell("path")
    problem = cell("problem")
  }

  /// Reads a line of the type `image` that `ls --json` has printed. Returns nil if it is malformed.
  init?(_ line: JSONObject, origin: String) {
    guard let id = line.string("image_id"), [UInt8](hex: id)?.count == 16,
      let owner = line.string("owner"), let isWithheld = line.bool("withheld"),
      case .object(let object)? = line["labels"], let labels = Self.labels(in: object)
    else { return nil }
    var dicom = JSONObject()
    if case .object(let found)? = line["dicom"] { dicom = found }
    let digest = line.string("file_sha256") ?? ""
    self.origin = origin
    self.id = id
    site = Identity.site(of: owner)
    self.digest = Self.digest(digest)
    name = line.string("file_name") ?? ""
    modality = line.string("modality") ?? ""
    series = Self.series(
      dicom.string("series_uid") ?? "", study: dicom.string("study_uid") ?? "",
      patient: dicom.string("patient_id") ?? "", file: digest)
    self.labels = labels
    problem = line.string("error") ?? ""
    self.isWithheld = isWithheld
    statedPatient = dicom.string("patient_id") ?? ""
  }

  /// Returns the labels of a JSON object, or nil if a value is no text.
  static func labels(in object: JSONObject) -> [Label]? {
    var labels: [Label] = []
    for member in object.members {
      guard case .string(let value) = member.value else { return nil }
      if !value.isEmpty { labels.append(Label(key: member.key, value: value)) }
    }
    return labels
  }

  private static func digest(_ text: String) -> [UInt8]? {
    [UInt8](hex: text).flatMap { $0.count == 32 ? $0 : nil }
  }

  private static func series(_ uid: String, study: String, patient: String, file: String)
    -> [String]
  {
    uid.isEmpty ? [file] : [study, study.isEmpty ? patient : "", uid]
  }
}
