import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Answers `DoubtRefiled`: puts a study in doubt if pictures of it have left the PACS, and another
/// person has them (docs/operate/mirror.md#refiled-studies).
struct RefiledStudies {
  /// The pictures that have left the PACS under one study.
  private struct Loss {
    let uid: String
    let place: Lineage
    let pictures: Set<[UInt8]>
    /// Whether the PACS has nothing of the study.
    let isWhole: Bool
  }

  private let draft: Draft
  private let register: PatientRegister
  private var losses: [StudyID: Loss] = [:]

  private static let maximumStudies = 16
  /// The number of another person's pictures that no logo or title page explains.
  static let severalPictures = 3

  private init(_ draft: Draft) {
    self.draft = draft
    register = PatientRegister(draft)
  }

  /// Returns the UIDs of the studies that have got a new doubt.
  static func doubt(among studies: [ListedStudy], at owner: Owner, _ context: CallContext)
    async throws -> [String]
  {
    guard studies.count <= maximumStudies else {
      throw RPCError(.invalidArgument, "a call may name \(maximumStudies) studies")
    }
    guard try await owner.takesChanges(context) else { return [] }
    let committer = Committer(.derive, at: owner, context)
    return try await committer.attempting { draft in
      var check = RefiledStudies(draft)
      for study in studies { try await check.findLoss(of: study) }
      let uids = try await check.raiseDoubts()
      try await committer.commit(draft)
      return uids
    }
  }

  private mutating func findLoss(of study: ListedStudy) async throws {
    let id = draft.naming.studyID(uid: study.studyUid)
    try await draft.load([id.bytes], .everything)
    let naming = draft.naming
    let listed = Set(study.series.flatMap(\.instanceUids).map { naming.token(.instance, $0) })
    let whole = Set(study.series.filter(\.instanceUids.isEmpty).map(\.seriesUid))
    let gone = draft.visibleFiles(of: .study(id)).filter {
      !$0.file.instanceToken.isEmpty && !listed.contains($0.file.instanceToken)
        && !whole.contains($0.object.common.dicom?.seriesUid ?? "")
    }
    guard let place = gone.first?.object.lineage else { return }
    var pictures: Set<[UInt8]> = []
    for described in try await draft.describe(gone) {
      pictures.insert(draft.pictureToken(of: described.file.identity))
    }
    losses[id] = Loss(
      uid: study.studyUid, place: place, pictures: pictures.subtracting([[]]),
      isWhole: study.series.isEmpty)
  }

  private func raiseDoubts() async throws -> [String] {
    let pictures = Set(losses.values.flatMap(\.pictures))
    try await draft.survey(pictures: pictures)
    let series = Set(pictures.flatMap { draft.holders(ofPicture: $0) })
    try await draft.load(series.map(\.bytes), .samples)
    let patients = series.compactMap { draft.object(of: $0)?.lineage.patient }
    try await register.load(Set(patients + losses.values.map(\.place.patient)))
    var uids: [String] = []
    for loss in losses.values.sorted(by: { $0.uid < $1.uid }) {
      let before = draft.doubts(of: loss.place.study)
      for other in strangers(with: loss) {
        let doubt = StudyDoubt(
          reason: .refiled, otherStudy: other.study.bytes, otherPatient: other.patient.bytes)
        try await draft.editDoubts(of: loss.place.study) { $0.raise(doubt) }
      }
      if draft.doubts(of: loss.place.study) != before { uids.append(loss.uid) }
    }
    return uids
  }

  /// Returns the studies of other people to which the PACS has given the lost pictures.
  private func strangers(with loss: Loss) -> [Lineage] {
    var strangers: [StudyID: Lineage] = [:]
    var moved = 0
    var foreign = 0
    for picture in loss.pictures {
      let places = draft.holders(ofPicture: picture).compactMap { draft.object(of: $0)?.lineage }
        .filter { losses[$0.study]?.pictures.contains(picture) != true }
      // A picture that several people have in the PACS is a logo or a test pattern.
      guard let first = places.first,
        places.allSatisfy({ register.agree(first.patient, $0.patient) })
      else { continue }
      moved += 1
      if register.agree(loss.place.patient, first.patient) { continue }
      foreign += 1
      for place in places { strangers[place.study] = place }
    }
    // An expired study may share a title page with one other, but not most of its pictures.
    let hasExpired =
      loss.isWhole && 2 * moved <= loss.pictures.count && foreign < Self.severalPictures
    return hasExpired ? [] : strangers.values.sorted { $0.study < $1.study }
  }
}

extension PatientRegister {
  /// Whether no more than an ordinary correction lies between two loaded patients.
  func agree(_ one: PatientID, _ other: PatientID) -> Bool {
    one == other
      || PatientMatch.areOnePerson(self[one]?.confirmed ?? [], self[other]?.confirmed ?? [])
  }
}

/// Raises an alarm when what a PACS says puts a study in doubt.
struct DoubtAlarm: CommitRule {
  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws
  {
    guard draft.context.isFromGateway else { return }
    for row in draft.changes where row.facts.type == StudyDoubts.rowType.number {
      guard let study = StudyID(row.facts.parent) else { continue }
      let known = draft.before(row.name).value(StudyDoubts.self)?.open ?? []
      let reasons = draft.doubts(of: study).open.filter { !known.contains($0) }.map(\.reason)
      guard reasons.contains(.refiled) || reasons.contains(.takenBack) else { continue }
      let cause =
        reasons.contains(.refiled)
        ? "has pictures of the study \(study.shortID) under another person now"
        : "has sent a former version of the study \(study.shortID), which names another person"
      let detail = "a PACS \(cause); see 'sfmedir patient show'"
      let event = AuditEvent(action: "study in doubt", detail: detail, isAlarm: true)
      try await draft.owner.audit?.record(event)
    }
  }
}
