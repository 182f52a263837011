import Base
import Cases
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

/// A change of a draft that gives stored pictures another copy, series, study or patient.
///
/// Several passages may leave one place, and a place may keep other pictures. A study passes in
/// several commits if its files arrive one after another.
package struct Passage {
  /// Where pictures are filed.
  package struct Place: Hashable {
    package let patient: PatientID
    package let study: StudyID
    /// The series, or nil if the whole study passes. Both places then have the same study.
    package let series: SeriesID?
  }

  /// A copy of an instance, and the file that takes its place.
  package struct Replacement {
    package let old: FileCopy
    package let new: FileID
    /// The instance token of the new file.
    package let instance: [UInt8]
  }

  /// One of `correction`, `otherPerson` and `merge`.
  ///
  /// If a correction gives a study to another person and keeps its UID, the study has a passage of
  /// its own. The two patients are equal if the correction has renamed the patient.
  package let event: StudyEvent
  package let from: Place
  package let to: Place
  /// The copies that are replaced. It is empty if the files themselves move.
  package let replacements: [Replacement]
  /// The metadata of one of the files at the new place. It is empty if their record does not open.
  package let described: FileMetadata
  /// Whether an undo makes the passage. The rows of the undone commands then have their earlier
  /// state in the draft already, so the passage concerns only what was attached since.
  package let isUndo: Bool

  /// Whether the pictures have new SOP Instance UIDs. Their new files are stored already.
  var isRenaming: Bool { replacements.contains { $0.instance != $0.old.file.instanceToken } }
}

/// Knows where some attachments are stored, and how to move them. ``StudyAttachment/fate(at:)``
/// decides which of its operations a passage needs. Each operation may be repeated.
///
/// The owner holds its carriers, so a carrier takes the owner from the draft.
package protocol AttachmentCarrier: Sendable {
  /// The attachments. Carriers run in the table's order of their first ones, and else in the
  /// order of their features.
  var attachments: [StudyAttachment] { get }

  /// Gives the new places what the old ones have of these attachments.
  func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
    async throws

  /// Keeps these attachments for the former patients, and takes them from the pictures.
  func detach(_ attachments: [StudyAttachment], at passages: [Passage], in draft: Draft)
    async throws
}

extension AttachmentCarrier {
  package func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
    async throws
  {}

  package func detach(_ attachments: [StudyAttachment], at passages: [Passage], in draft: Draft)
    async throws
  {}
}

/// What a draft knows about its passages.
struct PassageWork {
  /// The new file that takes the place of a stored copy.
  struct Successor {
    let file: FileID
    let series: SeriesID
    let described: FileMetadata
  }

  struct Key: Hashable {
    let from: Passage.Place
    let to: Passage.Place
    let files: Set<FileID>
  }

  /// The files of an upload, by the ids of the copies that they replace.
  var arriving: [[UInt8]: Successor] = [:]
  /// Removed copies, and the stored files that have their pictures under other instance UIDs.
  var renamed: [(old: FileCopy, new: FileCopy)] = []
  var carried: Set<Key> = []
  /// The ids of the replaced copies, whose entries in lists follow after the commit.
  var replacedEntries: Set<[UInt8]> = []
  /// The studies that lose stored files to another patient, until an alarm has named them.
  var unreported: Set<StudyID> = []
  /// The patients who are merged, or lose pictures to another person.
  var joined: Set<PatientID> = []
}

extension Draft {
  /// Lets a stored file take the place of a removed copy with another instance UID. The draft must
  /// have looked up the studies and the series of both.
  package func pass(_ old: FileCopy, to new: FileCopy) {
    passages.renamed.append((old: old, new: new))
    depend(on: old.object.row)
    depend(on: new.object.row)
  }

  /// Does with each attachment what the table says, for the passages that are not yet carried.
  ///
  /// Each commit begins with this. An upload calls it earlier too, because its collection, its own
  /// labels and its size depend on the result.
  func carryAttachments(isUndo: Bool = false) async throws {
    var new: [Passage] = []
    for passage in try await PassageFinder(draft: self, isUndo: isUndo).passages() {
      let files = Set(passage.replacements.map(\.new))
      let key = PassageWork.Key(from: passage.from, to: passage.to, files: files)
      guard passages.carried.insert(key).inserted else { continue }
      new.append(passage)
      if passage.event != .correction { passages.joined.insert(passage.from.patient) }
      if changesPatient(passage) { passages.unreported.insert(passage.from.study) }
    }
    if new.isEmpty { return }
    for carrier in owner.carriers {
      for event in StudyEvent.allCases {
        let own = new.filter { $0.event == event }
        if own.isEmpty { continue }
        let staying = carrier.attachments.filter { $0.fate(at: event) == .staysWithPerson }
        if !staying.isEmpty { try await carrier.detach(staying, at: own, in: self) }
        let following = carrier.attachments.filter { $0.fate(at: event).goesWithPictures }
        if !following.isEmpty { try await carrier.carry(following, along: own, in: self) }
      }
    }
  }

  /// Whether stored files get another patient, Patient ID or birth date. Files that get their first
  /// patient from a label do not count.
  private func changesPatient(_ passage: Passage) -> Bool {
    let former = before(.study(passage.from.study))
    let isMoved = !RowField.parent.isEqual(self[.study(passage.to.study)], former)
    guard passage.replacements.isEmpty else {
      return isMoved || changesBirthDates(of: passage.from.patient)
    }
    let isOther = passage.from.series == nil ? isMoved : passage.from.patient != passage.to.patient
    return isOther && !former.content.patient.isEmpty
  }

  /// Whether a patient with a birth date gets another one, or loses one.
  private func changesBirthDates(of id: PatientID) -> Bool {
    let dates = [before(.patient(id)), self[.patient(id)]].map { row in
      Set(row.value(PatientRecord.self)?.confirmed.map(\.birthDate) ?? []).subtracting([""])
    }
    return !dates[0].isEmpty && dates[0] != dates[1]
  }
}
