/// The document of an MDM message (docs/reference/hl7.md#documents).
///
/// Each number in TXA-12 is a report of its own, also that of an addendum. Later events name only
/// that number, and do not say whether it once was an addendum or a replacement.
struct HL7Document {
  enum Event {
    case original, statusChange, addendum, edit, replacement, cancellation

    init?(_ trigger: String) {
      switch trigger {
      case "T01", "T02": self = .original
      case "T03", "T04": self = .statusChange
      case "T05", "T06": self = .addendum
      case "T07", "T08": self = .edit
      case "T09", "T10": self = .replacement
      case "T11": self = .cancellation
      default: return nil
      }
    }
  }

  private let event: Event
  /// TXA.
  private let fields: HL7Fields
  /// The orders that the document answers. There is at least one.
  private var orders: [HL7Order] = []
  /// The observations, with their notes and diagnoses.
  private var content: [HL7Order.Segment] = []
  private var recordedAt: HL7Time?

  /// The most orders. Each gets the whole text.
  private static let maximumOrders = 16

  init(_ event: Event, _ segments: [HL7Order.Segment], line: Int) throws(HL7Error) {
    let documents = segments.filter { $0.name == "TXA" }
    let patients = segments.filter { $0.name == "PID" }
    guard documents.count == 1, patients.count <= 1 else {
      throw HL7Error(line: line, rule: "MDM needs one TXA, for one patient", code: .sequence)
    }
    self.event = event
    fields = documents[0].fields
    let patient = patients.first.map { HL7Patient(ofResult: $0.fields) } ?? HL7Patient()
    var common: HL7Fields?
    var isInContent = false
    for segment in segments {
      switch segment.name {
      case "PID": break
      case "TXA": isInContent = true
      case "EVN": recordedAt = segment.fields.time(2)
      case "ORC": common = segment.fields
      case "OBR": orders.append(HL7Order(segment.fields, common: common.take(), patient: patient))
      case "IPC" where !orders.isEmpty, "ZDS" where !orders.isEmpty:
        try orders[orders.count - 1].read(segment)
      // Notes and diagnoses before TXA say why the examination was ordered.
      case "NTE" where !isInContent, "DG1" where !isInContent: break
      default: content.append(segment)
      }
    }
    guard orders.count <= Self.maximumOrders else {
      throw HL7Error(line: line, rule: "a document may have \(Self.maximumOrders) orders")
    }
    if orders.isEmpty {
      let empty = HL7Fields([], line: fields.line, fields.syntax)
      orders = [HL7Order(empty, common: common, patient: patient)]
    }
  }

  func results(in context: HL7Order.Context) throws(HL7Error) -> [HL7Result] {
    var results: [HL7Result] = []
    for stated in orders {
      var order = describing(stated)
      for segment in content { try order.read(segment) }
      var result = try order.finish(in: context)
      if result.withdraws, sparesDiagnosis, isObsolete || result.codes.isEmpty {
        result.withdraws = false
        result.codes = []
      }
      let hasStudy = (1...64).contains(result.accession.utf8.count) || !result.studyUID.isEmpty
      if !result.skipped.isEmpty, !content.contains(where: { $0.name == "OBX" }) {
        result.skipped = "the notification has no text; send the event with content, such as T02"
        if event == .statusChange, order.status == .final, !completion.isEmpty, hasStudy {
          result.skipped = ""
          result.reports = [.init(record: ReportRecord(status: .final, time: result.date))]
        }
      }
      results.append(result)
      if event == .replacement, !parent.isEmpty, hasStudy {
        results.append(withdrawalOfParent(of: result, in: context))
      }
    }
    return results
  }

  /// The number of the document that this one replaces or adds to, or empty.
  private var parent: String { fields.value(13) == number ? "" : fields.value(13) }

  private var number: String { fields.firstValue(12, 13) }

  private var completion: String { fields.value(17).uppercased() }

  private var isDraft: Bool { !["", "AU", "LA", "CA"].contains(completion) }

  private var isObsolete: Bool { fields.value(19).uppercased() == "OB" }

  /// Whether the study's diagnosis comes from another document: the parent or the replacement.
  private var sparesDiagnosis: Bool {
    isDraft || isObsolete || !parent.isEmpty && event != .replacement
  }

  private static func id(ofDocument number: String) -> String {
    (HL7Result.documentPrefix + number).printable(limit: 110)
  }

  /// Returns an order with the number, the status and the time of the document.
  private func describing(_ stated: HL7Order) -> HL7Order {
    var order = stated
    if order.result.accession.isEmpty { order.result.accession = fields.firstValue(15, 14) }
    if order.result.orderNumber.isEmpty {
      order.result.orderNumber = fields.firstValue(15, 14).printable(limit: 100)
    }
    if !number.isEmpty {
      order.result.order = Self.id(ofDocument: number)
    } else if order.result.order.isEmpty {
      order.result.order = order.result.accession.printable(limit: 200)
    }
    if order.procedure.code.isEmpty, order.procedure.name.isEmpty {
      order.procedure = (fields.value(2), fields.value(2, component: 1))
    }
    if fields.value(2) == "SP" { order.result.isPathology = true }
    order.isAddendum = event == .addendum && parent.isEmpty
    if event == .addendum, !parent.isEmpty { order.result.parent = Self.id(ofDocument: parent) }
    order.status = status(ofOrder: order.status)
    order.isCancelled = false
    let changes = [fields.time(8), fields.time(22, component: 14)].compactMap { $0 }
    var times =
      changes
      + [order.result.time, fields.time(4), fields.time(6), fields.time(7)]
      .compactMap { $0 }
    // Senders repeat the times of the original in later events.
    if let recordedAt, event != .original || times.isEmpty { times.append(recordedAt) }
    order.isDated = order.isDated || !changes.isEmpty || recordedAt != nil
    order.result.time = times.max()
    return order
  }

  /// Returns the status by completion (TXA-17) and availability (TXA-19).
  private func status(ofOrder stated: HL7Order.Status) -> HL7Order.Status {
    let availability = fields.value(19).uppercased()
    if event == .cancellation || isObsolete || [completion, availability].contains("CA") {
      return .void
    }
    if completion.isEmpty, stated != .final { return stated }
    if isDraft || availability == "UN" { return .preliminary }
    return event == .edit || event == .replacement || stated == .corrected ? .corrected : .final
  }

  private func withdrawalOfParent(of new: HL7Result, in context: HL7Order.Context) -> HL7Result {
    let isDated = recordedAt != nil || new.reports.first?.record.status == .corrected
    let time = isDated ? new.time : [new.time, context.sentAt].compactMap { $0 }.max()
    return HL7Result(
      line: fields.line, accession: new.accession, studyUID: new.studyUID,
      order: Self.id(ofDocument: parent), isPathology: new.isPathology, time: time,
      reports: [.init(record: ReportRecord(status: .withdrawn, time: time?.text ?? ""))],
      patient: new.patient, hasTimeOfMessage: !isDated)
  }
}
