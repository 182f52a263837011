import Dicom

/// A DIMSE request or response (PS3.7), without its data set.
package struct Command: Sendable, Equatable {
  package enum Operation: Int, Sendable {
    case store = 0x01
    case get = 0x10
    case find = 0x20
    case move = 0x21
    case echo = 0x30
    case eventReport = 0x100
    case action = 0x130
    case cancel = 0xFFF
  }

  package let syntax: Syntax
  package var fields: DataSet
  /// The presentation context of a received command. Its response must use the same one.
  var context: UInt8?

  private static let responseBit = 0x8000
  private static let noData = 0x0101

  /// The operation that the command requests, or nil for a response and for an unknown request.
  package var operation: Operation? { fields.integer(.commandField).flatMap(Operation.init) }
  package var hasData: Bool { fields.integer(.dataSetType) ?? Self.noData != Self.noData }

  /// Returns the status of this command, or nil unless it is a response to `request`.
  package func status(answering request: Command) -> Status? {
    guard fields.integer(.commandField) == request.responseField,
      fields.integer(.answeredID) == request.fields.integer(.messageID)
    else { return nil }
    return fields.integer(.status).map(Status.init)
  }

  package var id: Int { fields.integer(.messageID) ?? 0 }

  package func cancels(_ request: Command) -> Bool {
    operation == .cancel && fields.integer(.answeredID) == request.id
  }

  private var responseField: Int { (fields.integer(.commandField) ?? 0) | Self.responseBit }

  package func response(_ status: Status, hasData: Bool = false, comment: String = "") -> Command {
    var answer = DataSet([.affectedClass: syntax.classUID])
    answer.set(.commandField, responseField)
    answer.set(.answeredID, id)
    answer.set(.dataSetType, hasData ? 0 : Self.noData)
    if !comment.isEmpty {
      let plain = comment.utf8.filter { (0x20..<0x7F).contains($0) && $0 != 0x5C }
      answer.set(.errorComment, String(decoding: plain.prefix(64), as: UTF8.self))
    }
    answer.set(.status, status.code)
    if let instance = fields.string(.affectedInstance) ?? fields.string(.requestedInstance) {
      answer.set(.affectedInstance, instance)
    }
    return Command(syntax: syntax, fields: answer, context: context)
  }
}

extension Command {
  /// Creates a DIMSE request for the SOP class of `syntax`.
  ///
  /// - Parameters:
  ///   - id: the Message ID. It need not be unique, because an association has only one outstanding
  ///     request at a time.
  ///   - texts: further attributes of the command, such as the Affected SOP Instance UID.
  package init(
    _ operation: Operation, _ syntax: Syntax, id: Int = 1,
    _ texts: KeyValuePairs<DicomTag, String> = [:]
  ) {
    self.init(syntax: syntax, fields: DataSet(texts))
    fields.set(.affectedClass, syntax.classUID)
    fields.set(.commandField, operation.rawValue)
    fields.set(.messageID, id)
    fields.set(.dataSetType, operation == .echo ? Self.noData : 0)
    if [.store, .find, .move].contains(operation) { fields.set(.priority, 0) }
  }
}

/// The status in a response (PS3.7, annex C).
package struct Status: Sendable, Equatable, CustomStringConvertible {
  package let code: Int

  package static let success = Status(code: 0)
  package static let processingFailure = Status(code: 0x0110)
  package static let noSuchInstance = Status(code: 0x0112)
  package static let invalidArgument = Status(code: 0x0115)
  package static let invalidInstance = Status(code: 0x0117)
  package static let otherClass = Status(code: 0x0119)
  package static let notAuthorized = Status(code: 0x0124)
  package static let unknownOperation = Status(code: 0x0211)
  package static let resourceLimitation = Status(code: 0x0213)
  package static let outOfResources = Status(code: 0xA700)
  package static let cannotCount = Status(code: 0xA701)
  package static let cannotSend = Status(code: 0xA702)
  package static let unknownDestination = Status(code: 0xA801)
  package static let otherDataSet = Status(code: 0xA900)
  package static let incomplete = Status(code: 0xB000)
  package static let cannotUnderstand = Status(code: 0xC000)
  package static let cancelled = Status(code: 0xFE00)
  package static let pending = Status(code: 0xFF00)

  var isPending: Bool { code & ~1 == Self.pending.code }
  package var isWarning: Bool { code >> 12 == 0xB || [0x0001, 0x0107, 0x0116].contains(code) }

  package var description: String {
    String(("000" + String(code, radix: 16, uppercase: true)).suffix(4))
  }
}

extension DicomTag {
  static let affectedClass = DicomTag(0, 0x0002, .ui)
  static let commandField = DicomTag(0, 0x0100, .us)
  static let messageID = DicomTag(0, 0x0110, .us)
  static let answeredID = DicomTag(0, 0x0120, .us)
  package static let moveDestination = DicomTag(0, 0x0600, .ae)
  static let priority = DicomTag(0, 0x0700, .us)
  static let dataSetType = DicomTag(0, 0x0800, .us)
  static let status = DicomTag(0, 0x0900, .us)
  static let errorComment = DicomTag(0, 0x0902, .lo)
  package static let affectedInstance = DicomTag(0, 0x1000, .ui)
  static let requestedInstance = DicomTag(0, 0x1001, .ui)
  package static let eventType = DicomTag(0, 0x1002, .us)
  package static let remainingOperations = DicomTag(0, 0x1020, .us)
  package static let completedOperations = DicomTag(0, 0x1021, .us)
  package static let failedOperations = DicomTag(0, 0x1022, .us)
  package static let warningOperations = DicomTag(0, 0x1023, .us)
  package static let moveOriginator = DicomTag(0, 0x1030, .ae)
  package static let moveOriginatorID = DicomTag(0, 0x1031, .us)
}
