extension HL7Header {
  /// What a receiver says about a message.
  public enum Answer: Sendable, Equatable {
    /// The message is safe with the receiver, or is of a type that it does not use.
    case accepted
    /// The message is wrong, so sending it again is useless.
    case refused(HL7Error)
    /// The receiver cannot take the message now, for this reason.
    case unavailable(String)
  }

  /// Returns the acknowledgement of the message without MLLP's framing, or nil if the sender wants
  /// none (docs/reference/hl7.md#acknowledgements). It repeats only fields of the header.
  ///
  /// - Parameter controlID: the number of the acknowledgement itself.
  public func acknowledgement(_ answer: Answer, controlID: String, unixSeconds: Int) -> [UInt8]? {
    let fields = self.fields
    guard let code = code(of: answer, fields) else { return nil }
    // The bytes are repeated as they came, so they are in the sender's character set.
    func echo(_ field: Int) -> [UInt8] {
      fields[field].prefix(256).filter { $0 >= 0x20 || $0 == 0x1B }
    }
    let version = self.version.isEmpty ? "2.5" : self.version
    let minor = Int(version.split(separator: ".").dropFirst().first ?? "") ?? 5
    let hasStructure = !trigger.isEmpty && (minor > 3 || version == "2.3.1")
    let type = ["ACK", trigger, hasStructure ? "ACK" : ""].filter { !$0.isEmpty }
    var header: [[UInt8]] = [Array("MSH".utf8), Array(syntax.delimiters.dropFirst())]
    header += [echo(5), echo(6), echo(3), echo(4)]
    header += [Array(HL7Time.text(unixSeconds: unixSeconds).utf8), [], joined(type, by: 1)]
    header += [syntax.escaped(controlID), echo(11).isEmpty ? Array("P".utf8) : echo(11)]
    header += [syntax.escaped(version), [], [], [], [], [], echo(18)]
    var segments: [[[UInt8]]] = [header, [Array("MSA".utf8), Array(code.utf8), echo(10)]]
    if let error = answer.error {
      segments[1].append(syntax.escaped(String(error.rule.prefix(80))))
      segments.append(segment(of: error, hasOneField: minor < 5))
    }
    return segments.flatMap { segment -> [UInt8] in
      // MSA-2 stays even if it is empty, because clients index it.
      var kept = segment
      while kept.count > 3, kept.last == [] { kept.removeLast() }
      return Array(kept.joined(separator: [syntax.delimiters[0]])) + [13]
    }
  }

  /// Returns MSA-1. A message gets at most one acknowledgement, and that of MSH-15 comes first.
  private func code(of answer: Answer, _ fields: HL7Fields) -> String? {
    func isAsked(by field: Int) -> Bool? {
      switch fields.value(field).uppercased() {
      case "AL": true
      case "NE": false
      case "ER": answer != .accepted
      case "SU": answer == .accepted
      default: nil
      }
    }
    let asksForCommit = isAsked(by: 15)
    if asksForCommit == true { return answer == .accepted ? "CA" : defect == nil ? "CE" : "CR" }
    let asksAtAll = asksForCommit == nil || isAsked(by: 16) ?? (fields.value(15) == "NE")
    guard asksAtAll else { return nil }
    switch answer {
    case .accepted: return "AA"
    case .refused: return defect == nil ? "AE" : "AR"
    case .unavailable: return "AR"
    }
  }

  /// Returns the fields of ERR, which had only one before version 2.5.
  private func segment(of error: HL7Error, hasOneField: Bool) -> [[UInt8]] {
    let name = Array("ERR".utf8)
    let code = [String(error.code.rawValue), error.code.meaning, "HL70357"]
    if hasOneField { return [name, joined(["", "", "", ""], by: 1) + joined(code, by: 4)] }
    let text = syntax.escaped(String(error.rule.prefix(250)))
    return [name, [], [], joined(code, by: 1), Array("E".utf8), [], [], [], text]
  }

  private func joined(_ texts: [String], by delimiter: Int) -> [UInt8] {
    Array(texts.map(syntax.escaped).joined(separator: [syntax.delimiters[delimiter]]))
  }
}

extension HL7Header.Answer {
  fileprivate var error: HL7Error? {
    switch self {
    case .accepted: nil
    case .refused(let error): error
    case .unavailable(let reason): HL7Error(line: 1, rule: reason)
    }
  }
}
