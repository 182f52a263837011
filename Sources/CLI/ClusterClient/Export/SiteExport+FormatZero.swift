import Base
import Cases
import Messages
import Terminal

/// Reads what the programs of archive format 0 export (docs/operate/upgrade-from-format-0.md).
///
/// Their manifest lacks withheld patients, reports and the labels of single files. So two listings
/// beside it decide what is imported: that of the user's daemon has all files of the site, and that
/// of the owners has the reports and the removed files.
extension SiteExport {
  private static let formatZeroColumns = Array(ExportManifest.columns.prefix(16))
  private static let listing = "files.jsonl"
  private static let ownersListing = "owner.jsonl"
  private static let withheldFolder = "withheld"
  private static let guide = "docs/operate/upgrade-from-format-0.md"

  var isOfFormatZero: Bool {
    get throws {
      if [Self.listing, Self.ownersListing].contains(where: has) { return true }
      let titles = try bytes(of: ExportManifest.fileName).prefix { $0 != 10 && $0 != 13 }
      var reader = try? CSVReader(Array(titles))
      return reader?.next()?.fields == Self.formatZeroColumns
    }
  }

  mutating func readFormatZero(for importingSite: String) throws {
    var files: [FormatZeroFile]
    var ofOwners: [FormatZeroFile] = []
    if [Self.listing, Self.ownersListing, Self.withheldFolder].contains(where: has) {
      let all = try listed(in: Self.listing)
      ofOwners = try listed(in: Self.ownersListing)
      // If all patients are withheld, that version writes no manifest.
      let exported = has(ExportManifest.fileName) ? try readManifest(reportsLostLabels: false) : []
      files = try own(join(exported, with: all), at: ofOwners.first?.site ?? importingSite)
      files = addingReports(to: files, from: ofOwners)
    } else {
      files = try readManifest(reportsLostLabels: true)
      // A site may get another name when it moves.
      let isOfOneSite = files.allSatisfy { $0.site == files[0].site }
      if !isOfOneSite { files = try own(files, at: importingSite) }
      remarks.append(
        "this export of format 0 lacks withheld patients, reports and the labels of single files;"
          + " keep the old cluster until you have added them, as \(Self.guide) says")
    }
    withheldPatients = Set((files + ofOwners).filter(\.isWithheld).flatMap(\.patientIDs)).sorted()
    let present = try findFiles(of: files)
    withheldDigests = present.filter { $0.file.isWithheld && $0.file.patientIDs.isEmpty }
      .compactMap(\.file.digest)
    let unique = withoutCopies(present)
    // A series keeps the place of its first file, so that each run has the same order.
    var bySeries = Dictionary(grouping: unique, by: \.file.series)
    let described = Dictionary(grouping: files.filter { $0.digest != nil }, by: \.series)
    for (file, _) in unique {
      guard let series = bySeries.removeValue(forKey: file.series) else { continue }
      add(series, common: Self.commonLabels(of: described[file.series] ?? []))
    }
  }

  private typealias Found = (file: FormatZeroFile, item: UploadItem)

  private func has(_ name: String) -> Bool { Runtime.disk.exists("\(folder)/\(name)") }

  private mutating func readManifest(reportsLostLabels: Bool) throws -> [FormatZeroFile] {
    var files: [FormatZeroFile] = []
    var labelsOfCases: [String: [Label]] = [:]
    try read(ExportManifest.fileName, Self.formatZeroColumns) { export, row in
      let text = row.cells["labels"] ?? ""
      if !text.isEmpty {
        guard let labels = JSONObject(parsing: Array(text.utf8)).flatMap(FormatZeroFile.labels)
        else { throw Self.failure(row.origin, "'labels' is no JSON object of texts") }
        labelsOfCases[row["case"]] = labels
      } else if labelsOfCases[row["case"]] == nil {
        // That version can omit labels of more than 1,000 bytes from all rows of a series.
        let diagnosis = Label(key: Label.diagnosis, value: row.cells["diagnosis"] ?? "")
        labelsOfCases[row["case"]] = diagnosis.value.isEmpty ? [] : [diagnosis]
        if reportsLostLabels { export.lack("the labels of this series", namedIn: row.origin) }
      }
      files.append(FormatZeroFile(row, labels: labelsOfCases[row["case"]] ?? []))
    }
    return files
  }

  /// Reads the output of `ls --json`. Throws if it is malformed or was cut off.
  private func listed(in name: String) throws -> [FormatZeroFile] {
    guard has(name) else { throw Self.incomplete("\(name) is missing") }
    var files: [FormatZeroFile] = []
    var hasEnded = false
    for (index, text) in try bytes(of: name).split(separator: 10).enumerated() {
      let origin = "\(name) line \(index + 1)"
      let malformed = Self.incomplete("\(origin) is not from 'sfmedir ls --json' of format 0")
      guard let line = JSONObject(parsing: Array(text)) else { throw malformed }
      if line.string("type") == "summary" { hasEnded = true }
      guard line.string("type") == "image" else { continue }
      guard let file = FormatZeroFile(line, origin: origin) else { throw malformed }
      files.append(file)
      hasEnded = false
    }
    guard hasEnded else { throw Self.incomplete("\(name) ends before its summary") }
    return files
  }

