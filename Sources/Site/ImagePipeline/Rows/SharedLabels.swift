import Cases
import Dicom
import Messages

/// What leaves the site of a row of labels (docs/formats/labels.md#who-sees-what).
extension RowContent {
  /// The labels in the row's part for other sites.
  var sharedLabels: [Label] {
    let leaving = Set(leavingDiagnoses)
    return labels.forOtherSites { leaving.contains($0) }
  }

  /// The values of the label `diagnosis` that other sites get.
  package var leavingDiagnoses: [String] {
    if namesPatient { return [] }
    guard let positions = sharedDiagnoses?.positions else {
      return labels.codes.values(of: Label.diagnosis)
    }
    return labels.values(of: Label.diagnosis).enumerated()
      .filter { positions >> UInt64($0.offset) & 1 == 1 }.map(\.element)
  }

  /// Records which diagnoses leave. Call it after each change of the labels.
  package mutating func shareDiagnoses(where mayLeave: (String) -> Bool) {
    let values = labels.values(of: Label.diagnosis)
    let positions = values.enumerated().reduce(UInt64(0)) {
      mayLeave($1.element) ? $0 | 1 << UInt64($1.offset) : $0
    }
    sharedDiagnoses = values.isEmpty ? nil : SharedDiagnoses(positions: positions)
  }

  /// The size to which the part for other sites is padded. It does not depend on which diagnoses
  /// leave, and each one counts in steps of 64 bytes.
  var sharedLabelBytes: Int {
    let values = labels.values(of: Label.diagnosis)
    let least = 96 + 48 * max(2, values.count)
    guard sharedDiagnoses != nil else { return least }
    return max(least, values.reduce(112) { $0 + 16 + $1.utf8.count.roundedUp(to: 64) })
  }
}

extension [Label] {
  /// Returns the diagnoses that may leave, with their coding system and source.
  func forOtherSites(where mayLeave: (String) -> Bool) -> [Label] {
    let all = values(of: Label.diagnosis)
    let leaving = all.filter { !$0.isEmpty && mayLeave($0) }
    // Otherwise other sites would take the diagnosis of a wider level for this one.
    if leaving.isEmpty { return all.isEmpty ? [] : [Label(key: Label.diagnosis)] }
    return leaving.map { Label(key: Label.diagnosis, value: $0) }
      + [Label.source, Label.system].flatMap { key in
        values(of: key).filter(\.isCode).map { Label(key: key, value: $0) }
      }
  }
}
