import Base
import Cases
import Messages
import SiteMessages
import SiteRules

/// The decisions of the review, with the values from which another cluster derives their ids.
extension SiteAttachments {
  /// - Parameter filesOfSets: the ids of the files that are exported even if they are removed.
  func readDecisions(filesOfSets: Set<[UInt8]>) async throws {
    var stored: [RowName: ReviewDecision] = [:]
    var decided: Set<SeriesID> = []
    try await forEach(ReviewDecision.self) { decision, row in
      stored[row.name] = decision
      if let series = SeriesID(row.facts.parent) { decided.insert(series) }
    }
    // A corrected copy has no row of its own, but borrows from these.
    var kept: [KeptProtection] = []
    try await forEach(KeptProtection.self) { row, _ in kept.append(row) }
    let instances = kept.filter(\.protects).flatMap(\.pictures).map(\.instance)
    decided.formUnion(try await source.series(withFiles: Array(Set(instances))))
    var devices: [[UInt8]: ReviewDevice] = [:]
    if !stored.isEmpty || !kept.isEmpty {
      try await forEach(SeriesCheck.self) { check, row in
        if let device = check.device { devices[source.naming.deviceID(device)] = device }
        guard !check.borrowedDigest.isEmpty, let series = SeriesID(row.facts.parent) else { return }
        decided.insert(series)
      }
    }
    let all = stored.values.filter { !$0.isEmpty }
    try await add(all.filter { $0.scope == .device }, ofDevices: devices)
    try await add(ofDiagnoses: all.filter { $0.scope == .diagnosis })
    var places: [[UInt8]: [Int]] = [:]
    for (place, row) in kept.enumerated() {
      for token in row.tokens { places[token, default: []].append(place) }
    }
    var moved = MovedProtections()
    for series in decided.sorted() {
      try await addDecisions(of: series, stored, filesOfSets, noting: &moved) { pictures in
        Set(pictures.flatMap(\.tokens).flatMap { places[$0] ?? [] }).sorted().map { kept[$0] }
      }
    }
    for problem in moved.omissions(among: kept) { try await omit(problem) }
  }

  /// Adds the decisions that hold for a series and its files, also the borrowed ones.
  ///
  /// - Parameter kept: returns the rows that name any of some pictures.
  private func addDecisions(
    of series: SeriesID, _ stored: [RowName: ReviewDecision], _ filesOfSets: Set<[UInt8]>,
    noting moved: inout MovedProtections, kept: ([PictureName]) -> [KeptProtection]
  ) async throws {
    let files = try await source.files(of: series)
    let checks = try await checks(of: series)
    func finding(_ file: ObjectFile) -> FileFinding? {
      FileID(file.fileID).flatMap { checks?.files[$0] }
    }
    let visible = files.filter { $0.removedAtMilliseconds == 0 }
    let names = files.map { PictureName($0, finding($0)) }
    let decisions = SeriesDecisions(
      of: series, pictures: visible.map { PictureName($0, finding($0)) }, removed: names,
      check: checks?.check, device: checks?.check.device.map(source.naming.deviceID) ?? [],
      kept: kept(names)
    ) { stored[$0] }
    var exported = files.filter { $0.removedAtMilliseconds == 0 || filesOfSets.contains($0.fileID) }
    if exported.count < files.count, try await source.isHeld(series) { exported = files }
    moved.add(exported.map { PictureName($0, finding($0)) }, of: series, decisions)
    var whole = decisions.ofSeries
    let verdict = whole?.verdict ?? .unspecified
    // A release covers no later file, and the times of files do not move.
    let isPartial =
      whole?.isRelease == true && whole?.seenUntilMilliseconds != 0
      && visible.contains { file in
        finding(file)?.needsNoCheck != true
          && decisions.ofFile(file, finding(file))?.verdict != .block
      }
    if isPartial { whole?.verdict = .unspecified }
    try await add(whole, of: series.bytes)
    for file in files {
      var own = decisions.ofFile(file, finding(file)) ?? ReviewDecision(scope: .file)
      if isPartial, own.verdict == .unspecified, finding(file)?.needsNoCheck == true {
        own.verdict = verdict
      }
      try await add(own, of: file.fileID)
    }
  }

  private func checks(of series: SeriesID) async throws -> CheckedPixels? {
    guard let check = try await source.row(.check(series)).value(SeriesCheck.self) else {
      return nil
    }
    var pages: [[UInt8]] = []
    for name in check.pageNames(of: series) {
      pages.append(try await source.row(name).typedValue ?? [])
    }
    return CheckedPixels(check, pages: pages)
  }

  private func add(_ decision: ReviewDecision?, of subject: [UInt8]) async throws {
    guard let decision, decision.protects || decision.isRelease || !decision.cleared.isEmpty else {
      return
    }
    try await add(.decision(CarriedDecision(of: decision)), of: [subject])
  }

  /// A decision of format 2 has only the id of its device, which the checks of series explain.
  private func add(_ decisions: [ReviewDecision], ofDevices devices: [[UInt8]: ReviewDevice])
    async throws
  {
    for decision in decisions {
      var carried = CarriedDecision(of: decision)
      carried.device = decision.device ?? devices[decision.subject]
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
