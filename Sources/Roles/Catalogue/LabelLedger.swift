import Base
import Cases
import ImagePipeline
import Messages
import SQLite
import SiteRules

/// Tracks changes of the labels from which heads are fitted. Only files count that have an
/// embedding and are not withheld, for example because of an objection. For each label key, the SQL
/// table `labels` has each such file's class, which stands for the label's value.
package struct LabelLedger: Codable, Sendable {
  /// The version of the labels with one key. A head must be fitted again when the stamp of its key
  /// changes.
  package struct Stamp: Codable, Equatable, Sendable {
    /// A number that changes whenever a label with one key, such as `diagnosis`, is set, changed or
    /// removed. Each label key has its own number.
    package var revision: UInt64 = 0
    /// A number that changes whenever a file loses its label with one key, such as `diagnosis`. A
    /// head that was fitted for that key before must then be discarded.
    package var withdrawals: UInt64 = 0
  }

  private(set) var stamps: [String: Stamp] = [:]
  /// The version of all objects, from which heads of findings learn. It is nil before any change.
  private(set) var cases: Stamp?
  /// The series of the latest `withdrawals` of ``cases``, so that a head checks only these.
  private(set) var lostSeries: [UInt32]?
  /// The number of objects with each key.
  private var objects: [String: Int] = [:]
  /// The counter from which stamps are taken. It starts at random, so that the stamps of two
  /// indexes differ.
  private var clock = UInt64.random(in: 0..<1 << 62, using: &Runtime.random)

  /// The most keys that are tracked, because each costs a fit. The diagnosis is tracked even beyond
  /// this limit.
  private static let maximumKeys = 16
  private static let maximumLosses = 256
  /// The label keys that name or describe a case, and so give no classes.
  private static let ignored: Set = [
    Label.patient, Label.study, Label.report, Label.system, Label.source, Label.date, Label.words,
    Label.measurement,
    Label.withdrawn,
  ]

  /// Has all heads fitted again, because their folds are by patient and an object has changed its
  /// patient.
  mutating func regroup() {
    clock += 1
    for key in stamps.keys { stamps[key]?.revision = clock }
  }

  /// Counts the change of an object in ``cases``.
  ///
  /// - Parameter series: the number of a series that has lost a file, or whose patient is now
  ///   withheld; otherwise nil.
  mutating func noteChange(losing series: UInt32?) {
    var stamp = cases ?? Stamp(revision: clock, withdrawals: clock)
    stamp.revision += 1
    if let series {
      stamp.withdrawals += 1
      lostSeries = (lostSeries ?? []).suffix(Self.maximumLosses - 1) + [series]
    }
    cases = stamp
  }

  /// Replaces all labels of an object. A file with several values of a key has no class for it.
  ///
  /// - Parameter labels: the labels of each file with an embedding, by the number of the file.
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

extension CaseView {
  /// Whether the gate lets the site's own heads learn from this object.
  var teachesHeads: Bool {
    var known = Gate.Case(summary.common, isWithheld: isWithheld)
    known.doubts = doubts
    return (try? Gate.decide(known, for: .site).get()) != nil
  }
}
