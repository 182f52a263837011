import Base
import Cases
import Messages
import RPC
import SiteClient
import SiteMessages

/// The tables of a site's legal holds and rules (docs/formats/export.md#holds-and-rules).
package struct RetentionTables {
  package static let holdFile = "holds.csv"
  package static let ruleFile = "retention.csv"
  static let holdColumns = [
    "hold", "reason", "placed_by", "placed_at", "patient", "level", "sha256",
  ]
  static let ruleColumns = ["name", "modalities", "label_key", "label_value", "years", "until_age"]

  package var rules: [RetentionRule] = []
  private var holdsByID: [[UInt8]: CarriedHold] = [:]

  package init(holds: [LegalHold] = [], rules: [RetentionRule] = []) {
    self.rules = rules
    holdsByID = Dictionary(holds.map { ($0.id, CarriedHold(hold: $0)) }) { $1 }
  }

  package var isEmpty: Bool { holdsByID.isEmpty && rules.isEmpty }

  package var holds: [CarriedHold] {
    holdsByID.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map(\.value)
  }

  // MARK: Export

  /// Notes which of these files stand for held studies and patients.
  ///
  /// - Parameters:
  ///   - files: all exported files of some patients.
  ///   - holdIDs: returns the holds over a study.
  package mutating func add(_ files: [FileEntry], holdIDs: ([UInt8]) throws -> [[UInt8]]) rethrows {
    if holdsByID.isEmpty { return }
    let sorted = files.compactMap { file in file.metadata.map { (file, $0.fileDigest) } }
      .sorted { $0.1.lexicographicallyPrecedes($1.1) }
    let visible = sorted.filter { $0.0.removedAtMilliseconds == 0 }
    var seen: Set<[UInt8]> = []
    for (file, digest) in visible + sorted where seen.insert(file.studyID).inserted {
      for id in try holdIDs(file.studyID) {
        holdsByID[id]?.studyFiles.append(digest)
        guard holdsByID[id]?.hold?.subject == file.patientID, holdsByID[id]?.patientFiles == []
        else { continue }
        holdsByID[id]?.patientFiles = [digest]
      }
    }
  }

  /// Writes the tables into a folder. A table without a row is absent.
  package func write(to folder: String) throws {
    let tables = [
      (Self.holdFile, Self.holdColumns, holds.flatMap(Self.rows)),
      (
        Self.ruleFile, Self.ruleColumns,
        rules.map(Self.row).sorted { $0.lexicographicallyPrecedes($1) }
      ),
    ]
    for (name, columns, rows) in tables {
      try SiteTables.write(rows, columns, to: "\(folder)/\(name)")
    }
  }

  private static func rows(of carried: CarriedHold) -> [[String]] {
    let hold = carried.hold ?? LegalHold()
    let covered =
      hold.patientIDs.map { [$0, "", ""] } + carried.patientFiles.map { ["", "patient", $0.hex] }
      + carried.studyFiles.map(\.hex).sorted().map { ["", "study", $0] }
    return (covered.isEmpty ? [["", "", ""]] : covered).map {
      [hold.id.hex, hold.reason, hold.placedBy, "\(hold.placedAtMilliseconds)"] + $0
    }
  }

  private static func row(of rule: RetentionRule) -> [String] {
    [
      rule.name, rule.modalities.joined(separator: " "), rule.labelKey, rule.labelValue,
      rule.years == 0 ? "forever" : "\(rule.years)", rule.untilAge == 0 ? "" : "\(rule.untilAge)",
    ]
  }

  // MARK: Import

  mutating func addHold(_ row: SiteExport.Row) throws {
    let id = try row.hex("hold", bytes: 16)
    guard let time = UInt64(row["placed_at"]), time < 1 << 47 else {
      throw SiteExport.failure(row.origin, "'placed_at' must be milliseconds since 1970")
    }
    var hold =
      holdsByID[id]?.hold
      ?? LegalHold(
        id: id, reason: row["reason"], placedBy: row["placed_by"], placedAtMilliseconds: time)
    if !row["patient"].isEmpty { hold.patientIDs.append(row["patient"]) }
    do { holdsByID[id, default: CarriedHold()].hold = try hold.checked() } catch {
      throw SiteExport.failure(row.origin, error.message)
    }
    switch row["level"] {
    case "patient": holdsByID[id]?.patientFiles.append(try row.hex("sha256", bytes: 32))
    case "study": holdsByID[id]?.studyFiles.append(try row.hex("sha256", bytes: 32))
    case "" where row["sha256"].isEmpty: break
    default: throw SiteExport.failure(row.origin, "'level' of a file must be patient or study")
    }
  }

  mutating func addRule(_ row: SiteExport.Row) throws {
    guard let years = row["years"] == "forever" ? 0 : UInt32(row["years"]),
      let age = row["until_age"].isEmpty ? 0 : UInt32(row["until_age"]), row["years"] != "0"
    else {
      throw SiteExport.failure(
        row.origin, "'years' must be a number or forever, and 'until_age' a number")
    }
    let rule = RetentionRule(
      name: row["name"], modalities: row["modalities"].split(separator: " ").map(String.init),
      labelKey: row["label_key"], labelValue: row["label_value"], years: years, untilAge: age)
    do { rules.append(try rule.checked()) } catch {
      throw SiteExport.failure(row.origin, error.message)
    }
  }

  /// A request to the owner, with its name for a message.
  package typealias Import = (name: String, act: RetentionAct)

  package var holdImports: [Import] {
    holds.flatMap { whole in
      (whole.studyFiles.isEmpty ? [[]] : whole.studyFiles.calls()).map { files -> Import in
        let part = CarriedHold(
          hold: whole.hold, patientFiles: whole.patientFiles, studyFiles: files)
        return ("the \(whole.hold?.text ?? "hold")", .importHold(part))
      }
    }
  }

  /// Longer rules come first, so that an interrupted import makes little due too early.
  package var ruleImports: [Import] {
    func years(_ rule: RetentionRule) -> UInt32 {
      rule.years == 0 ? .max : max(rule.years, rule.untilAge)
    }
    return rules.sorted { years($0) > years($1) }.map { ("the rule '\($0.name)'", .importRule($0)) }
  }
}
