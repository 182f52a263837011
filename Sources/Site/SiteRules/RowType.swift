import Base
import Messages
import SiteMessages

/// The value of a typed row (docs/formats/rows.md#typed-rows).
///
/// A new kind of row is a message that conforms to this protocol, and an entry in
/// ``RowType/all``. Masters, history, undo, key rotation and restore need nothing else.
public protocol TypedValue: WireMessage, Equatable {
  static var rowType: RowType { get }

  /// The form of the value for other sites and researchers, or nil if nothing of it may leave. Only
  /// the rows of studies and series have such a form.
  var shared: Self? { get }

  /// Describes a change for the history. A change without a text is neither shown nor undone.
  ///
  /// - Parameters:
  ///   - before: nil if the row is new, or if its former version is no longer kept.
  ///   - after: nil if the row was deleted.
  static func change(from before: Self?, to after: Self?, by action: RowAction) -> String?
}

extension TypedValue {
  public var shared: Self? { nil }

  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    nil
  }
}

/// The declaration of one kind of typed rows.
public struct RowType: Sendable {
  /// What happens to the former versions of a row.
  public enum History: Sendable {
    /// They are dropped at once, because the value follows from stored files.
    case none
    /// They are kept, and an undo brings them back.
    case undoable
    /// They are kept until the row is deleted, so an undo can take back only its creation.
    case untilDeleted
    /// They are kept, but an undo leaves the row alone, for the given reason.
    case final(because: String)
  }

  /// The number in ``RowFacts/type``. It is never used for another type.
  public let number: UInt32
  public let effect: RowEffect
  public let history: History
  /// Whether a daemon that does not know this type must withhold the row's parent.
  public let isRequired: Bool
  private let describe: @Sendable ([UInt8]?, [UInt8]?, RowAction) -> String?

  public init<Value: TypedValue>(
    _ number: UInt32, of _: Value.Type, effect: RowEffect = .unspecified, history: History,
    isRequired: Bool = false
  ) {
    self.number = number
    self.effect = effect
    self.history = history
    self.isRequired = isRequired
    describe = { before, after, action in
      let values = [before, after].map { $0.flatMap { try? Value(decoding: $0) } }
      return Value.change(from: values[0], to: values[1], by: action)
    }
  }

  /// All types that this version knows.
  public static let all: [RowType] = [
    PatientRecord.rowType, StudyDoubts.rowType, SharesExamined.rowType,
    AnnouncementLog.rowType,
    DerivedAttributes.rowType, PictureSamples.rowType,
    Tombstones.rowType, KeptOut.rowType,
    ReviewDecision.rowType, ReviewWork.rowType, UnknownDiagnoses.rowType,
    KeptProtection.rowType,
    SeriesCheck.rowType, FindingsPage.rowType,
    FormsRenewed.rowType, ListsFollowed.rowType,
    TrainingRecord.rowType,
    ReportPart.rowType, ReportsExamined.rowType, WaitingPart.rowType, KeptStatements.rowType,
    OpenImport.rowType, ImportLease.rowType, ChangeLedger.rowType, DismissedReports.rowType,
    LegalHold.rowType, RetentionRule.rowType, DateAnchor.rowType,
    Dataset.rowType, DatasetCase.rowType,
  ]

  /// Returns the type of a row, or nil if the row is not typed, or is of a later version.
  public init?(of facts: RowFacts) {
    guard let known = Self.all.first(where: { $0.number == facts.type }) else { return nil }
    self = known
  }

  /// Returns the name of the one row of this type that belongs to an id or a token.
  public func name(for id: [UInt8]) -> RowName { RowName(.typed, hash("row", id)) }

  /// Returns the token of the rows that a job has derived with this version of its rules.
  public func mark(ofVersion version: Int) -> [UInt8] { hash("mark", Array("\(version)".utf8)) }

  /// Returns the facts of a row of this type.
  public func facts(parent: [UInt8], tokens: [[UInt8]]) -> RowFacts {
    var facts = RowFacts(parent: parent, type: number, effect: effect, isRequired: isRequired)
    facts.tokens = Set(tokens).subtracting([[]]).sorted { $0.lexicographicallyPrecedes($1) }
    if case .none = history { facts.hasNoHistory = true }
    return facts
  }

  /// Describes the change between two encoded values; see ``TypedValue/change(from:to:by:)``.
  public func change(from before: [UInt8]?, to after: [UInt8]?, by action: RowAction) -> String? {
    describe(before, after, action)
  }

  private func hash(_ purpose: String, _ value: [UInt8]) -> [UInt8] {
    let text = Array("SFMedIR/typed/1 \(purpose) \(number) ".utf8)
    return Array(sha256(text + value).prefix(ObjectLimits.tokenBytes))
  }
}
