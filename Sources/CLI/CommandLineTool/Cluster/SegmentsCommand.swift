import ArgumentParser
import Base
import SegmentStore
import Terminal

struct SegmentsCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "segments",
    abstract: "Check the segment files of a stopped slave or master.",
    discussion: """
      DIR is a slave's data_directory (or STATE/segments), or a master's STATE/raft. A running \
      daemon locks its folder: stop it first.

      EXAMPLE
        sfmedir admin segments verify /var/lib/sfmedir/scs-1/segments
      """,
    subcommands: [SegmentsVerifyCommand.self])
}

struct SegmentFolder: ParsableArguments, Sendable {
  @Argument(help: "The folder of the segment files.", completion: .directory)
  var directory: String

  /// Inspects the folder; errors contain advice.
  func inspect(_ body: (SegmentInspector) throws -> ExitStatus) throws -> ExitStatus {
    do {
      return try body(SegmentInspector(directory: directory))
    } catch let error as SegmentStoreError {
      switch error {
      case .alreadyOpen:
        throw CommandFailure(.temporary, "\(error)", advice: "stop the daemon first")
      case .identityLost:
        throw CommandFailure(.badInput, "\(directory) contains no segment store: \(error)")
      case .unsupportedVersion:
        throw CommandFailure(
          .badInput, "\(error)", advice: "a newer version of sfmedir created it")
      default: throw CommandFailure(.inputOutput, "\(error)")
      }
    }
  }
}

struct SegmentsVerifyCommand: ToolCommand {
  static let configuration = CommandConfiguration(
    commandName: "verify",
    abstract: "Read all segments, verify all checksums, and report damage.",
    discussion: """
      This command changes nothing. Damage at the end of the last segment may be a write that a \
      power failure interrupted; the daemon removes it at its next start.

      EXAMPLE
        sfmedir admin segments verify /var/lib/sfmedir/scs-1/segments --json

      JSON: a line {"type":"segment"} for each segment with segment, covers_through, generation, \
      bytes, values, tombstones, hints (good, missing, stale, damaged, not due), damages; a line \
      {"type":"damage"} for each damaged place with text, segment, offset, bytes, key; then one \
      {"type":"summary"} with segments, bytes, values, tombstones, damages. With --segment a line \
      for each record with segment, offset, kind (value, tombstone, commit, void, damage) and, if \
      it has them, sequence, key, payload_bytes, bytes, text.

      Exit codes: 0 no damage; 1 damage found; 65 no segment store; 74 disk error; 75 a daemon \
      uses the folder.
      """)

  @OptionGroup var outputOptions: OutputOptions
  @OptionGroup var folder: SegmentFolder
  @Option(help: ArgumentHelp("List the records of this segment instead.", valueName: "number"))
  var segment: UInt64?

  func execute(_ output: Output) async throws -> ExitStatus {
    try folder.inspect { store in
      guard let segment else { return try inspect(store, output) }
      return try RecordList(folder: folder, segment: segment).inspect(store, output)
    }
  }

  private func inspect(_ store: SegmentInspector, _ output: Output) throws -> ExitStatus {
    var table = Table([
      .init("segment", .right), .init("size", .right), .init("values", .right),
      .init("tombstones", .right), .init("generation", .right), .init("hints"), .init("state"),
    ])
    var damages = store.damages
    var totals = (bytes: UInt64(0), values: 0, tombstones: 0)
    for identifier in store.segmentIdentifiers {
      let summary = try store.read(segment: identifier)
      damages += summary.damages
      totals.bytes += summary.sizeBytes
      totals.values += summary.values
      totals.tombstones += summary.tombstones
      output.emit(Self.line(of: summary))
      let name =
        summary.coversThrough > identifier
        ? "\(identifier)-\(summary.coversThrough)" : "\(identifier)"
      table.add([
        name, Units.bytes(summary.sizeBytes), "\(summary.values)", "\(summary.tombstones)",
        "\(summary.generation)", summary.hints.rawValue,
        summary.damages.isEmpty ? "good" : Units.count(summary.damages.count, "damage"),
      ])
    }
    for damage in damages { output.emit(Self.line(of: damage)) }
    output.emit([
      "type": "summary", "segments": JSONValue(store.segmentIdentifiers.count),
      "bytes": JSONValue(totals.bytes), "values": JSONValue(totals.values),
      "tombstones": JSONValue(totals.tombstones), "damages": JSONValue(damages.count),
    ])
    output.print(table)
    if store.segmentsInBucket > 0 {
      output.print("not read: \(Units.count(store.segmentsInBucket, "segment")) in the bucket")
    }
    for damage in damages { output.print("damaged: \(damage)") }
    output.print(
      "\(Units.count(store.segmentIdentifiers.count, "segment")), \(Units.bytes(totals.bytes)), "
        + "\(Units.count(totals.values, "value")), \(Units.count(totals.tombstones, "tombstone")): "
        + (damages.isEmpty ? "all good" : Units.count(damages.count, "damage")))
    return damages.isEmpty ? .success : .someFailed
  }

