import Messages

/// How the labels of patient, study, series and file combine (docs/formats/labels.md#levels).
extension [Label] {
  /// Returns these labels merged with those of a narrower level, such as a study's labels with
  /// those of one of its series, sorted by key. If both have a key, only the narrower values
  /// remain. A narrower diagnosis also hides the wider one's text, coding system, source and date,
  /// unless the wider one overrules it. A narrower label without a value only hides its key.
  public func overridden(by narrower: [Label]) -> [Label] {
    if narrower.isEmpty { return self }
    let narrower = narrower.valid(under: self)
    let others = filter { !$0.isReport }.replaced(by: narrower.filter { !$0.isReport })
    return (others + reports(joinedWith: narrower)).sorted { $0.key < $1.key }
  }

  /// Returns these labels with the given ones in place of all others of their keys, whatever their
  /// dates and sources are. The text of a file stays with that file.
  public func replaced(by given: [Label]) -> [Label] {
    let given = given.filter { !$0.isTextOfFile }
    var keys = Set(given.map(\.key))
    if keys.contains(Label.diagnosis) { keys.formUnion(Statement.keys) }
    let kept = filter { !keys.contains($0.key) || $0.isTextOfFile }
    return (kept + given.filter { !$0.value.isEmpty || $0.isNamedReport })
      .sorted { $0.key < $1.key }
  }

  /// Returns the labels of one level without what the statement of the wider levels overrules or
  /// withdraws. If these labels withdraw the wider diagnosis, the result hides it. So the narrowest
  /// diagnosis that is left is the valid one, also for other sites, which get no dates.
  public func valid(under wider: [Label]) -> [Label] {
    guard wider[Label.source] != nil, self[Label.source] != nil || self[Label.withdrawn] != nil
    else { return self }
    let own = Statement(self)
    let above = Statement(wider)
    var labels = self
    let isOutdated = own.isOutdated(by: above)
    let replacesReport = wider.contains(where: \.isUnnamedReport) || above.isWithdrawal
    if isOutdated, replacesReport, !above.isWithdrawal || own.source == above.source {
      labels.removeAll(where: \.isUnnamedReport)
    }
    if above.isWithdrawal { return labels.without(codes: above.withdrawnCodes(of: own)) }
    guard above.isDiagnosis else { return labels }
    if isOutdated { return labels.withoutStatement }
    guard own.isWithdrawal else {
      // The source of a mere text is not that of the wider diagnosis.
      let isText = self[Label.diagnosis] == nil && contains(where: \.isReport)
      return isText ? labels.withoutStatement : labels
    }
    let gone = own.withdrawnCodes(of: above)
    if gone.isEmpty { return labels.withoutStatement }
    let level = first?.level ?? .unspecified
    let rest = wider.statement.without(codes: gone).map {
      Label(key: $0.key, value: $0.key == Label.date ? own.date : $0.value, level: level)
    }
    let hiding = self[Label.diagnosis] == nil ? [Label(key: Label.diagnosis, level: level)] : []
    return (rest.isEmpty ? labels + hiding : labels.withoutStatement + rest)
      .sorted { $0.key < $1.key }
  }

  /// Returns these changes as a correction, if they are a person's diagnosis that differs from one
  /// with a source at another level. A repeated import then does not undo them.
  ///
  /// - Parameter levels: the stored labels of the other levels.
  public func correcting(_ levels: [[Label]]) -> [Label] {
    let new = Statement(self)
    guard new.isDiagnosis, new.source == nil, new.date.isEmpty,
      !contains(where: { $0.key == Label.diagnosis && $0.hasPlace })
    else { return self }
    let rivals = levels.map(Statement.init).filter {
      $0.source != nil && ($0.isDiagnosis || $0.isWithdrawal) && $0.codes != new.codes
    }
    return rivals.map(\.date).max().map { self + Self.correction(asOf: $0) } ?? self
  }

  /// Returns the labels of a narrower level without the diagnosis that a new statement of a wider
  /// level overrules or withdraws. A marked finding stays if the statement is a person's, or
  /// confirms it.
  public func diagnosis(yieldingTo changes: [Label]) -> [Label] {
    let new = Statement(changes)
    let own = Statement(self)
    if new.isWithdrawal { return without(codes: new.withdrawnCodes(of: own)) }
    guard new.isDiagnosis, own.isDiagnosis || own.isWithdrawal, !new.isOutdated(by: own) else {
      return self
    }
    return filter {
      !Statement.keys.contains($0.key)
        || $0.hasPlace && (new.rank == nil || new.codes.contains($0.value))
    }
  }

  /// Returns the labels of a narrower level without the reports that a change of a wider level
  /// would replace if both were one level. Reports with an id stay.
  public func reports(yieldingTo changes: [Label]) -> [Label] {
    let replacing = changes.filter {
      !$0.isUnnamedReport || !$0.value.isEmpty || Statement(changes).isWithdrawal
    }
    let left = reports(after: replacing)
    return filter { !$0.isUnnamedReport || left.contains($0) }
  }

  /// Whether the labels have a diagnosis or a withdrawal from a report, a follow-up or a pathology.
  public var hasSourcedStatement: Bool {
    let statement = Statement(self)
    return statement.rank != nil && (statement.isDiagnosis || statement.isWithdrawal)
  }

  /// Whether these changes withdraw a diagnosis.
  public var isWithdrawal: Bool { Statement(self).isWithdrawal }

  /// Whether these stored labels have a statement against which that of `changes` loses.
  public func outranks(_ changes: [Label]) -> Bool {
    Statement(changes).isOutdated(by: Statement(self))
  }
}
