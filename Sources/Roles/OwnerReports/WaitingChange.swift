import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// A change of labels that has arrived before its study (docs/formats/rows.md#waiting-reports).
struct WaitingChange {
  let change: LabelChange
  let receivedAt: Timestamp
  /// The position in its request, which orders changes of the same time.
  let position: UInt32
  let rows: [RowName]

  /// How long a change waits. Most studies of a hospital's feed never reach an archive.
  static let patience = Duration.days(90)
  private static let partBytes = 60 << 10

  var expiresAt: Timestamp { receivedAt + Self.patience }

  var accession: String { change.target?.accession ?? "" }

  /// Drafts the rows of a change, unless an equal one waits already.
  static func keep(_ changes: [LabelChange], in draft: Draft) async throws {
    let now = Runtime.clock.wallTime().milliseconds
    var parts: [(part: WaitingPart, token: [UInt8])] = []
    for (position, change) in zip(UInt32(0)..., changes) {
      guard case .accession(let number) = change.target?.name else { continue }
      let bytes = change.encoded()
      let key = draft.naming.token(.waiting, sha256(bytes).hex)
      let pieces = bytes.parts(of: partBytes)
      parts += zip(UInt32(0)..., pieces).map { index, piece in
        let part = WaitingPart(
          change: piece, key: key, number: index, count: UInt32(pieces.count),
          receivedAtMilliseconds: now, position: position)
        return (part, draft.naming.token(.accession, number))
      }
    }
    try await draft.load([], .samples, typed: parts.map(\.part.name.id))
    for (part, token) in parts where draft[part.name].typedValue == nil {
      draft[part.name].set(part, parent: nil, tokens: [token])
    }
  }

  /// Returns the changes in the rows that a draft has loaded, the earliest first. A change that
  /// lacks a part is empty, and only expires.
  static func all(in draft: Draft) -> [WaitingChange] {
    let parts = draft.storedRows(of: WaitingPart.rowType).compactMap { $0.value(WaitingPart.self) }
    return Dictionary(grouping: parts, by: \.key).values.map { group in
      let sorted = group.sorted { $0.number < $1.number }
      let whole = sorted.count == sorted[0].count ? sorted.flatMap(\.change) : []
      return WaitingChange(
        change: (try? LabelChange(decoding: whole)) ?? LabelChange(),
        receivedAt: Timestamp(milliseconds: sorted[0].receivedAtMilliseconds),
        position: sorted[0].position, rows: sorted.map(\.name))
    }.sorted {
      ($0.receivedAt, $0.position, $0.rows[0].id.hex) < (
        $1.receivedAt, $1.position, $1.rows[0].id.hex
      )
    }
  }

  /// Returns for each change whether it is about an erased patient, and not clearly later than the
  /// erasure.
  static func areErased(_ changes: [(change: LabelChange, received: Timestamp)], in draft: Draft)
    async throws -> [Bool]
  {
    let rules = changes.map { change, received -> [ErasureRule] in
      let target = change.target ?? SubjectTarget()
      let described = target.described ?? PatientDescription()
      let arrival = Int(received.milliseconds / 86_400_000)
      let day = min(arrival, CalendarDay(change.labels[Label.date])?.number ?? arrival)
      return target.patientIDs.prefix(16).enumerated().map { index, id in
        var alias = PatientAlias(id: id, birthDate: described.birthDate, name: described.name)
        alias.issuer = described.issuers.dropFirst(index).first ?? ""
        // No stored study has an empty UID, so only the patient counts.
        return ErasureRule(.stated(CalendarDay(number: day)), patient: alias, in: draft) {
          ($0.studyID(uid: ""), nil)
        }
      }
    }
    if rules.allSatisfy(\.isEmpty) { return rules.map { _ in false } }
    try await draft.load([], .samples, typed: [KeptOut.keysRow.id])
    var verdicts: [Bool] = []
    for own in rules {
      var isErased = false
      for rule in own where !isErased { isErased = try await rule.refusal() != nil }
      verdicts.append(isErased)
    }
    return verdicts
  }
}

extension WaitingPart {
  fileprivate var name: RowName {
    Self.rowType.name(for: key + [UInt8(truncatingIfNeeded: number)])
  }
}
