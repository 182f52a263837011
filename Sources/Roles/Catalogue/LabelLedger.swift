import Base
import ImagePipeline
import Messages

/// The labels from which heads are fitted: those of embedded images whose patient is not withheld.
package struct LabelLedger: Sendable {
  /// Identifies the state of one key.
  package struct Stamp: Equatable, Sendable {
    /// Changes with each label.
    package var revision: UInt64 = 0
    /// Changes when an image no longer has the key, so that a head must forget it.
    package var withdrawals: UInt64 = 0
  }

  private(set) var values: [String: [ImageID: String]] = [:]
  private(set) var stamps: [String: Stamp] = [:]
  /// It starts at random, so that the stamps of two indexes differ.
  private var clock = UInt64.random(in: 0..<1 << 62)

  /// Each key costs a fit. The diagnosis has a place beyond these.
  private static let maximumKeys = 16
  /// These name or describe, but are no classes.
  private static let ignored: Set = [
    Label.patient, Label.study, Label.report, Label.system, Label.source, Label.date, Label.words,
    Label.withdrawn,
  ]

  /// Replaces all labels of an image.
  mutating func set(_ labels: [Label], of image: ImageID) {
    for key in stamps.keys
    where labels[key] == nil && values[key]?.removeValue(forKey: image) != nil {
      clock += 1
      stamps[key] = Stamp(revision: clock, withdrawals: clock)
      if values[key]?.isEmpty == true { (values[key], stamps[key]) = (nil, nil) }
    }
    for label in labels where !Self.ignored.contains(label.key) {
      let (key, value) = (label.key, label.value.lowercased())
      guard stamps[key] != nil || stamps.count < Self.maximumKeys || key == Label.diagnosis,
        values[key, default: [:]].updateValue(value, forKey: image) != value
      else { continue }
      clock += 1
      stamps[key, default: Stamp(withdrawals: clock)].revision = clock
    }
  }
}
