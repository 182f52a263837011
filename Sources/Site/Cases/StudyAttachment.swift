import Messages
import SiteMessages

/// What happens to a stored study, and so to all that is attached to it.
package enum StudyEvent: CaseIterable, Sendable {
  /// Corrected copies replace files, or files get new UIDs. The person stays.
  case correction
  /// The study goes to another person, by a correction, a move or a split.
  case otherPerson
  /// The study's patient becomes one with another patient.
  case merge
  case removal
  /// A person takes a command back.
  case undo
  case erasure
  /// `export --all`, and `import` at another cluster.
  case transfer
  /// `restore --before`.
  case restore
}

/// What people and jobs attach to a patient, a study or its pictures. ``fate(at:)`` is the one
/// table of what each does at each event (docs/operate/corrections.md#what-a-study-takes-along).
package enum StudyAttachment: CaseIterable, Sendable {
  case objection, hold, block, box, doubt
  case report, diagnosis
  /// A label that is no report, diagnosis or mark.
  case label
  case mark, listEntry, placeInSet
  /// A person's decision that pictures may leave, which holds only for the pixels that were seen.
  case release
  case features, pixelFindings, pseudonymisedForm

  package enum Fate: Sendable {
    /// It goes where the pictures go.
    case follows
    /// It goes where the pictures go, and the former person keeps it too.
    case followsAndStays
    /// It stays with the person whom it names, and waits for a decision.
    case staysWithPerson
    /// It is kept for the copy that it was made for, and holds again when that copy returns.
    case staysWithCopy
    /// It gets its earlier state.
    case goesBack
    /// Of its earlier and its later state, the one that lets less leave holds.
    case stricterWins
    /// A job derives it again.
    case madeAnew
    case ends
    /// The event is refused while it is in force.
    case prevents

    /// Whether the new place of the pictures gets the attachment.
    package var goesWithPictures: Bool { self == .follows || self == .followsAndStays }
  }

  package func fate(at event: StudyEvent) -> Fate {
    switch self {
    case .objection, .hold, .block, .box, .doubt: protection(at: event)
    case .report, .diagnosis: event == .otherPerson ? .staysWithPerson : Self.statement(at: event)
    case .label, .mark, .listEntry: Self.statement(at: event)
    // A set is frozen, so it keeps the very files that it has cited.
    case .placeInSet:
      event == .correction || event == .otherPerson ? .staysWithCopy : Self.statement(at: event)
    // A release that a person has taken back must not return.
    case .release where event == .restore: .stricterWins
    case .release: event == .correction ? .staysWithCopy : Self.statement(at: event)
    case .features, .pixelFindings, .pseudonymisedForm: Self.derived(at: event)
    }
  }

  private func protection(at event: StudyEvent) -> Fate {
    switch event {
    case .correction, .merge, .transfer: .follows
    case .otherPerson: self == .objection || self == .hold ? .followsAndStays : .follows
    case .removal: self == .hold ? .prevents : .follows
    // A person who may decide a block, a box or a doubt may also take that back.
    case .undo: self == .objection || self == .hold ? .stricterWins : .goesBack
    case .erasure: self == .hold ? .prevents : .ends
    case .restore: .stricterWins
    }
  }

  private static func statement(at event: StudyEvent) -> Fate {
    switch event {
    case .correction, .otherPerson, .merge, .transfer: .follows
    case .removal: .staysWithCopy
    case .undo, .restore: .goesBack
    case .erasure: .ends
    }
  }

  private static func derived(at event: StudyEvent) -> Fate {
    switch event {
    case .correction, .otherPerson, .transfer, .restore: .madeAnew
    case .merge: .follows
    case .removal, .undo: .staysWithCopy
    case .erasure: .ends
    }
  }
}

extension Label {
  /// The kind of attachment that the label is. A diagnosis with a frame or a box is a mark, because
  /// it is about the picture.
  package var attachment: StudyAttachment {
    if isReport { return .report }
    if hasPlace { return .mark }
    return Self.statementKeys.contains(key) ? .diagnosis : .label
  }
}