  private static func line(of summary: SegmentInspector.SegmentSummary) -> JSONObject {
    [
      "type": "segment", "segment": JSONValue(summary.identifier),
      "covers_through": JSONValue(summary.coversThrough),
      "generation": JSONValue(UInt64(summary.generation)), "bytes": JSONValue(summary.sizeBytes),
      "values": JSONValue(summary.values), "tombstones": JSONValue(summary.tombstones),
      "hints": .string(summary.hints.rawValue), "damages": JSONValue(summary.damages.count),
    ]
  }

  static func line(of damage: SegmentDamage) -> JSONObject {
    var line: JSONObject = [
      "type": "damage", "text": .string("\(damage)"),
      "segment": JSONValue(damage.segmentIdentifier), "offset": JSONValue(damage.offsetBytes),
      "bytes": JSONValue(damage.sizeBytes),
    ]
    if let key = damage.key { line["key"] = .string(key.hex) }
    return line
  }
}

/// Lists the records of a segment, without their payloads.
private struct RecordList {
  let folder: SegmentFolder
  let segment: UInt64

  func inspect(_ store: SegmentInspector, _ output: Output) throws -> ExitStatus {
    var isGood = store.damages.isEmpty
    for damage in store.damages {
      output.emit(SegmentsVerifyCommand.line(of: damage))
      output.print("damaged: \(damage)")
    }
    if !store.segmentIdentifiers.contains(segment) {
      throw CommandFailure(.notFound, "\(folder.directory) has no segment \(segment)")
    }
    let summary = try store.read(segment: segment) { show($0, segment, output) }
    if !summary.damages.isEmpty { isGood = false }
    return isGood ? .success : .someFailed
  }

  private func show(_ item: SegmentInspector.Item, _ segment: UInt64, _ output: Output) {
    var line: JSONObject = ["segment": JSONValue(segment)]
    func record(_ kind: String, _ key: [UInt8], _ location: RecordLocation) {
      line["offset"] = JSONValue(location.offsetBytes)
      line["kind"] = .string(kind)
      line["sequence"] = JSONValue(location.sequence)
      line["key"] = .string(key.hex)
      line["payload_bytes"] = JSONValue(location.payloadSizeBytes)
      output.print(
        "  \(padded(location.offsetBytes))  \(padded(location.sequence))  "
          + "\(kind)\(String(repeating: " ", count: 11 - kind.count))\(key.hex)"
          + (kind == "value" ? "  \(location.payloadSizeBytes) bytes" : ""))
    }
    switch item {
    case .value(let key, let location): record("value", key, location)
    case .tombstone(let key, let location): record("tombstone", key, location)
    case .commit(let offset, let next):
      line["offset"] = JSONValue(offset)
      line["kind"] = "commit"
      line["sequence"] = JSONValue(next)
      output.print("  \(padded(offset))  \(padded(next))  commit")
    case .void(let offset, let size):
      line["offset"] = JSONValue(offset)
      line["kind"] = "void"
      line["bytes"] = JSONValue(size)
      output.print("  \(padded(offset))  \(padded(nil))  void       \(size) bytes unused")
    case .damage(let damage):
      line["offset"] = JSONValue(damage.offsetBytes)
      line["kind"] = "damage"
      line["bytes"] = JSONValue(damage.sizeBytes)
      line["text"] = .string("\(damage)")
      output.print("  \(padded(damage.offsetBytes))  \(padded(nil))  DAMAGED    \(damage)")
    }
    output.emit(line)
  }

  private func padded(_ number: UInt64?) -> String {
    let text = number.map { "\($0)" } ?? ""
    return String(repeating: " ", count: max(0, 10 - text.count)) + text
  }
}
