import Base

/// An order (OBR) of an HL7 result while its observations, notes and diagnoses are read.
struct HL7Order {
  typealias Segment = (name: String, fields: HL7Fields)

  /// What the header of the message says about all its results.
  struct Context {
    let sentAt: HL7Time?
    let language: String
  }

  /// The status of an order (OBR-25) or an observation (OBX-11).
  enum Status {
    case final, corrected, void, preliminary, pending

    init(_ letter: String) {
      switch letter.uppercased() {
      case "", "F", "U", "A", "B", "V": self = .final
      case "C", "M": self = .corrected
      case "W", "D", "X": self = .void
      case "P", "R": self = .preliminary
      default: self = .pending
      }
    }
  }

  /// What the observations say about the report, or about its addenda.
  private struct Part {
    var body = HL7Body()
    /// Whether an observation was corrected, or was sent for the wrong patient.
    var isCorrected = false
    var hasVoidObservation = false
    var isMentioned = false
  }

  var result: HL7Result
  var status: Status
  /// Whether the order was cancelled, so that it may never have had a result.
  var isCancelled: Bool
  /// Whether the order states the time of this version.
  var isDated: Bool
  /// The code and the name of the procedure.
  var procedure: (code: String, name: String)
  /// Whether all observations belong to an addendum.
  var isAddendum = false
  /// Whether the accession number comes from a field that is meant for it.
  private var hasOwnAccession: Bool
  /// The report, and its addenda.
  private var parts = [Part(), Part()]
  /// The last observation, to which notes belong.
  private var last = (status: Status.final, name: HL7Topic())
  private var studies: Set<String> = []
  private var voidCodes: [String] = []
  /// Whether a diagnosis was corrected, or an observation was sent for the wrong patient.
  private var correctsCodes = false

  private static let maximumUnread = 100

  private var part: Int { isAddendum || last.name.isAddendum ? 1 : 0 }
  private var report: Part { parts[0] }
  private var addendum: Part { parts[1] }

  /// - Parameters:
  ///   - fields: OBR.
  ///   - common: the ORC before it.
  init(_ fields: HL7Fields, common: HL7Fields?, patient: HL7Patient) {
    let own = fields.firstValue(3, 2)
    let number = own.isEmpty ? common?.firstValue(3, 2) ?? "" : own
    let reported = fields.time(22)
    isDated = reported != nil
    hasOwnAccession = !fields.value(18).isEmpty
    procedure = (fields.value(4), fields.value(4, component: 1))
    result = HL7Result(
      line: fields.line, accession: fields.value(18).isEmpty ? number : fields.value(18),
      order: "\(number) \(fields.value(4))".printable(limit: 200),
      orderNumber: number.printable(limit: 100),
      isPathology: ["SP", "CP", "PAT"].contains(fields.value(24)),
      time: reported ?? fields.time(7), patient: patient)
    status = Status(fields.value(25))
    isCancelled = fields.value(25) == "X"
  }

  /// Returns the result of each order of an ORU message.
  static func results(of segments: [Segment], in context: Context) throws(HL7Error) -> [HL7Result] {
    var results: [HL7Result] = []
    var patient = HL7Patient()
    var common: HL7Fields?
    var order: HL7Order?
    var strays: [Segment] = []
    for segment in segments where !["EVN", "TXA"].contains(segment.name) {
      if ["PID", "OBR"].contains(segment.name), var ended = order.take() {
        results.append(try ended.finish(in: context))
      }
      switch segment.name {
      case "PID": patient = HL7Patient(ofResult: segment.fields)
      case "ORC": common = segment.fields
      case "OBR":
        order = HL7Order(segment.fields, common: common.take(), patient: patient)
        for stray in exchange(&strays, with: []) {
          order?.note("\(stray.name) belongs to no order (OBR)", line: stray.fields.line)
        }
      case _ where order == nil: strays.append(segment)
      default: try order?.read(segment)
      }
    }
    if var ended = order { results.append(try ended.finish(in: context)) }
    return results
  }

  // MARK: Segments

  mutating func read(_ segment: Segment) throws(HL7Error) {
    let fields = segment.fields
    switch segment.name {
    case "OBX": try read(observation: fields)
    case "NTE" where last.status == .void: break
    case "NTE": try parts[part].body.read(note: fields, about: last.name, isFinal: isFinal)
    case "DG1":
      last = (.final, HL7Topic(diagnosis: fields, isAddendum: last.name.isAddendum))
      try parts[part].body.read(diagnosis: fields, as: last.name)
    case "ZDS": studies.insert(fields.value(1))
    case "IPC":
      studies.insert(fields.value(3))
      guard !hasOwnAccession, !fields.value(1).isEmpty else { return }
      result.accession = fields.value(1)
      hasOwnAccession = true
    default:
      let problem = "the result continues in another message (\(segment.name))"
      parts[part].body.note(problem, line: fields.line)
    }
  }

