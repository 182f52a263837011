import Base
import Cases
import ImagePipeline
import Messages

/// A change of a draft that gives stored pictures another copy, series, study or patient.
package struct Passage {
  /// Where pictures are filed.
  package struct Place: Hashable {
    package let patient: PatientID
    package let study: StudyID
    /// The series, or nil if the whole study passes.
    package let series: SeriesID?
  }

  /// A copy of an instance, and the file that takes its place.
  package struct Replacement {
    package let old: FileCopy
    package let new: FileID
  }

  /// One of `correction`, `otherPerson`, `merge` and `undo`.
  package let event: StudyEvent
  package let from: Place
  package let to: Place
  /// The copies that are replaced. It is empty if the files themselves move.
  package let replacements: [Replacement]
}

/// Knows where some attachments are stored, and how to move them. ``StudyAttachment/fate(at:)``
/// decides which of its operations a passage needs. Each operation may be repeated.
package protocol AttachmentCarrier: Sendable {
  var attachments: [StudyAttachment] { get }

  /// Gives the new places what the old ones have of these attachments.
  func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
    async throws

  /// Keeps these attachments for the former patients, and takes them from the pictures.
  func detach(_ attachments: [StudyAttachment], at passages: [Passage], in draft: Draft)
    async throws
}
