import Base
import Cases
import Messages
import Tables
import Terminal

/// Files of labels on this machine.
extension LabelFile {
  /// Parses `bytes`, the content of the table or HL7 file at `path`. Throws if any row is invalid,
  /// and names its line.
  ///
  /// A row may name its target by a relative path. That path refers to the folder of `path` if the
  /// target exists there, and otherwise to the current folder.
  package init(_ bytes: [UInt8], path: String, _ options: InputTable.Options = .init()) throws {
    do throws(TableError) { try self.init(bytes, named: printable(path), options) } catch {
      throw CommandFailure(error, in: path)
    }
    for index in rows.indices {
      guard case .path(let text) = rows[index].target, !text.hasPrefix("/"),
        case let beside = "\(path.parentFolder)/\(text)", Runtime.disk.exists(beside)
      else { continue }
      rows[index].target = .path(beside)
    }
  }
}

extension LabelAssignment {
  /// Reads the files that a path names. Throws if one cannot be read, or is an archive.
  package mutating func findFiles() throws {
    guard case .path(let path) = target, skipped.isEmpty, Runtime.disk.exists(path) else { return }
    var collector = FileCollector(recursive: true)
    collector.add(path)
    if let failure = collector.failures.first { throw failure }
    var files = FoundFiles([])
    files.prefersSeries = Runtime.disk.isDirectory(path)
    var seen: Set<[UInt8]> = []
    for item in collector.items {
      let verdict = try item.verdict()
      guard verdict != .unpack else {
        throw CommandFailure(
          .badInput, printable("\(place): \(item.path) is an archive or is compressed"),
          advice: "name its files by ids or UIDs, or upload it again with --label")
      }
      guard verdict == .store else { continue }
      var file = FoundFiles.File(digest: try item.verifiedDigest())
      var instance = file.digest
      if let copy = QuerySource.summary(ofFile: item.path), !copy.instanceUID.isEmpty {
        instance = Array("\(copy.seriesUID) \(copy.instanceUID)".utf8)
        file.instanceUID = copy.instanceUID
        file.patientID = copy.patient.id
      }
      if seen.insert(instance).inserted { files.files.append(file) }
    }
    found = files
  }
}