  /// Returns the listed files with their paths.
  private func join(_ exported: [FormatZeroFile], with listed: [FormatZeroFile]) throws
    -> [FormatZeroFile]
  {
    let known = Set(listed.map(\.id))
    if let other = exported.first(where: { !known.contains($0.id) }) {
      throw Self.incomplete("\(Self.listing) lacks the file of \(other.origin)")
    }
    let rows = Dictionary(exported.map { ($0.id, $0) }) { $1 }
    return listed.map { file in
      var file = file
      file.path =
        rows[file.id]?.path ?? (file.isWithheld ? "\(Self.withheldFolder)/\(file.id)" : "")
      if file.problem.isEmpty { file.problem = rows[file.id]?.problem ?? "" }
      return file
    }
  }

  /// Leaves out the files that other sites have shared. A copy of them would outlast the grant.
  private mutating func own(_ files: [FormatZeroFile], at site: String) throws -> [FormatZeroFile] {
    let own = files.filter { $0.site == site }
    guard own.count < files.count else { return own }
    guard !own.isEmpty else {
      let sites = Set(files.map(\.site)).sorted().joined(separator: ", ")
      throw Self.incomplete(printable("the export has files of \(sites), but none of \(site)"))
    }
    remarks.append("left out: \(Units.count(files.count - own.count, "file")) of other sites")
    return own
  }

  private mutating func addingReports(to files: [FormatZeroFile], from ofOwners: [FormatZeroFile])
    -> [FormatZeroFile]
  {
    let known = Dictionary(ofOwners.map { ($0.id, $0.labels) }) { $1 }
    if case let count = files.count(where: { known[$0.id] == nil }), count > 0 {
      lack("the reports of \(Units.count(count, "file")) of an owner", namedIn: Self.ownersListing)
    }
    return files.map { file in
      var file = file
      file.labels.removeAll { $0.key == Label.report }
      file.labels += (known[file.id] ?? []).filter { $0.key == Label.report }
      return file
    }
  }

  private mutating func findFiles(of files: [FormatZeroFile]) throws -> [Found] {
    var found: [Found] = []
    for file in files {
      guard !file.path.isEmpty, let digest = file.digest else {
        lack("this file" + (file.problem.isEmpty ? "" : ": \(file.problem)"), namedIn: file.origin)
        continue
      }
      do {
        var item = try item(at: file.path, namedIn: file.origin)
        item.name = file.name
        item.expectedDigest = digest
        found.append((file, item))
      } catch let error as DiskError {
        lack("this file: \(error)", namedIn: file.origin)
      }
    }
    return found
  }

  /// Joins the copies of a file that several owners of a site have stored, with all their labels.
  private mutating func withoutCopies(_ files: [Found]) -> [Found] {
    var unique: [Found] = []
    var places: [[UInt8]?: Int] = [:]
    for found in files {
      guard let place = places[found.file.digest] else {
        places[found.file.digest] = unique.count
        unique.append(found)
        continue
      }
      let first = unique[place].file
      for label in found.file.labels where !first.labels.contains(label) {
        if first.labels[label.key] == nil {
          unique[place].file.labels.append(label)
        } else {
          let text = "\(first.origin) gives the same file another value of '\(label.key)'"
          missing.append(
            CommandFailure(
              .badInput, printable("\(found.file.origin): \(text)"),
              advice: "that value is imported; correct it with 'sfmedir label' if it is wrong"))
        }
      }
    }
    return unique
  }

  /// Returns the labels that all these files have. A diagnosis stays with its source and date.
  private static func commonLabels(of files: [FormatZeroFile]) -> [Label] {
    let all = files.flatMap(\.labels)
    let common = (files.first?.labels ?? []).filter { label in
      files.allSatisfy { $0.labels.contains(label) }
    }
    let keys = Label.statementKeys
    let hasOneStatement = all.allSatisfy { !keys.contains($0.key) || common.contains($0) }
    return hasOneStatement ? common : common.filter { !keys.contains($0.key) }
  }

  /// Adds the files of a series. The series gets the `common` labels, and each file its others.
  private mutating func add(_ series: [Found], common: [Label]) {
    assign(common, to: .series, of: series[0].file)
    for case (let file, var item) in series {
      let others = file.labels.filter { !common.contains($0) }
      assign(others, to: .file, of: file)
      // Only these labels say to which patient and study a file without a series belongs.
      let placing = file.series.count == 1 ? file.labels : common
      item.labels = placing.filter { [Label.patient, Label.study].contains($0.key) }
      if file.modality == "KO" { notes.append(item) } else { items.append(item) }
    }
  }

  private mutating func assign(_ given: [Label], to level: SubjectLevel, of file: FormatZeroFile) {
    guard !given.isEmpty, let digest = file.digest else { return }
    do {
      try given.check()
    } catch {
      let text = "\(file.origin): its labels are left out: \(error)"
      return missing.append(CommandFailure(.badInput, printable(text)))
    }
    var row = LabelAssignment(target: .digest(digest), labels: given)
    row.origin = file.origin
    row.level = level
    row.isVerbatim = true
    labels.append(row)
  }

  private mutating func lack(_ what: String, namedIn origin: String) {
    missing.append(
      CommandFailure(
        .notFound, printable("\(origin): the export lacks \(what)"),
        advice: "run all commands of \(Self.guide) again, and then the import"))
  }

  private static func incomplete(_ fault: String) -> CommandFailure {
    CommandFailure(
      .badInput, fault, advice: "nothing was imported; run all commands of \(guide) again")
  }
}
