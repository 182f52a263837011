import Base
import ImagePipeline
import RPC
import SiteMessages
import SiteRules

/// A file that the gate has admitted for a call.
package struct CaseFile: Sendable {
  let view: CaseView
  package let permit: Permit
  let description: OpenedFile
  /// The decrypted content, which is empty if only the description was requested.
  package var content = PlainFile.whole([])
  /// The pass for the file's memory. It is released after the file has been sent.
  package var memory: AdmissionPass?
  /// The metadata of `content` if that is a painted copy.
  var painted: FileMetadata?
  /// Whether only a data set keeps the file.
  var isRemoved = false

  var mayBeCached: Bool { !permit.isOnlyForCare && !isRemoved }

  package var id: FileID { description.id }
  package var object: ObjectID { view.id }
  /// The index of the file in its object, from 0.
  package var number: UInt32 { description.number }
  package var filesOfObject: Int { view.visibleFiles }
  package var site: String { view.record.site }
  package var lineage: Lineage { view.lineage }
  package var entryOfPatient: FileEntry { view.entryOfPatient }
  package var metadata: FileMetadata {
    if let painted { return painted }
    var stored = description.metadata
    if !permit.boxes.isEmpty { stored.hideStoredBytes() }
    return stored
  }
  package var isPainted: Bool { painted != nil }
}
