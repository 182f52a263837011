import Base
import Messages
import SiteMessages

/// The table of a site's erasures and tombstones (docs/formats/export.md#what-stays-out).
package enum KeptOutTable {
  package static let fileName = "kept_out.csv"
  static let columns = ["key", "name", "kind", "time", "erasure", "file", "version"]

  /// The most rows in one part of an import. A lookup for one name returns its whole part.
  private static let rowsInPart = 64
  private static let departures: [(departure: Departure, kind: String)] = [
    (.replaced, "replaced"), (.removed, "removed"), (.rejected, "rejected"),
  ]

  /// Writes the table into a folder. If nothing is kept out, the folder gets no table and no key.
  package static func write(_ parts: [KeptOut], to folder: String) throws {
    let rows = Set(parts.flatMap(rows(of:))).sorted { $0.lexicographicallyPrecedes($1) }
    try SiteTables.write(rows, columns, to: "\(folder)/\(fileName)")
  }

  private static func rows(of part: KeptOut) -> [[String]] {
    var rows: [[String]] = []
    func add(
      _ name: [UInt8], _ kind: String, time: UInt64 = 0, erasure: UInt64 = 0, file: [UInt8] = [],
      version: VersionDigest? = nil
    ) {
      let numbers: [String] = [time, erasure].map { $0 == 0 ? "" : "\($0)" }
      let digests = version.map {
        [$0.attributes, $0.supplements, $0.privateAttributes, $0.rendering]
      }
      let text = (digests ?? []).map(\.hex).joined(separator: "/")
      rows.append([part.key.hex, name.hex, kind] + numbers + [file.hex, text])
    }
    for name in part.erased {
      if name.erasure > 0 {
        add(name.name, "erased", time: name.erasedAtMilliseconds, erasure: name.erasure)
      }
      if name.admission > 0 { add(name.name, "admitted", erasure: name.admission) }
    }
    for token in part.objections { add(token, "withheld") }
    for whole in part.wholes { add(whole.rowID, "all_removed", time: whole.atMilliseconds) }
    for one in part.instances {
      let kind = departures.first { $0.departure == one.departure }?.kind ?? "removed"
      add(one.instanceToken, kind, time: one.atMilliseconds, file: one.fileID, version: one.version)
    }
    return rows
  }

  /// Adds a row of the table to the last part, or to a new one.
  static func add(_ row: SiteExport.Row, to parts: inout [KeptOut]) throws {
    func number(_ column: String) throws -> UInt64 {
      guard let value = UInt64(row[column].isEmpty ? "0" : row[column]), value < 1 << 62 else {
        throw SiteExport.failure(row.origin, "'\(column)' must be a number")
      }
      return value
    }
    let key = try row.hex("key", bytes: 32)
    let name = try row.hex("name", bytes: 16)
    let time = try number("time")
    if parts.last.map({ $0.key != key || count(of: $0) >= rowsInPart }) ?? true {
      parts.append(KeptOut(key: key))
    }
    let last = parts.count - 1
    switch row["kind"] {
    case "erased":
      parts[last].erased.append(
        ErasedName(name: name, erasure: try number("erasure"), erasedAtMilliseconds: time))
    case "admitted":
      parts[last].erased.append(ErasedName(name: name, admission: try number("erasure")))
    case "withheld": parts[last].objections.append(name)
    case "all_removed": parts[last].wholes.append(WholeRemoval(rowID: name, atMilliseconds: time))
    case let kind:
      guard let departure = departures.first(where: { $0.kind == kind })?.departure else {
        throw SiteExport.failure(row.origin, "'kind' has an unknown value")
      }
      parts[last].instances.append(
        InstanceTombstone(
          instanceToken: name, fileID: try row.hex("file", bytes: 16), departure: departure,
          atMilliseconds: time, version: try version(in: row)))
    }
  }

  private static func count(of part: KeptOut) -> Int {
    part.erased.count + part.objections.count + part.instances.count + part.wholes.count
  }

  private static func version(in row: SiteExport.Row) throws -> VersionDigest? {
    if row["version"].isEmpty { return nil }
    let texts = row["version"].split(separator: "/", omittingEmptySubsequences: false)
    let digests: [[UInt8]] = texts.compactMap { $0.isEmpty ? [] : [UInt8](hex: String($0)) }
    guard texts.count == 4, digests.count == 4, digests.allSatisfy({ $0.count <= 8 }) else {
      throw SiteExport.failure(row.origin, "'version' must be four digests with / between them")
    }
    return VersionDigest(
      attributes: digests[0], supplements: digests[1], privateAttributes: digests[2],
      rendering: digests[3])
  }
}