  private mutating func read(observation fields: HL7Fields) throws(HL7Error) {
    let letter = fields.value(11).uppercased()
    if !last.name.isNamed(by: fields) { last.name = HL7Topic(fields, procedure: procedure) }
    if last.name.kind == .studyUID { studies.insert(fields.value(5)) }
    // The status O marks a detail of the order, which is no result.
    if last.name.kind == .studyUID || letter == "O" { return }
    last.status = Status(letter)
    parts[part].isMentioned = true
    if last.status == .corrected || letter == "W" { parts[part].isCorrected = true }
    if last.status == .void {
      let codes = try HL7Body.diagnoses(in: fields, as: last.name)
      if letter == "W", part == 0 { correctsCodes = true }
      if !codes.isEmpty || !parts[part].body.hasFinalFindings {
        parts[part].hasVoidObservation = true
      }
      voidCodes += codes
    } else {
      if last.status == .corrected, try !HL7Body.diagnoses(in: fields, as: last.name).isEmpty {
        correctsCodes = true
      }
      try parts[part].body.read(observation: fields, as: last.name, isFinal: isFinal)
    }
  }

  /// Names a part of the message that is left out, and has no findings of this order.
  mutating func note(_ problem: String, line: Int) {
    if result.unread.count < Self.maximumUnread { result.unread.append("line \(line): \(problem)") }
  }

  private var isFinal: Bool { [.final, .corrected].contains(last.status) }

  // MARK: The result

  mutating func finish(in context: Context) throws(HL7Error) -> HL7Result {
    for index in parts.indices { try parts[index].body.finish() }
    // DG1 may repeat a void code.
    let stated = report.body.codes + addendum.body.codes
    var seen = Set(voidCodes)
    result.codes = stated.filter { seen.insert($0.value).inserted }
    if !stated.isEmpty, result.codes.isEmpty { parts[0].body.removeFinalEntries() }
    let isUnfinished = status == .preliminary || status == .pending
    let hasReport =
      !isAddendum && (report.isMentioned || report.body.hasFinalText || !addendum.isMentioned)
    // A correction replaces the whole result, so one without a code leaves none.
    let corrects = status == .corrected || correctsCodes || !voidCodes.isEmpty
    if status == .void {
      // A cancelled order without observations may be an addition that never had a result.
      let hasContent = report.hasVoidObservation || !stated.isEmpty || report.body.hasFinalText
      result.withdraws =
        hasReport ? hasContent || !isCancelled : !stated.isEmpty || !voidCodes.isEmpty
    } else if isUnfinished || result.codes.isEmpty {
      let hasText = !isUnfinished && report.body.hasFinalFindings
      result.withdraws =
        hasReport ? (hasText ? corrects : report.hasVoidObservation) : !voidCodes.isEmpty
    }
    if isUnfinished { result.codes = [] }
    if result.withdraws, result.codes.isEmpty {
      result.codes = voidCodes.map { HL7Result.Code(value: $0) }
    }
    if hasReport { try add(report, isAddendum: false, corrects: corrects) }
    if addendum.isMentioned { try add(addendum, isAddendum: true, corrects: status == .corrected) }
    if result.codes.isEmpty, result.reports.isEmpty, !result.withdraws {
      result.skipped =
        isUnfinished ? "the result is not final" : "the result has no code and no text"
    }
    date(in: context, corrects: corrects)
    try identifyStudy()
    return result
  }

  private mutating func date(in context: Context, corrects: Bool) {
    // A correction has the same time of observation as the result that it corrects.
    let isRevised = result.reports.contains { [.corrected, .withdrawn].contains($0.record.status) }
    if !isDated, corrects || isRevised || result.withdraws {
      result.time = [result.time, context.sentAt].compactMap { $0 }.max()
      result.hasTimeOfMessage = true
    }
    let date = result.date
    for index in result.reports.indices {
      result.reports[index].record.time = date
      result.reports[index].record.language = context.language
    }
  }

  private mutating func identifyStudy() throws(HL7Error) {
    // Several studies of one order have its accession number in common.
    let uids = studies.filter { !$0.isEmpty && DicomUID.isUsable($0) }
    result.studyUID = uids.count == 1 ? uids.first ?? "" : ""
    let least = result.studyUID.isEmpty ? 1 : 0
    guard result.skipped.isEmpty, !(least...64).contains(result.accession.utf8.count) else {
      return
    }
    let rule =
      result.accession.isEmpty
      ? "the order names no study; send its accession number in OBR-18"
      : "the accession number may have 64 bytes"
    throw HL7Error(line: result.line, rule: rule, code: .missingField)
  }

  private mutating func add(_ part: Part, isAddendum: Bool, corrects: Bool) throws(HL7Error) {
    let isVoid = isAddendum ? status == .void || part.hasVoidObservation : result.withdraws
    let isDraft = status == .preliminary || !part.body.hasFinalFindings && part.body.hasDraft
    var record = ReportRecord()
    // A withdrawal may repeat the history and the procedure, which are no report.
    let isBare = isVoid && !isDraft && !part.body.hasFinalFindings
    if status != .void, status != .pending, !isBare {
      var body = part.body
      record = try body.record(withDrafts: isDraft, without: Set(voidCodes), line: result.line)
      for problem in body.problems { note(problem.text, line: problem.line) }
    }
    if record.text.isEmpty, record.documents.isEmpty {
      guard isVoid else { return }
      record.status = .withdrawn
    } else {
      record.status = isDraft ? .preliminary : corrects || part.isCorrected ? .corrected : .final
    }
    result.reports.append(HL7Result.Report(record: record, isAddendum: isAddendum))
  }
}
