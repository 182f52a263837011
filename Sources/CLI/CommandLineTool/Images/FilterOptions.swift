import ArgumentParser
import Cases
import ClusterClient
import Dicom
import ImagePipeline
import Messages
import RPC
import Terminal

/// The filters of `ls` and `query`.
struct FilterOptions: ParsableArguments, Sendable {
  static let title = "Filters (all must match; repeat one, except --text, to accept several values)"

  @Option(
    help: ArgumentHelp("Findings that reports, labels or descriptions affirm.", valueName: "words"))
  var text: [String] = []
  @Option(
    help: ArgumentHelp(
      "The beginning of a name, Patient ID, accession number or word.", valueName: "text"))
  var find: String?
  @Option(help: ArgumentHelp("A label, or any value of a key.", valueName: "key[=value]"))
  var label: [String] = []
  @Option(help: "Such as CT or MR.") var modality: [String] = []
  @Option(help: "axial, coronal, sagittal or oblique.") var plane: [String] = []
  @Option(help: ArgumentHelp("Such as CHEST.", valueName: "part")) var bodyPart: [String] = []
  @Option(help: "F, M or O.") var sex: [String] = []
  @Option(help: ArgumentHelp("Such as 54, 40-59 or 60-.", valueName: "years")) var age: String?
  @Option(help: ArgumentHelp("The first study date, YYYY-MM-DD.", valueName: "date"))
  var since: String?
  @Option(help: ArgumentHelp("The last study date.", valueName: "date")) var until: String?
  @Option(help: ArgumentHelp("A DICOM Patient ID.", valueName: "id")) var patient: [String] = []
  @Option(help: ArgumentHelp("A study or series UID, or an accession number.", valueName: "uid"))
  var study: [String] = []
  @Option(help: ArgumentHelp("A site.", valueName: "name")) var site: [String] = []
  @Option(help: ArgumentHelp("A collection.", valueName: "name")) var collection: [String] = []

  var isEmpty: Bool { (try? filter()) == SeriesFilter() }

  func validate() throws { _ = try filter() }

  func filter() throws -> SeriesFilter {
    // An unset variable in a script must not select everything.
    let lists = [text, label, modality, plane, bodyPart, sex, patient, study, site, collection]
    guard !lists.joined().contains(""), find != "" else {
      throw ValidationError("a filter has an empty value")
    }
    let planes = Self.split(plane).map { $0.lowercased() }
    for name in planes where ImagePlane(rawValue: name) == nil {
      throw ValidationError("--plane must be axial, coronal, sagittal or oblique, not '\(name)'")
    }
    let sexes = try Self.split(sex).map { name in
      let code = ["f": "F", "female": "F", "m": "M", "male": "M", "o": "O"][name.lowercased()]
      guard let code else { throw ValidationError("--sex must be F, M or O, not '\(name)'") }
      return code
    }
    let labels = label.map { text in
      let (key, value) = keyAndValue(text) ?? (text, "")
      return Label(key: Label.key(from: key), value: value)
    }
    return SeriesFilter(
      modalities: Self.split(modality), planes: planes, bodyParts: Self.split(bodyPart),
      sexes: sexes, sites: site, collections: collection, patients: patient, names: study,
      labels: labels, ages: try age.map(Self.ages), since: try Self.date(since, of: "--since"),
      until: try Self.date(until, of: "--until"), text: text.joined(separator: ", "),
      find: find ?? "")
  }

  /// Tells a researcher who searches by words that the search omits reports.
  func remarkOnReports(to person: Identity, _ output: Output) throws {
    let warning = QueryRemarks.reportsWarning(try filter(), isResearcher: person.isResearcher)
    if let warning { output.remark(warning) }
  }

  private static func split(_ texts: [String]) -> [String] {
    texts.flatMap { $0.split(separator: ",") }.map(String.init)
  }

  private static func ages(_ text: String) throws -> AgeRange {
    let parts = text.split(separator: "-", omittingEmptySubsequences: false)
    guard parts.count <= 2, let least = UInt8(parts[0]),
      let most = parts.last == "" ? .max : UInt8(parts[parts.count - 1]), least <= most
    else { throw ValidationError("--age must be like 54, 40-59 or 60-, not '\(text)'") }
    return AgeRange(least: UInt32(least), most: UInt32(most))
  }

  private static func date(_ text: String?, of option: String) throws -> UInt32 {
    guard let text else { return 0 }
    guard text.count <= 10, let day = CalendarDay(text), let number = UInt32(day.text) else {
      throw ValidationError("\(option) must be a date like 2026-03-01, not '\(text)'")
    }
    return number
  }
}
