import Base
import Cases
import Messages
import SiteMessages
import SiteRules

/// The decisions of the review, with the values from which another cluster derives their ids.
extension SiteAttachments {
  func readDecisions() async throws {
    var ofSeries: [SeriesID: [RowName: ReviewDecision]] = [:]
    var wide: [ReviewDecision] = []
    try await forEach(ReviewDecision.self) { decision, row in
      if let series = SeriesID(row.facts.parent) {
        ofSeries[series, default: [:]][row.name] = decision
      } else if !decision.isEmpty {
        wide.append(decision)
      }
    }
    try await add(ofDevices: wide.filter { $0.scope == .device })
    try await add(ofDiagnoses: wide.filter { $0.scope == .diagnosis })
    for (series, rows) in ofSeries.sorted(by: { $0.key < $1.key }) {
      try await add(rows[.decision(series.bytes)], of: series.bytes)
      for file in try await source.files(of: series) {
        let stored = rows[.decision(about: file, in: series)]
        try await add(stored?.subject == file.fileID ? stored : stored?.forOtherCopy, of: file.fileID)
      }
    }
  }

  private func add(_ decision: ReviewDecision?, of subject: [UInt8]) async throws {
    guard let decision, !decision.isEmpty else { return }
    try await add(.decision(CarriedDecision(of: decision)), of: [subject])
  }

  /// Only the checks of its series say which device an id means.
  private func add(ofDevices decisions: [ReviewDecision]) async throws {
    if decisions.isEmpty { return }
    var devices: [[UInt8]: ReviewDevice] = [:]
    try await forEach(SeriesCheck.self) { check, _ in
      if let device = check.device { devices[source.naming.deviceID(device)] = device }
    }
    for decision in decisions {
      var carried = CarriedDecision(of: decision)
      carried.device = devices[decision.subject]
      guard carried.device == nil else {
        try await add(.decision(carried))
        continue
      }
      try await omit(
        "the decision about the device \(decision.subject.hex) (\(decision.title)) cannot move,"
          + " because no checked series is of that device; note it, and reset it")
    }
  }

  /// Only labels have the text of a blocked diagnosis. If none has it, the block can stay behind,
  /// because such a diagnosis does not leave without an approval.
  private func add(ofDiagnoses decisions: [ReviewDecision]) async throws {
    var unnamed = Set(decisions.filter(\.title.isEmpty).map(\.subject))
    var values: [[UInt8]: String] = [:]
    if !unnamed.isEmpty {
      try await forEach(UnknownDiagnoses.self) { listed, _ in
        if unnamed.isDisjoint(with: listed.tokens) { return }
        let labels = try await source.row(RowName(.labels, listed.subject)).content.labels
        for value in labels.values(of: Label.diagnosis) {
          let token = source.naming.token(ofDiagnosis: value)
          if unnamed.remove(token) != nil { values[token] = value }
        }
      }
    }
    for decision in decisions {
      var carried = CarriedDecision(of: decision)
      carried.diagnosis = values[decision.subject] ?? decision.title
      if !carried.diagnosis.isEmpty { try await add(.decision(carried)) }
    }
  }
}

extension CarriedDecision {
  fileprivate init(of decision: ReviewDecision) {
    self.init(
      scope: decision.scope, verdict: decision.verdict, added: decision.added,
      cleared: decision.cleared)
  }
}
