import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// A result or a merge of patients that is to wait for its pictures.
package struct WaitingEntry {
  /// The encoded change of labels, or the encoded announcement.
  package let content: [UInt8]
  package let isMerge: Bool
  /// The change of a result. It is empty for a merge.
  package fileprivate(set) var change = LabelChange()
  /// The aliases that the row has beside the content.
  var aliases: [PatientAlias] = []

  package init(merge: [UInt8], people: [PatientAlias]) {
    content = merge
    isMerge = true
    aliases = Array(people.prefix(2 * LabelChange.maximumPatientIDs))
  }

  package init(result: LabelChange) {
    content = result.encoded()
    isMerge = false
    change = result
  }

  /// Every way in which the message names a patient, the latest last.
  package var people: [PatientAlias] { isMerge ? aliases : change.people }

  /// The bytes that are equal for a message and its resend.
  var identity: [UInt8] {
    guard !isMerge else { return content }
    var bare = change
    bare.labels = bare.labels.map(\.withoutEnvelope)
    return bare.encoded()
  }
}

/// A stored message that waits for its pictures (docs/formats/rows.md#waiting-reports).
package struct WaitingMessage {
  /// Why a message needs a person.
  package enum Trouble: Int, CaseIterable, Sendable {
    /// Its pictures have come, but it cannot be applied to them.
    case refused = 1
    /// Its pictures have not come in time.
    case overdue = 2

    /// The tokens of the rows with this trouble. A survey returns only the first rows of a token,
    /// so several tokens let it count further.
    package var marks: [[UInt8]] {
      (0..<8).map { WaitingPart.rowType.mark(ofVersion: 8 * rawValue + $0) }
    }
  }

  /// The message. Its content is empty if one of its rows is missing.
  package let entry: WaitingEntry
  package let key: [UInt8]
  package let receivedAt: Timestamp
  /// The position in its request, which orders messages of the same time.
  let position: UInt32
  /// The rows of all parts, in order. The first one has the tokens.
  package let rows: [RowName]
  package let trouble: Trouble?

  /// How long a message waits before it is overdue. Most studies of a hospital's feed never reach
  /// an archive.
  private static let patience = Duration.days(90)
  /// How long an overdue message is shown before it is dropped.
  private static let notice = Duration.days(30)
  private static let refusedMarks = Set(Trouble.refused.marks)
  private static let overdueMarks = Set(Trouble.overdue.marks)

  package var content: [UInt8] { entry.content }
  package var isMerge: Bool { entry.isMerge }
  package var people: [PatientAlias] { entry.people }
  package var overdueAt: Timestamp { receivedAt + Self.patience }
  package var expiresAt: Timestamp { overdueAt + Self.notice }

  /// Joins the parts of the message to which one part belongs.
  ///
  /// - Parameter row: returns a row by its name.
  package init(_ part: WaitingPart, row: (RowName) -> PlainRow) {
    key = part.key
    receivedAt = Timestamp(milliseconds: part.receivedAtMilliseconds)
    position = part.position
    rows = part.rowNames
    let parts = rows.compactMap { row($0).value(WaitingPart.self) }
    let bytes = parts.count == rows.count ? parts.flatMap(\.change) : []
    let people = parts.first?.people ?? []
    var joined =
      part.isMerge
      ? WaitingEntry(merge: bytes, people: people)
      : WaitingEntry(result: (try? LabelChange(decoding: bytes)) ?? LabelChange())
    if !part.isMerge { joined.change.laterAliases += people }
    entry = joined
    let tokens = row(rows[0]).facts.tokens
    if !Self.refusedMarks.isDisjoint(with: tokens) {
      trouble = .refused
    } else {
      trouble = Self.overdueMarks.isDisjoint(with: tokens) ? nil : .overdue
    }
  }
}

extension WaitingPart {
  /// The names of the rows of all parts of the message. There is at least one.
  var rowNames: [RowName] {
    (0..<UInt8(clamping: Swift.max(1, count))).map { Self.rowType.name(for: key + [$0]) }
  }
}

extension LabelChange {
  /// The Study Instance UID by which a result names its study, or an empty text.
  private var resultUID: String {
    if case .uid(let uid) = target?.name { return uid }
    return studyUid
  }

  /// The accession number by which a result names its study, or an empty text.
  package var resultAccession: String {
    if case .accession(let number) = target?.name { return number }
    return ""
  }

  /// What people call the study of a result.
  package var studyName: String { resultAccession.isEmpty ? resultUID : resultAccession }

  /// Returns the token of the accession number and the id of the study, as far as a result states
  /// them.
  package func studyNames(_ naming: SiteNaming) -> [[UInt8]] {
    let study = resultUID.isEmpty ? [] : [naming.studyID(uid: resultUID).bytes]
    return [naming.token(.accession, resultAccession)].filter { !$0.isEmpty } + study
  }
}
