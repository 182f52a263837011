import Messages
import SiteMessages

extension ReportPart: TypedValue {
  /// A part of a long report. It has no parent, so that labels can move and return without it.
  public static let rowType = RowType(6, of: ReportPart.self, effect: .referenced, history: .none)
}

extension ReportsExamined: TypedValue {
  public static let rowType = RowType(
    60, of: ReportsExamined.self, history: .none)
}

extension WaitingPart: TypedValue {
  /// A part of a message that waits for its pictures. It names a patient and has no parent, so
  /// nothing of it may outlast its deletion.
  public static let rowType = RowType(16, of: WaitingPart.self, history: .untilDeleted)

  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    guard [.label, .identify].contains(action), let after else { return nil }
    if after.isMerge { return "a merge waits for its pictures" }
    if before != nil { return "a waiting report follows its patient" }
    return after.number == 0 ? "a report waits for its study" : "a further part of a waiting report"
  }
}

extension DismissedReports: TypedValue {
  /// The parent is the study. The row of a waiting result has none, so it names no patient.
  public static let rowType = RowType(210, of: DismissedReports.self, history: .none)
}

extension KeptStatements: TypedValue {
  /// The parent is the study, or the patient for a held report of a patient. A row under the former
  /// patient would expire with that patient's last study.
  public static let rowType = RowType(24, of: KeptStatements.self, history: .undoable)

  /// No text quotes a label, and no undo takes a held report back.
  public static func change(from before: Self?, to after: Self?, by action: RowAction) -> String? {
    guard before?.state != .held, before?.state != after?.state || before?.labels != after?.labels
    else { return nil }
    let what = "a former patient's report or diagnosis"
    guard let after else { return before?.isApart == true ? "\(what) was taken back" : nil }
    if after.state == .ended { return before == nil ? nil : "\(what) belongs to the study" }
    guard after.isApart else { return nil }
    if before?.state == after.state { return "\(what) was corrected or withdrawn" }
    return after.state == .waiting
      ? "\(what) waits for a decision" : "\(what) does not belong to the study"
  }

  /// Whether the statements are kept for a person to whom their study no longer belongs.
  package var isApart: Bool { state == .waiting || state == .rejected }

  /// Returns the token by which rows are found under a study, a patient, or the token of a Patient
  /// ID or an accession number. The names themselves would bring these rows to every upload.
  package static func token(for name: [UInt8]) -> [UInt8] { rowType.name(for: name).id }
}
