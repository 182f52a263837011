import Base
import ImagePipeline
import Messages
import SQLite

/// The labels from which heads are fitted: those of embedded images whose patient is not withheld.
/// The table `labels` has their values.
package struct LabelLedger: Codable, Sendable {
  /// Identifies the state of one key.
  package struct Stamp: Codable, Equatable, Sendable {
    /// Changes with each label.
    package var revision: UInt64 = 0
    /// Changes when an image no longer has the key, so that a head must forget it.
    package var withdrawals: UInt64 = 0
  }

  private(set) var stamps: [String: Stamp] = [:]
  /// The number of images with each key.
  private var images: [String: Int] = [:]
  /// It starts at random, so that the stamps of two indexes differ.
  private var clock = UInt64.random(in: 0..<1 << 62, using: &Runtime.random)

  /// Each key costs a fit. The diagnosis has a place beyond these.
  private static let maximumKeys = 16
  /// These name or describe, but are no classes.
  private static let ignored: Set = [
    Label.patient, Label.study, Label.report, Label.system, Label.source, Label.date, Label.words,
    Label.withdrawn,
  ]

  /// Replaces all labels of an image.
  mutating func set(_ labels: [Label], of image: ObjectID, isNew: Bool, in engine: any IndexEngine)
    throws
  {
    let id = DatabaseValue.blob(image.bytes)
    var old: [String: String] = [:]
    if !isNew, !stamps.isEmpty {
      try engine.query("SELECT key, value FROM labels WHERE id = ?", [id]) {
        old[$0.text(0)] = $0.text(1)
      }
    }
    for key in old.keys where labels[key] == nil {
      try engine.run("DELETE FROM labels WHERE id = ? AND key = ?", [id, .text(key)])
      clock += 1
      stamps[key] = Stamp(revision: clock, withdrawals: clock)
      images[key]? -= 1
      if images[key] ?? 0 == 0 { (images[key], stamps[key]) = (nil, nil) }
    }
    for label in labels where !Self.ignored.contains(label.key) && !label.key.utf8.contains(0) {
      let (key, value) = (label.key, label.value.lowercased())
      guard stamps[key] != nil || stamps.count < Self.maximumKeys || key == Label.diagnosis,
        old[key] != value
      else { continue }
      try engine.run(
        "INSERT INTO labels VALUES (?, ?, ?) ON CONFLICT (id, key) "
          + "DO UPDATE SET value = excluded.value",
        [id, .text(key), .text(value)])
      if old.updateValue(value, forKey: key) == nil { images[key, default: 0] += 1 }
      clock += 1
      stamps[key, default: Stamp(withdrawals: clock)].revision = clock
    }
  }
}
