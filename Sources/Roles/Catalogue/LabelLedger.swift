import Base
import ImagePipeline
import Messages
import SQLite

/// The labels from which heads are fitted: those of embedded objects whose patient is not withheld.
/// The table `labels` has their classes.
package struct LabelLedger: Codable, Sendable {
  /// Identifies the state of one key.
  package struct Stamp: Codable, Equatable, Sendable {
    /// Changes with each label.
    package var revision: UInt64 = 0
    /// Changes when a file no longer has the key, so that a head must forget it.
    package var withdrawals: UInt64 = 0
  }

  private(set) var stamps: [String: Stamp] = [:]
  /// The number of objects with each key.
  private var objects: [String: Int] = [:]
  /// It starts at random, so that the stamps of two indexes differ.
  private var clock = UInt64.random(in: 0..<1 << 62, using: &Runtime.random)

  /// Each key costs a fit. The diagnosis has a place beyond these.
  private static let maximumKeys = 16
  /// These name or describe, but are no classes.
  private static let ignored: Set = [
    Label.patient, Label.study, Label.report, Label.system, Label.source, Label.date, Label.words,
    Label.withdrawn,
  ]

  /// Replaces all labels of an object. A file with several values of a key has no class for it.
  ///
  /// - Parameter labels: by the number of each file with an embedding.
  mutating func set(
    _ labels: [UInt16: [Label]], of object: ObjectID, isNew: Bool, in engine: any IndexEngine
  ) throws {
    let id = DatabaseValue.blob(object.bytes)
    var old: [String: FileClasses] = [:]
    if !isNew, !stamps.isEmpty {
      try engine.query("SELECT key, classes FROM labels WHERE id = ?", [id]) {
        old[$0.text(0)] = FileClasses(bytes: $0.blob(1))
      }
    }
    var new: [String: FileClasses] = [:]
    for (file, labels) in labels {
      for key in Set(labels.map(\.key)).subtracting(Self.ignored) {
        let values = Set(labels.values(of: key).map { $0.lowercased() })
        if values.count == 1 {
          new[key, default: FileClasses()].ofFile[file] = engine.hash(Array(values))
        }
      }
    }
    for (key, classes) in old
    where classes.ofFile.keys.contains(where: { new[key]?.ofFile[$0] == nil }) {
      clock += 1
      stamps[key] = Stamp(revision: clock, withdrawals: clock)
      guard new[key] == nil else { continue }
      try engine.run("DELETE FROM labels WHERE id = ? AND key = ?", [id, .text(key)])
      objects[key]? -= 1
      if objects[key] ?? 0 == 0 {
        objects[key] = nil
        stamps[key] = nil
      }
    }
    for (key, classes) in new.sorted(by: { $0.key < $1.key }) where old[key] != classes {
      guard stamps[key] != nil || stamps.count < Self.maximumKeys || key == Label.diagnosis else {
        continue
      }
      try engine.run(
        "INSERT INTO labels VALUES (?, ?, ?) ON CONFLICT (id, key) "
          + "DO UPDATE SET classes = excluded.classes",
        [id, .text(key), .blob(classes.bytes)])
      if old[key] == nil { objects[key, default: 0] += 1 }
      clock += 1
      stamps[key, default: Stamp(withdrawals: clock)].revision = clock
    }
  }
}

/// The values that one key has in an object.
struct FileClasses: Equatable {
  /// The hash of the value, by the number of the file.
  var ofFile: [UInt16: Int64] = [:]

  init(bytes: [UInt8] = []) {
    for at in stride(from: 0, to: bytes.count, by: 10) {
      ofFile[UInt16(bigEndian: bytes, at: at) ?? 0] = Int64(bigEndian: bytes, at: at + 2)
    }
  }

  var bytes: [UInt8] {
    ofFile.reduce(into: []) {
      $0.append(bigEndian: $1.key)
      $0.append(bigEndian: $1.value)
    }
  }
}
